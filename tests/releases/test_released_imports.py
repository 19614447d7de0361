"""Nothing that release 1.1 or 2.0 has imported is booked again."""

import subprocess
import sys
from datetime import UTC, datetime

import anyio
import pytest
from released import LATER_RELEASES, RELEASES, extract

from distinv import AnswerNeeded, InventoryStore
from distinv.api.backend import backend_of
from distinv.web.page.uploads.recent_imports import RecentImports

pytestmark = pytest.mark.slow

START_US = int(datetime(2027, 1, 4, 20, tzinfo=UTC).timestamp()) * 10**6
HOUR_US = 3_600 * 10**6
EXPIRY_HOURS = 200
SALES = {"kind": "orders", "unnumbered_sales": True}
OLD_IMPORT = """
import datetime, os, sys
from distinv import InventoryStore
from distinv.files.booking.batches import BatchImport

folder, now_us, options, batches = eval(sys.argv[1])
every = BatchImport.batches
BatchImport.batches = lambda job: list(every(job))[:batches]
with InventoryStore(os.path.join(folder, "shop.db"), clock=lambda: now_us) as store:
    for sku in "AB":
        store.put_item(sku)
    store.receive({"A": 100, "B": 100})
    assert store.import_file(os.path.join(folder, "file.csv"), **options).applied
"""
OLD_COMMAND = """
import sys
from distinv import InventoryStore

now_us = int(sys.argv[2])
with InventoryStore(sys.argv[1], clock=lambda: now_us) as store:
    while now_us < int(sys.argv[3]):
        now_us += 12 * 3_600 * 10**6
        store.put_item("OTHER", name=str(now_us))
"""


class Shop:
    def __init__(self, folder, release):
        self._folder = folder
        self._release = release
        self._file = folder / "file.csv"

    def import_with_release(self, text, batches=None, **options):
        """Create the store with the release, and import the first `batches` of a file."""
        self._file.write_text(text)
        arguments = repr((str(self._folder), START_US, options, batches))
        subprocess.run([sys.executable, "-c", OLD_IMPORT, arguments], cwd=self._release, check=True)

    def let_keys_expire(self):
        """Keep release 1.1 running for over a week."""
        arguments = self._folder / "shop.db", START_US, START_US + EXPIRY_HOURS * HOUR_US
        command = [sys.executable, "-c", OLD_COMMAND, *map(str, arguments)]
        subprocess.run(command, cwd=self._release, check=True)

    def import_after(self, hours, text, label="", **options):
        """Return the stock after an import, which asks exactly if `label` begins an answer."""
        self._file.write_text(text)
        now_us = START_US + hours * HOUR_US
        with InventoryStore(self._folder / "shop.db", clock=lambda: now_us) as store:
            if label:
                with pytest.raises(AnswerNeeded) as asked:
                    store.import_file(self._file, **options)
                (question,) = asked.value.questions
                chosen = next(each for each in question.answers if each.label.startswith(label))
                options = chosen.added_to(options)
            assert store.import_file(self._file, **options).errors == ()
            return [store.level(sku).on_hand for sku in "AB"]


@pytest.fixture
def shop(tmp_path, tmp_path_factory):
    return Shop(tmp_path, extract(LATER_RELEASES["1.1"], tmp_path_factory))


@pytest.mark.parametrize("note", ["", "pallet"])
def test_finished_delivery_is_a_retry_at_first_and_a_question_later(shop, note):
    text = f"sku,quantity,note\nA,5,{note}\nB,1,{note}\n"
    shop.import_with_release(text, kind="receive")
    assert shop.import_after(1, text, kind="receive") == [105, 101]
    assert shop.import_after(800, "sku,quantity\nB,7\n", kind="adjust") == [105, 108]
    assert shop.import_after(900, text, "skip", kind="receive") == [105, 108]
    assert shop.import_after(900, text, "book them", kind="receive") == [110, 109]
    assert shop.import_after(901, text, kind="receive") == [110, 109]


