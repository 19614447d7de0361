"""Uploading and downloading files on the page, tested without a browser or JavaScript."""

import csv
import html
import io
import re

import anyio
import pytest
from support.web.asgi_shop import KEY, running_page
from support.web.forms import MULTIPART, multipart
from support.web.tab import Tab

from distinv.errors import OutcomeUnknown
from distinv.files.booking.jobs import batches, batching
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web import bodies
from distinv.web.page import downloads
from distinv.web.page.uploads import upload_store
from distinv.web.page.uploads.multipart import FormParser
from distinv.web.problems import RequestError

pytestmark = [
    pytest.mark.anyio,
    pytest.mark.usefixtures("no_saved_layouts"),
    pytest.mark.usefixtures("current_files"),
]


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def cluster():
    async with MemoryCluster(1, key=KEY) as cluster:
        yield cluster


@pytest.fixture
async def client(cluster):
    async with cluster.client() as client:
        await client.put_item("MUG", name="Blue mug")
        await client.receive({"MUG": 5})
        yield client


@pytest.fixture
async def app(cluster, client):
    async with running_page(client, open_client=lambda key: cluster.client(None, key=key)) as (
        app,
        _,
    ):
        yield app


@pytest.fixture
def browser(app):
    return Tab(app)


@pytest.mark.slow
async def test_a_stock_list_is_previewed_booked_once_and_undone(browser, client):
    content = "Code,Stock,<i>Price\nMUG,9,4.50\nVASE,3,12.00\n"
    text = await browser.upload(content, name="<b>März.csv")
    for shown in "<b>März.csv", "<i>Price Guessed 4.50 · 12.00", "New items VASE", "main 5 9 +4":
        assert shown in text
    assert await client.available("MUG") == 5
    book = browser.button("Book the file")
    async with anyio.create_task_group() as double_click:
        double_click.start_soon(book)
        double_click.start_soon(book)
    await client.ship({"MUG": 2})
    assert "Booked: 2 lines." in await book()
    assert await client.available("MUG") == 7
    undo = browser.button("Undo")
    assert (
        "Undone. The new items and locations that nothing else has used are deleted."
        in await undo()
    )
    assert "Undone." in await book()
    assert "Undone." in await undo()
    assert await client.available("MUG") == 3
    assert await client.find_items("VASE") == []


@pytest.mark.slow
async def test_a_new_upload_of_a_stock_list_takes_effect_again(browser, client):
    for _ in range(2):
        await browser.upload("sku,on_hand\nMUG,9\n")
        await browser.press("Book the file")
        assert await client.available("MUG") == 9
        await client.ship({"MUG": 7})
    assert "Undone, except for the following." in await browser.press("Undo")
    assert "Sold or moved since −5" in browser.text


@pytest.mark.slow
async def test_a_repeated_delivery_is_booked_again_only_on_request(browser, client):
    assert "booked before" not in await browser.upload("sku,quantity\nMUG,3\n", "receive")
    await browser.press("Book the file")
    assert "This file was booked before" in await browser.upload("sku,quantity\nMUG,3\n", "receive")
    await browser.press("These are further goods")
    assert "Booked: 1 line." in await browser.press("Book the file")
    assert await client.available("MUG") == 11


@pytest.mark.slow
async def test_undo_of_a_completed_booking_keeps_the_earlier_part(app, client, monkeypatch):
    monkeypatch.setattr(batching, "BATCH_ROWS", 1)
    browser, content = Tab(app), "sku,quantity\nMUG,3\nMUG,20\n"
    await browser.upload(content, "receive")
    with monkeypatch.context() as patch:
        every = batches.BatchImport.batches
        patch.setattr(batches.BatchImport, "batches", lambda job: list(every(job))[:1])
        await browser.press("Book the file")
    await browser.upload(content, "receive")
    assert "Booked: 1 line." in await browser.press("Complete the earlier booking")
    await browser.press("Undo")
    assert await client.available("MUG") == 8
    assert "+3 of 'MUG' at 'main' is still booked" in await browser.upload(content, "receive")
    await browser.press("Update the preview", **browser.choice("Book only"))
    await browser.press("Book the file")
    assert await client.available("MUG") == 28


@pytest.mark.slow
async def test_undo_of_a_repeated_order_file_keeps_the_first_upload(browser, client):
    content = "order,sku,quantity\nA1,MUG,1\nA2,VASE,1\n"
    await browser.upload(content, "orders")
    await browser.press("Book the valid lines")
    undo_first = browser.button("Undo")
    await client.put_item("VASE")
    await client.receive({"VASE": 3})
    await browser.upload(content, "orders")
    assert "Booked: 1 line." in await browser.press("Book the file")
    await browser.press("Undo")
    assert (await client.available("MUG"), await client.available("VASE")) == (4, 3)
    await undo_first()
    assert await client.available("MUG") == 5


