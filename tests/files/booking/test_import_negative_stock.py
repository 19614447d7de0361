"""`negative_stock` imports the stock lists of systems that allow backorders."""

from datetime import UTC, datetime, timedelta

import pytest
from support.files.reports import report_of

from distinv import InventoryStore, Line

pytestmark = pytest.mark.usefixtures("current_files")


@pytest.fixture
def store():
    with InventoryStore() as store:
        store.put_item("MUG")
        store.receive({"MUG": 5})
        yield store


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("sku,on_hand\nMUG,-2\n", 0),
        ("sku,on_hand\nMUG,(2.00)\n", 0),
        ("sku,on_hand,lot\nMUG,10,A\nMUG,-2,B\n", 8),
        ("sku,on_hand,lot\nMUG,1,A\nMUG,-2,B\n", 0),
    ],
)
def test_negative_stock_counts_as_zero_once_answered(store, tmp_path, text, expected):
    file = tmp_path / "stock.csv"
    file.write_text(text)
    (question,) = report_of(store.import_file, file, kind="set").questions
    preview = store.import_file(file, kind="set", dry_run=True, **question.answers[0].options)
    report = store.import_file(file, kind="set", layout=preview.layout)
    assert store.level("MUG").on_hand == expected
    assert ("negative stock was counted as 0" in report.notes) == (expected == 0)


def net(store, sku="MUG"):
    level = store.level(sku)
    return level.on_hand - level.shortfall


@pytest.mark.parametrize("import_id", [None, "first-day"])
def test_negative_stock_becomes_a_shortfall_that_can_be_undone(store, tmp_path, import_id):
    file = tmp_path / "stock.csv"
    file.write_text("sku,on_hand\nMUG,-3\nCUP,-1\nJUG,4\n")
    (question,) = report_of(store.import_file, file, kind="set").questions
    preview = store.import_file(file, kind="set", dry_run=True, **question.answers[1].options)
    assert preview.new_shortfalls == (Line("MUG", 3, "main"), Line("CUP", 1, "main"))
    report = store.import_file(file, kind="set", layout=preview.layout, import_id=import_id)
    assert [net(store, sku) for sku in ("MUG", "CUP", "JUG")] == [-3, -1, 4]
    undo = store.undo_import(report.import_id)
    assert not undo.remaining
    assert net(store, "MUG") == 5
    assert undo.deleted_items == ("CUP", "JUG")  # That needs them without stock or a shortfall.


@pytest.mark.parametrize("import_id", [None, "first-day"])
def test_repeated_list_books_its_shortfall_once_and_keeps_later_movements(tmp_path, import_id):
    file = tmp_path / "stock.csv"
    file.write_text("sku,on_hand\nMUG,-3\n")
    exported_at = datetime.now(UTC) - timedelta(hours=2)
    options = {"negative_stock": "shortfall", "occurred_at": exported_at, "import_id": import_id}
    with InventoryStore() as store:
        store.put_item("MUG")
        store.receive({"MUG": 10})
        for _ in range(2):
            assert not store.import_file(file, kind="set", **options).errors
            assert net(store) == 7


def test_feed_without_a_time_can_repeat_its_negative_figures(tmp_path):
    file = tmp_path / "stock.csv"
    with InventoryStore() as store:
        for figure in -3, -3, -1:
            file.write_text(f"sku,on_hand\nMUG,{figure}\n")
            store.import_file(file, kind="set", negative_stock="shortfall", occurred_at=None)
            assert net(store) == figure


def test_count_sheet_cannot_book_a_shortfall(store, tmp_path):
    file = tmp_path / "stock.csv"
    file.write_text("sku,on_hand\nMUG,-3\n")
    count = store.open_count()
    report = report_of(
        store.import_file, file, kind="count", count=count, negative_stock="shortfall"
    )
    (question,) = report.questions
    assert [answer.options for answer in question.answers] == [{"negative_stock": "zero"}]


def test_negative_stock_option_does_not_affect_movements(store, tmp_path):
    file = tmp_path / "changes.csv"
    file.write_text("sku,quantity\nMUG,-2\n")
    store.import_file(file, kind="adjust", negative_stock="zero")
    assert store.level("MUG").on_hand == 3