@pytest.mark.parametrize("note", ["", "pallet"])
@pytest.mark.parametrize(
    ("quantity", "label", "stock"), [(5, "skip", 105), (5, "book them", 110), (6, "", 111)]
)
def test_expired_id_is_asked_about_unless_it_has_other_rows(shop, note, quantity, label, stock):
    text = f"sku,quantity,note\nA,{{}},{note}\n"
    options = {"kind": "receive", "import_id": "weekly"}
    shop.import_with_release(text.format(5), **options)
    shop.let_keys_expire()
    assert shop.import_after(900, text.format(quantity), label, **options) == [stock, 100]


@pytest.mark.every_case
@pytest.mark.parametrize("import_id", [None, "monday"])
@pytest.mark.parametrize("hours", [20, 900])
@pytest.mark.parametrize("cells", [",", "DN-7,", ",pallet"])
def test_interrupted_delivery_is_resumed(shop, import_id, hours, cells):
    text = "sku,quantity,reference,note\n" + f"A,1,{cells}\n" * 500 + f"B,1,{cells}\n" * 100
    shop.import_with_release(text, batches=1, kind="receive", import_id=import_id)
    options = {"kind": "receive", "import_id": import_id}
    if hours > EXPIRY_HOURS:
        shop.let_keys_expire()
    assert shop.import_after(hours, text, **options) == [600, 200]
    assert shop.import_after(hours + 1, text, repeated_file="skip", **options) == [600, 200]


@pytest.mark.parametrize("number", ["", "7"])
def test_corrected_delivery_books_the_difference(shop, number):
    text = f"delivery note,sku,quantity\n{number},A,5\n{number},B,{{}}\n"
    shop.import_with_release(text.format(10), kind="receive")
    stock = shop.import_after(20, text.format(1), "book the difference", kind="receive")
    assert stock == [105, 101]


def test_overlapping_sales_book_only_what_is_new(shop):
    text = "Date,sku,quantity\n2027-01-03,A,1\n2027-01-04,B,{}\n"
    shop.import_with_release(text.format(3), **SALES)
    assert shop.import_after(20, text.format(3), **SALES) == [99, 97]
    assert shop.import_after(20, text.format(5), "book the difference", **SALES) == [99, 95]


def test_undated_sales_are_a_retry_at_first_and_a_question_later(shop):
    text = "sku,quantity\nA,2\n"
    shop.import_with_release(text, **SALES)
    assert shop.import_after(1, text, **SALES) == [98, 100]
    assert shop.import_after(20, text, "book them", **SALES) == [96, 100]


@pytest.fixture(params=[LATER_RELEASES["1.1"], RELEASES[10]])
def either_shop(request, tmp_path, tmp_path_factory):
    return Shop(tmp_path, extract(request.param, tmp_path_factory))


def listed_imports(path):
    imports = RecentImports()
    with InventoryStore(path) as store:
        anyio.run(imports.search, backend_of(store), 0, store.seq)
    return imports.newest


@pytest.mark.every_case
@pytest.mark.parametrize("note", ["", "pallet"])
def test_delivery_is_listed_and_can_be_replaced(either_shop, tmp_path, note):
    text = f"sku,quantity,note\nA,{{}},{note}\n"
    either_shop.import_with_release(text.format(120), kind="receive")
    (listed,) = listed_imports(tmp_path / "shop.db")
    assert (listed.kind, listed.is_whole) == ("receive", True)
    assert either_shop.import_after(1, text.format(120), kind="receive") == [220, 100]
    for _ in range(2):
        stock = either_shop.import_after(2, text.format(12), kind="receive", replaces=listed.id)
        assert stock == [112, 100]


@pytest.mark.every_case
@pytest.mark.parametrize(
    ("kind", "text"),
    [("set", "sku,on_hand,note\nA,5,shelf\nB,7,\n"), ("items", "sku,name\nA,Mug\n")],
)
def test_list_with_an_id_is_a_retry(either_shop, kind, text):
    options = {"kind": kind, "import_id": "monday"}
    if kind == "set":
        options["occurred_at"] = datetime.fromtimestamp(START_US // 10**6, UTC)
    either_shop.import_with_release(text, **options)
    stock = either_shop.import_after(1, "sku,quantity\nA,1\n", kind="receive", occurred_at="now")
    assert either_shop.import_after(2, text, **options) == stock