@pytest.mark.slow
@pytest.mark.usefixtures("paid_at_till")
async def test_file_with_only_new_cancellations_can_be_booked_and_undone(browser):
    content = "order,sku,quantity,status\nA1,MUG,1,cancelled\n"
    assert "The stock will not change" in await browser.upload(content, "orders")
    assert "The cancelled orders were recorded" in await browser.press("Book the file")
    undo = browser.button("Undo")
    assert "There is nothing to book" in await browser.upload(content, "orders")
    assert "reinstated" in await browser.upload(content.replace("cancelled", "paid"), "orders")
    await undo()
    assert "The stock will not change" in await browser.upload(content, "orders")


@pytest.mark.slow
async def test_rejected_requests_are_explained_in_german(app, monkeypatch):
    browser = Tab(app, accept_language="de")
    for path in "/ui/files", "/ui/scan":
        assert "Ungültige Formulardaten" in await browser.open(path, "POST", body=b"code=%ff")
    monkeypatch.setattr(bodies, "FILE_TIMEOUT_S", 0)
    assert "zu langsam" in await browser.upload("sku,on_hand\nMUG,9\n")


@pytest.mark.slow
async def test_a_location_in_a_translated_answer_is_escaped_once(app, client):
    await client.put_location("R&D")
    browser = Tab(app, accept_language="de")
    text = await browser.upload("sku,on_hand,R&D\nMUG,9,2\n")
    assert "(R&D)" in text
    assert "&amp;" not in text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("language", "question", "answer", "update", "book"),
    [
        ("en", "is the decimal mark?", "thousands", "Update the preview", "Book the file"),
        ("de", "ist das Dezimalzeichen?", "Tausender", "Vorschau aktualisieren", "Datei buchen"),
    ],
)
async def test_questions_are_answered_on_the_page(
    app, client, language, question, answer, update, book
):
    browser = Tab(app, accept_language=language)
    assert question in await browser.upload('sku,on_hand\nMUG,"1,250"\n')
    assert "decimal=" not in browser.text
    assert question in await browser.press(update, **{"answer-0": "99"})
    await browser.press(update, **browser.choice(answer))
    await browser.press(book)
    assert await client.available("MUG") == 1250


@pytest.mark.slow
async def test_columns_can_be_reassigned_without_a_question(browser, client):
    assert "Remark Guessed from Ann" in await browser.upload(
        "Code,Qty,Remark\nMUG,2,from Ann\n", "items"
    )
    await browser.press("Update the preview", **{"column-0": "sku", "column-2": "name"})
    assert "Remark from Ann" in browser.text
    await browser.press("Book the file")
    assert (await client.get_item("MUG")).name == "from Ann"


@pytest.mark.slow
async def test_saved_layout_does_not_carry_a_title_to_another_location(browser, client):
    for mugs, location in enumerate(("north", "south"), 1):
        await client.put_location(location)
        await browser.upload(f"Stock at {location}\nCode,Stock\nMUG,{mugs}\n")
        await browser.press("Book the file")
        assert (await client.level("MUG", location=location)).on_hand == mugs


async def upload_cyrillic(browser, text):
    body = multipart(text.encode("cp1251"))
    return await browser.open("/ui/files", "POST", body=body, content_type=MULTIPART)


async def test_answer_about_the_encoding_is_saved(browser, client):
    asked = await upload_cyrillic(browser, "sku,on_hand\nСиняя кружка,4\n")
    assert "Which character encoding" in asked
    assert not [name for name in browser.form("preview").fields if name.startswith("answer-")]
    assert "Read as cp1251" in await browser.press(
        "Update the preview", **browser.choice("Cyrillic")
    )
    await browser.press("Book the file")
    assert "Read as cp1251" in await upload_cyrillic(browser, "sku,on_hand\nЯн,5\n")
    await browser.press("Book the file")
    assert (await client.level("Синяя кружка")).on_hand == 4
    assert (await client.level("Ян")).on_hand == 5


async def test_question_about_the_encoding_is_translated(app):
    browser = Tab(app, accept_language="de")
    asked = await upload_cyrillic(browser, "sku,on_hand\nСиняя кружка,4\n")
    assert "Kodierung ist unsicher" in asked
    assert "Kyrillisch lesen (кружка)" in asked


