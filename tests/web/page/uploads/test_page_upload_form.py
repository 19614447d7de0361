"""The one form of an upload's preview, in a browser without JavaScript."""

import re

import pytest
from support.web.asgi_shop import KEY, running_page
from support.web.forms import forms_in
from support.web.tab import Tab

from distinv.errors import Unavailable
from distinv.model import Question
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web.page import site
from distinv.web.page.uploads import upload_steps

pytestmark = [
    pytest.mark.anyio,
    pytest.mark.slow,
    pytest.mark.usefixtures("no_saved_layouts"),
    pytest.mark.usefixtures("current_files"),
]

DELIVERY = "sku,quantity,Price\nMUG,5,4\nMUG,3,3\n"
UNCLEAR = DELIVERY.replace("Price", "Zorp")
CHANGES = [
    ("columns", {"column-2": "quantity"}),
    ("columns", {"location": "york"}),
    ("header", {"reference": "DN-7"}),
    ("header", {"arrived_at": "2020-01-02T10:00"}),
    ("header", {"happened": "yes"}),
    ("restart", {"kind": "adjust"}),
]


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def client():
    async with MemoryCluster(1, key=KEY) as cluster, cluster.client() as client:
        await client.put_item("MUG")
        await client.put_location("york")
        yield client


@pytest.fixture
async def tab(client):
    async with running_page(client) as (app, _):
        tab = Tab(app)
        await tab.upload(DELIVERY, "receive")
        yield tab


async def post_part(tab, action, **fields):
    form = tab.form("preview")
    return await tab.post(form.address, action=action, revision=form.fields["revision"], **fields)


def titles(tab):
    return re.findall("<legend.*?>(.*?)</legend>", tab.html)


async def test_preview_is_one_form_with_the_result_first_and_known_columns_folded(tab):
    (form,) = forms_in(tab.html)
    assert form.actions[:2] == ["answer", "book"]  # Enter presses the first button.
    assert re.findall('<section id="(.*?)"', tab.html)[0] == "decision"
    folded = re.search(r'(?s)<details id="recognized" >.*?</details>', tab.html)[0]
    assert re.findall('<select id="(.*?)"', folded) == ["column-0", "column-1", "column-2"]
    assert "sku → SKU quantity → Quantity Ignored: Price" in tab.text
    await tab.upload("Zorp,Blip\nMUG,5\n", "receive")
    assert '<details id="recognized" open>' in tab.html


@pytest.mark.parametrize("change", [change for _, change in CHANGES], ids=str)
async def test_book_with_a_changed_field_only_previews(client, tab, change):
    book = tab.button("Book the file", **change)
    assert "Nothing was booked yet" in await book()
    await book()  # A double click must not confirm the new preview.
    assert [entry async for entry in client.iter_ledger()] == []
    assert "Booked: 2 lines." in await tab.press("Book the file")


@pytest.mark.parametrize(("action", "change"), CHANGES, ids=str)
async def test_post_with_few_fields_changes_the_same_as_the_whole_form(tab, action, change):
    before = tab.form("preview").fields
    await tab.press("Update the preview", **change)
    expected = tab.form("preview").fields
    assert expected | {"revision": before["revision"]} != before
    await tab.upload(DELIVERY, "receive")
    await post_part(tab, action, **change)
    assert tab.form("preview").fields == expected
    await post_part(tab, "check")
    assert "Booked: 2 lines." in await post_part(tab, "book")


async def test_changes_apply_together_and_a_kept_answer_does_not_revert_them(client, tab):
    await tab.press(
        "Update the preview", location="york", reference="DN-7", **{"column-2": "quantity"}
    )
    await tab.press("Book the file")
    assert (await client.level("MUG", "york")).on_hand == 7
    assert {entry.reference async for entry in client.iter_ledger()} == {"DN-7"}


async def test_other_changes_are_previewed_despite_an_invalid_time(tab):
    text = await tab.press("Book the file", arrived_at="soon", **{"column-2": "quantity"})
    assert "in the past" in text
    assert "Total units: main +7" in text


async def test_open_question_hides_the_result_and_stops_every_booking(client, tab):
    await tab.upload(UNCLEAR, "receive")
    await post_part(tab, "book")
    assert await client.available("MUG") == 0
    assert not re.search("Book the|Total units|Largest changes", tab.text)
    await post_part(tab, "answer", **tab.choice("as the quantity"))
    await post_part(tab, "book")
    assert await client.available("MUG") == 7


@pytest.mark.parametrize("further", ["", ",Cashier"])
async def test_layout_with_receipt_numbers_does_not_stop_a_file_without_them(client, tab, further):
    await client.receive({"MUG": 10})
    await tab.upload("Receipt,Item code,Qty\nR1,MUG,1\n", "orders")
    await tab.form("book").submit(tab)
    await tab.upload(f"Item code,Qty{further}\nMUG,2\n", "orders")
    await post_part(tab, "answer", **tab.choice("without order numbers"))
    await tab.form("book").submit(tab)
    assert await client.available("MUG") == 7


async def test_time_that_an_outage_adds_to_the_form_is_no_change(tab, monkeypatch):
    def fail(visit):
        raise Unavailable

    with monkeypatch.context() as patch:
        patch.setattr(site, "_check_author", fail)
        await tab.press("Book the file")
    assert tab.form("again").fields["arrived_at"]
    assert "Booked: 2 lines." in await tab.press("Send again")


async def test_kind_stays_selected_when_it_is_no_longer_on_offer(client, tab):
    count = await client.open_count(location="york")
    await tab.upload("sku,on_hand\nMUG,4\n", f"count:{count.id}", path="/ui/files?location=main")
    assert tab.form("preview").fields["kind"] == f"count:{count.id}"


@pytest.mark.parametrize(
    ("content", "title"),
    [
        ("sku,quantity,\nMUG,5,4\nMUG,3,3\n", "What does the column “column 3” mean?"),
    ],
)
async def test_title_says_what_its_question_asks(tab, content, title):
    await tab.upload(content, "receive")
    assert titles(tab) == [title]


async def test_titles_differ_and_have_no_empty_name(tab, monkeypatch):
    async def ask(visit, upload):
        upload.questions = [Question("column", "", text) for text in ("first", "second")]

    monkeypatch.setattr(upload_steps, "preview", ask)
    await tab.press("Update the preview")
    assert titles(tab) == ["Why is no line booked?", "Why is no line booked? (2)"]