async def book_change(browser, units, role=None):
    """Book a stock change, with this role for its quantity. Return the function that undoes it."""
    await browser.upload(f"Code,Qty\nMUG,{units}\n", "adjust")
    if role:
        await browser.press("Update the preview", **{"column-1": role})
    await browser.confirm_further_goods()
    assert "Columns Code SKU Qty Quantity" in await browser.press("Book the file")
    return browser.button("Undo")


async def proposed_role(browser):
    await browser.upload("Code,Qty\nMUG,1\n", "adjust")
    role = browser.form("preview").fields["column-1"]
    assert ("Qty → Quantity to subtract" in browser.text) == (role == "subtract")
    return role


@pytest.mark.slow
async def test_credentials_have_their_own_layouts_and_share_those_of_0_4(app, tmp_path):
    office, clerk = Tab(app), Tab(app)
    await office.sign_in("office", "read", "count")
    await clerk.sign_in("clerk", "read", "count")
    await book_change(office, 2, "subtract")
    assert (await proposed_role(office), await proposed_role(clerk)) == ("subtract", "quantity")
    (saved,) = tmp_path.rglob("*.toml")
    saved.rename(tmp_path / "distinv/layouts/page" / saved.name)
    await book_change(clerk, 3, "quantity")
    assert (await proposed_role(office), await proposed_role(clerk)) == ("subtract", "quantity")


@pytest.mark.slow
async def test_undo_withdraws_the_layout_of_its_booking(browser, tmp_path):
    undo_first = await book_change(browser, 2, "subtract")
    undo_second = await book_change(browser, 3, "quantity")
    await undo_second()
    assert await proposed_role(browser) == "subtract"
    undo_third = await book_change(browser, 4, "quantity")
    await undo_first()
    await undo_third()
    assert list(tmp_path.rglob("*.toml")) == []


@pytest.mark.slow
async def test_undoing_a_correction_and_its_mistake_restores_the_first_layout(browser):
    await book_change(browser, 1, "subtract")
    undo_mistake = await book_change(browser, 2, "quantity")
    undo_correction = await book_change(browser, 3, "subtract")
    await undo_correction()
    await undo_mistake()
    assert await proposed_role(browser) == "subtract"


@pytest.mark.slow
async def test_file_without_the_chosen_column_is_settled_by_one_choice(browser, client):
    await browser.upload("sku,quantity,Got\nMUG,9,4\n", "receive")
    await browser.press("Update the preview", **{"column-2": "quantity"})
    await browser.press("Book the file")
    assert "Choose the column" in await browser.upload("sku,quantity\nMUG,10\n", "receive")
    await browser.press("Update the preview", **{"column-1": "quantity"})
    await browser.confirm_further_goods()
    await browser.press("Book the file")
    for content in "sku,quantity\nMUG,100\n", "sku,quantity,Got\nMUG,9,1\n":
        await browser.upload(content, "receive")
        await browser.confirm_further_goods()
        await browser.press("Book the file")
    assert await client.available("MUG") == 120


@pytest.mark.slow
async def test_page_does_not_take_the_first_answer(browser):
    text = await browser.upload("sku,quantity,Damaged\nMUG,50,2\n", "receive")
    assert "What does the column “Damaged” mean?" in text
    assert "Book the file" not in text


@pytest.mark.slow
async def test_file_is_booked_even_if_its_layout_cannot_be_saved(browser, tmp_path):
    (tmp_path / "distinv").touch()
    await browser.upload("Code,Stock\nMUG,2\n")
    assert "Booked: 1 line. Undo The layout was not saved" in await browser.press("Book the file")


@pytest.mark.slow
async def test_line_with_only_a_location_is_asked_about(browser, client):
    await client.put_location("north")
    assert "names the location" in await browser.upload("Code,Stock\nnorth,\nMUG,2\n")
    await browser.press("Update the preview", **browser.choice("Book every line"))
    assert "Booked: 1 line." in await browser.press("Book the file")


@pytest.mark.slow
async def test_decimal_mark_is_not_reused_for_standard_headings(browser):
    await browser.upload('sku,on_hand\nMUG,"1,250"\n')
    await browser.press("Update the preview", **browser.choice("thousands"))
    await browser.press("Book the file")
    assert "is the decimal mark?" in await browser.upload('sku,on_hand\nMUG,"2,000"\n')


@pytest.mark.slow
async def test_an_outdated_preview_cannot_be_booked(browser, client):
    await browser.upload("sku,quantity\nMUG,2\n", "receive")
    book = browser.button("Book the file")
    await browser.press("Read again", kind="adjust")
    assert "Not booked Stock changes" in await book()
    assert await client.available("MUG") == 5


@pytest.mark.slow
async def test_rejected_lines_can_be_downloaded_corrected_and_uploaded(app, client):
    browser = Tab(app, accept_language="de")
    content = 'sku,quantity,note\nMUG,2,\nMUGG,3,"a,""b""\nc,d"\n'
    assert "3 Unbekannter Artikel" in await browser.upload(content, "receive")
    await browser.press("Gültige Zeilen buchen")
    await browser.open(re.search(r'"(/ui/rejected-lines.*?)"', browser.html)[1])
    rows = list(csv.reader(io.StringIO(browser.html), delimiter=";"))
    assert [row[:3] for row in rows[1:]] == [["MUGG", "3", 'a,"b"\nc,d']]
    await browser.upload(browser.html.replace("MUGG", "MUG"), "receive")
    await browser.press("Datei buchen")
    assert await client.available("MUG") == 10


@pytest.mark.slow
async def test_an_interrupted_booking_continues_without_repeating(browser, client, monkeypatch):
    complete = batches.BatchImport._complete

    async def lose_the_reply(*arguments, **options):
        await complete(*arguments, **options)
        raise OutcomeUnknown

    await browser.upload("sku,on_hand\nMUG,9\n")
    discard = browser.button("Discard")
    with monkeypatch.context() as patch:
        patch.setattr(batches.BatchImport, "_complete", lose_the_reply)
        assert "The booking was interrupted" in await browser.press("Book the file")
    await client.ship({"MUG": 2})
    await discard()
    assert "Booked: 1 line. Undo" in await browser.press("Continue booking")
    assert await client.available("MUG") == 7


@pytest.mark.slow
async def test_counts_are_uploaded_into_an_open_stocktake(browser, client):
    count = await client.open_count()
    assert f"Counts for stocktake {count.id} (main)" in await browser.open("/ui/files")
    await browser.upload("sku,on_hand\nMUG,4\n", f"count:{count.id}")
    assert "Undo" not in await browser.press("Book the file")
    assert (await client.get_count(count)).lines[0].counted == 4


@pytest.mark.slow
async def test_an_upload_belongs_to_one_browser_and_credential(app, browser):
    await browser.sign_in("ann", "read", "receive")
    assert "Delivery" in await browser.open("/ui/files")
    assert "Stock list" not in browser.text
    assert "Choose what the file contains." in await browser.upload("sku,on_hand\nMUG,1\n")
    await browser.upload("sku,quantity\nMUG,1\n", "receive")
    assert "Undo" not in await browser.press("Book the file")
    path, colleague = browser.path, Tab(app)
    await colleague.sign_in("ann", "read", "receive")
    await browser.sign_in("bob", "read")
    for other in browser, colleague:
        assert "no longer kept" in await other.open(path)
        assert "Recent imports Delivery Booked" in await other.open("/ui/files")
        assert "stock.csv" in other.text
        assert "/ui/upload?" not in other.html
    assert "You may not upload files." in await browser.upload("sku\nA\n", "items")


@pytest.mark.slow
async def test_unusable_files_get_a_message_without_server_paths(browser, monkeypatch):
    assert "The file is empty." in await browser.upload("")
    assert "Choose a file." in await browser.upload("", name="")
    assert "'shop.xls' contains a web page" in await browser.upload("<html>", name="shop.xls")
    assert "No uploads yet." in await browser.press("Discard")
    assert "Invalid form data" in await browser.open("/ui/files", "POST", body=b"kind=set")
    monkeypatch.setattr(bodies, "FILE_BYTES_MAX", 500)
    assert "Split it into several files." in await browser.upload("x" * 500)
    assert browser.response.status == 413


@pytest.mark.slow
async def test_uploads_are_limited_in_number_size_and_age(app, browser, monkeypatch):
    monkeypatch.setattr(upload_store, "UPLOADS_PER_VISITOR", 2)
    monkeypatch.setattr(upload_store, "BYTES_MAX", 40)
    for name in "abc":
        await browser.upload("sku,on_hand\nMUG,1\n", name=f"{name}.csv")
    assert re.findall(r"\w\.csv", await browser.open("/ui/files")) == ["c.csv", "b.csv"]
    other = Tab(app)
    assert "Too many files are waiting" in await other.upload("sku,on_hand\nMUG,1\n")
    with monkeypatch.context() as later:
        later.setattr(upload_store, "PREVIEW_AGE_S", -1)
        await other.open("/ui/files")
    assert "Book the file" in await other.upload("sku,on_hand\nMUG,1\n")
    assert "No uploads yet." in await browser.open("/ui/files")


@pytest.mark.parametrize("size", [1, 2, 7, 1000])
def test_a_form_is_parsed_however_it_is_split(size):
    content = b"\r\n--EDG\r\n\r\n--\xff\r\n"
    body, file = multipart(content, "a;%22b.csv"), io.BytesIO()
    parser = FormParser(b"EDGE", file)
    for at in range(0, len(body), size):
        parser.feed(body[at : at + size])
    assert parser.is_complete
    assert (parser.fields, parser.file_name) == ({"kind": b"set"}, 'a;"b.csv')
    assert file.getvalue() == content


@pytest.mark.parametrize("part", [{"kind": "x" * 5000}, {"name": "x" * 5000}])
def test_long_form_fields_are_rejected(part):
    with pytest.raises(RequestError):
        FormParser(b"EDGE", io.BytesIO()).feed(multipart(b"", **part))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("language", "separator", "weight"), [("en", ",", "1.1250"), ("de", ";", "1,1250")]
)
async def test_a_download_is_filtered_and_keeps_text_as_text(
    app, client, language, separator, weight
):
    await client.put_item("00417", name='=1+1;"x",', unit="kg", scale=3)
    await client.receive({"00417": 1125})
    await anyio.sleep(0.3)  # Let the stock copy catch up in virtual time.
    browser = Tab(app, accept_language=language)
    await browser.open("/?q=0041")
    await browser.open(html.unescape(re.search(r'"(/ui/download.*?)"', browser.html)[1]))
    assert browser.html.startswith("\ufeff")
    assert "attachment" in browser.response.headers["content-disposition"]
    (_, row) = csv.reader(io.StringIO(browser.html[1:]), delimiter=separator)
    assert row[:4] == ['="00417"', '="=1+1;""x"","', "kg", weight]


@pytest.mark.slow
@pytest.mark.parametrize("language", ["en", "de"])
async def test_a_downloaded_stock_list_can_be_uploaded_again(browser, client, language):
    await client.put_item("00417", unit="kg", scale=3)
    await client.receive({"00417": 1125})
    await anyio.sleep(0.3)
    await browser.open("/ui/download?table=stock", accept_language=language)
    shown = await browser.upload(browser.html)
    assert "Lines to book 2 Total units: main 1.125 kg Total units: main 5 Update" in shown


@pytest.mark.slow
async def test_a_download_is_complete_or_fails(browser, monkeypatch):
    await browser.open("/ui/download?table=history")
    assert "Blue mug" in browser.text
    monkeypatch.setattr(downloads, "ROWS_MAX", 0)
    assert "Filter it first." in await browser.open("/ui/download?table=history")
    assert "There is no such list." in await browser.open("/ui/download?table=x")
    assert "There is no such stocktake." in await browser.open("/ui/download?table=stocktake&id=9")


@pytest.mark.slow
async def test_page_offers_decimals_for_new_items(browser, client):
    text = await browser.upload("Code,Stock,Unit\nTEA,1.5,kg\n")
    assert "Should the new items allow decimals?" in text
    await browser.press("Update the preview", **browser.choice("3 decimal places"))
    await browser.press("Book the file")
    assert await client.available("TEA") == 1_500


@pytest.mark.slow
@pytest.mark.parametrize(
    "content",
    ["sku,quantity,Zorp\nMUG,{},4\nMUG,3,3\n", "sku,quantity\nMUG,3\nZorp goods,\nMUG,{}\n"],
)
async def test_question_has_no_selected_answer_and_is_asked_once(browser, client, content):
    text = await browser.upload(content.format(5), "receive")
    assert "“Zorp" in text
    assert "Book the file" not in text
    assert ' checked name="answer-0"' not in browser.html
    await browser.press("Update the preview", **browser.choice("(?:Ignore the|Import these)"))
    await browser.press("Book the file")
    assert await client.available("MUG") == 13
    await browser.upload(content.format(6), "receive")
    assert "Questions about this file" not in await browser.confirm_further_goods()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "quantity", "net"),
    [("receive", 2, -1), ("receive", 10, 7), ("set", 0, 0), ("set", 4, 4)],
)
async def test_undo_of_an_upload_restores_a_shortfall(browser, client, kind, quantity, net):
    await client.purchase({"MUG": 8}, happened=True)
    await browser.upload(f"sku,quantity\nMUG,{quantity}\n", kind)
    if kind == "set":
        await browser.press("Update the preview", **browser.choice("those goods have left"))
    assert f"main −3 {net} +{net + 3}".replace("-", "−") in browser.text
    await browser.press("Book the file")
    level = await client.level("MUG")
    assert level.on_hand - level.shortfall == net
    assert "Undone." in await browser.press("Undo")
    assert (await client.level("MUG")).shortfall == 3
    assert "Some goods are removed or sold, but not in the books." in browser.text
