"""The view Incoming: its list, a record's page, Close, and the form of a purchase order."""

import csv
import re
from datetime import date, timedelta

import anyio
import pytest
from support.web.asgi_shop import KEY, on_hand
from support.web.markup import cells, keys
from support.web.tab import Tab

from distinv import InventoryClient, VersionMismatch, calls
from distinv.credentials import make_claims, write_credential
from distinv.files.formats.writing import as_text
from distinv.testing import jumping_clock
from distinv.wire.keyring import make_credential

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

NEW = "/ui/incoming/order"
EDIT = f"{NEW}?reference=PO-7"
ORDER = "/ui/incoming/record?reference=PO-7"
TRUCK = "/ui/incoming/record?reference=truck"


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def order(shop):
    lines = {"MUG": 9, "FLOUR": 2_500}
    await shop.client.expect(lines, reference="PO-7", supplier="=Clay <b>", due=date(2001, 2, 3))


@pytest.fixture
async def truck(shop):
    await shop.client.put_location("york")
    await shop.client.dispatch({"MUG": 2}, "main", "york", reference="truck")


async def opened(shop, path, *rights, locations=()):
    await shop.stock.catch_up()
    tab = Tab(shop.app)
    if rights:
        claims = make_claims("clerk", rights, locations=locations)
        await tab.post("/ui/sign-in", credential=write_credential(make_credential(KEY, claims)))
    await tab.open(path)
    return tab


async def send(tab, do, **fields):
    return await tab.form("purchase").submit(tab, do=do, **fields)


async def ordered(shop):
    return {
        record.reference: {line.sku: line.expected for line in record.lines}
        async for record in shop.client.iter_incoming(None)
    }


async def test_incoming_lists_open_records_by_due_date(shop, order, truck):
    await shop.client.expect({"MUG": 1}, reference="PO-1", due=date(2999, 1, 1))
    await shop.client.expect({"MUG": 1}, reference="PO-2")
    await shop.client.close_incoming("PO-2")
    tab = await opened(shop, "/ui/incoming")
    assert keys(tab.html) == ["PO-7", "PO-1", "truck"]
    assert tab.text.count("Overdue") == 1
    assert "=Clay <b> → main Due 2001-02-03 Overdue" in tab.text
    for query, references in ("show=finished", "PO-2"), ("q=clay", "PO-7"):
        await tab.open(f"/ui/incoming?{query}")
        assert keys(tab.html) == [references]


async def test_incoming_shows_uncovered_backorders(shop):
    await shop.client.backorder({"MUG": 9}, reference="Ada")
    await shop.client.expect({"MUG": 1}, reference="PO-7")
    for path in "/ui/incoming", ORDER:
        tab = await opened(shop, path)
        assert cells(tab.html, "uncovered")[1][-1] == "3"
    assert "Ada" in await tab.open(tab.links("Who is waiting")[0])
    await shop.client.expect({"MUG": 3}, reference="PO-8")
    assert "Customers wait" not in (await opened(shop, "/ui/incoming")).text


async def test_record_links_to_a_delivery_that_has_the_suppliers_number(shop, order):
    delivery = await shop.client.receive({"MUG": 4}, against="PO-7", reference="DN-1")
    (link,) = (await opened(shop, ORDER)).links("Delivery")
    assert f"seq={delivery.seq}" in link


async def test_record_lists_deliveries_among_sales_reversals_and_other_orders(shop, order):
    await shop.client.put_location("york")
    await shop.client.expect({"MUG": 9}, reference="PO-70")
    both = [
        calls.receive({"MUG": 2}, against="PO-70", reference="DN-0"),
        calls.receive({"MUG": 4}, against="PO-7", reference="DN-1"),
    ]
    await shop.client.execute(both)
    await shop.client.purchase({"MUG": 1})
    mistake = await shop.client.receive({"MUG": 3}, against="PO-7", reference="DN-2")
    await shop.client.reverse(mistake.seq)
    await shop.client.receive({"FLOUR": 500}, against="PO-7", reference="DN-3", location="york")
    await shop.client.close_incoming("PO-7")
    text = (await opened(shop, ORDER)).text
    found = re.findall(r"(Delivery DN-.|Undone).*? (\S+(?:.kg)?) ×", text)
    labels = ["Delivery DN-1", "Delivery DN-2", "Undone", "Delivery DN-3"]
    assert [label for label, _quantity in found] == labels
    assert [quantity.split()[0] for _label, quantity in found] == ["4", "3", "−3", "0.5"]


async def test_sale_does_not_render_a_record_again(shop, order):
    version = (await shop.get(ORDER)).headers["etag"]
    await shop.stock.wait((await shop.client.purchase({"MUG": 1})).seq)
    assert (await shop.get(ORDER, if_none_match=version)).status == 304


async def test_record_and_its_download_use_the_units_of_the_items(shop, order):
    await shop.client.receive({"FLOUR": 1_000}, against="PO-7")
    tab = await opened(shop, ORDER)
    assert ["Flour FLOUR", "2.5 kg", "1 kg", "1.5 kg"] in cells(tab.html, "lines")
    await tab.open(tab.links("Download CSV")[0])
    (flour,) = [row for row in csv.reader(tab.html.splitlines()) if "FLOUR" in row]
    assert flour[6:] == ["2.5", "1", "1.5", "kg"]
    assert flour[1] == as_text("=Clay <b>")


async def test_german_download_has_a_plain_date_and_a_german_unit(shop, order):
    tab = await opened(shop, ORDER)
    await tab.open(tab.links("Download CSV")[0] + "&lang=de")
    (mug,) = [line for line in tab.html.splitlines() if "MUG" in line]
    assert ";2001-02-03;" in mug
    assert mug.endswith(';"Stück"')


@pytest.mark.parametrize("query", ["", "reference=none", f"reference={'x' * 300}"])
async def test_unknown_record_is_not_found(shop, query):
    assert (await opened(shop, f"/ui/incoming/record?{query}")).status == 404


async def test_draft_books_nothing_until_it_is_saved(shop):
    tab = Tab(shop.app)
    rows = {"order:MUG": "0", "order:FLOUR": "1.5"}
    await tab.post("/ui/incoming/draft", supplier="Mill", location="", **rows)
    assert keys(tab.html) == ["FLOUR"]
    await send(tab, "add", code="l")
    assert "2 items match" in tab.text
    await send(tab, "pick MUG", quantity="4")
    await send(tab, "remove FLOUR")
    assert await ordered(shop) == {}
    assert "Purchase order PO-1" in await send(tab, "save", code="flour", due="2999-01-02")
    assert await ordered(shop) == {"PO-1": {"MUG": 4, "FLOUR": 1_000}}
    record = await shop.client.get_incoming("PO-1")
    assert (record.supplier, record.due) == ("Mill", date(2999, 1, 2))


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({"order:MUG": "0"}, "Add at least one item"),
        ({"order:MUG": "1.5"}, "Blue mug (MUG): This item allows at most 0"),
        ({"order:NONE": "1"}, "NONE: There is no such item"),
        ({"order:MUG": "1", "code": "MUG"}, "already in the list"),
        ({"order:MUG": "1", "due": "soon"}, "Enter the due date"),
        ({"order:MUG": "1", "number": "x"}, "Invalid form data"),
    ],
)
async def test_purchase_form_keeps_invalid_input(shop, fields, problem):
    tab = await opened(shop, NEW)
    assert problem in await send(tab, "save", supplier="Mill", **fields)
    assert tab.form("purchase").fields["supplier"] == "Mill"
    assert await ordered(shop) == {}


async def test_simultaneous_and_repeated_purchase_forms_make_one_order_each(shop, order):
    await shop.client.close_incoming("PO-7")
    forms = {code: (await opened(shop, NEW)).form("purchase") for code in ("MUG", "FLOUR")}
    pages = {"MUG": set(), "FLOUR": set()}

    async def save(code):
        tab = Tab(shop.app)
        await forms[code].submit(tab, do="save", code=code)
        pages[code].add(tab.path)

    async with anyio.create_task_group() as tasks:
        for code in [*forms] * 2:
            tasks.start_soon(save, code)
    for code in forms:
        await save(code)
    assert (await ordered(shop)).keys() == {"PO-7", "PO-8", "PO-9"}
    assert len(pages["MUG"]) == len(pages["FLOUR"]) == 1
    assert pages["MUG"] != pages["FLOUR"]


async def test_branch_skips_a_number_that_another_location_has_taken(shop, truck):
    tab = await opened(shop, NEW, "read", "receive", locations=["york"])
    await shop.client.expect({"MUG": 1}, reference="PO-1")
    assert "Purchase order PO-2" in await send(tab, "save", code="MUG")
    assert (await shop.client.get_incoming("PO-2")).location == "york"


async def test_order_for_a_branch_keeps_the_workplace(shop, truck):
    tab = await opened(shop, f"{NEW}?location=main")
    await send(tab, "save", code="MUG", location="york")
    assert 'data-location="main"' in tab.html


async def test_edit_shows_a_change_by_a_colleague_before_it_replaces_it(shop, order):
    first, second = await opened(shop, EDIT), await opened(shop, EDIT)
    form = first.form("purchase")
    for _attempt in range(2):
        assert "Saved." in await form.submit(first, do="save", **{"order:MUG": "20"})
    await send(second, "remove FLOUR")
    assert "has changed in the meantime" in await send(second, "save")
    assert ["Blue mug MUG", "20"] in cells(second.html, "saved-order")
    assert await ordered(shop) == {"PO-7": {"MUG": 20, "FLOUR": 2_500}}
    assert "but not removed" in await send(second, "save", due="")
    await send(second, "save", due="2999-01-01")
    assert await ordered(shop) == {"PO-7": {"MUG": 9}}


async def test_only_one_of_two_simultaneous_edits_is_saved(shop, order):
    tabs = [await opened(shop, EDIT), await opened(shop, EDIT)]
    async with anyio.create_task_group() as tasks:
        for tab in tabs:
            tasks.start_soon(send, tab, "save")
    assert sorted(tab.status for tab in tabs) == [200, 400]


async def test_edit_is_not_saved_over_one_that_another_process_makes_meanwhile(
    shop, order, monkeypatch
):
    tab = await opened(shop, EDIT)
    expect = InventoryClient.expect

    async def after_a_colleague(client, lines, **options):
        await expect(client, {"MUG": 20}, reference="PO-7", update=True)
        return await expect(client, lines, **options)

    monkeypatch.setattr(InventoryClient, "expect", after_a_colleague)
    assert "has changed in the meantime" in await send(tab, "save")
    assert await ordered(shop) == {"PO-7": {"MUG": 20}}


async def test_edit_is_saved_while_a_server_runs_release_3(shop, order, monkeypatch):
    tab = await opened(shop, EDIT)
    expect = InventoryClient.expect

    async def without_versions(client, lines, **options):
        if "if_version" in options:
            raise VersionMismatch("upgrade all servers")
        return await expect(client, lines, **options)

    monkeypatch.setattr(InventoryClient, "expect", without_versions)
    await send(tab, "save", **{"order:MUG": "20"})
    assert (await ordered(shop))["PO-7"]["MUG"] == 20


async def test_close_refuses_an_order_that_has_changed(shop, order):
    tab = await opened(shop, f"{ORDER}&close=1")
    await shop.client.receive({"MUG": 1}, against="PO-7")
    assert "Not closed" in await tab.press("Yes, close it")
    close = tab.button("Yes, close it")
    for _attempt in range(2):
        assert "No longer expected" in await close()
        assert tab.status == 200


@pytest.mark.parametrize(("goods", "left"), [("lost", 3), ("returned", 5)])
async def test_close_asks_what_has_happened_to_a_shipment(shop, truck, goods, left):
    tab = await opened(shop, f"{TRUCK}&close=1")
    assert "Say what has happened" in await tab.press("Yes, close it")
    close = tab.button("Yes, close it", goods=goods)
    for _attempt in range(2):
        assert "Booked" in await close()
    assert await on_hand(shop) == left
    await tab.press("Undo")
    assert (await shop.client.get_incoming("truck")).state == "open"


@pytest.mark.parametrize(("answer", "left"), [("yes", 5), ("no", 7)])
async def test_close_asks_whether_a_count_included_returned_goods(shop, truck, answer, left):
    await anyio.sleep(1)
    await shop.client.set_on_hand("MUG", 5, reason="count", force=True)
    tab = await opened(shop, f"{TRUCK}&close=1")
    assert "when you counted?" in await tab.press("Yes, close it", goods="returned")
    assert "Send the form again in" in await tab.press("Yes, close it", counted="yes")
    await anyio.sleep(400)
    assert "Booked" in await tab.press("Yes, close it", counted=answer)
    assert await on_hand(shop) == left


async def test_close_takes_the_time_of_goods_that_returned_between_two_counts(shop, truck):
    await anyio.sleep(1)
    first = await shop.client.set_on_hand("MUG", 4, reason="count", force=True)
    await anyio.sleep(61)
    await shop.client.set_on_hand("MUG", 6, reason="count", force=True)
    await anyio.sleep(300)
    tab = await opened(shop, f"{TRUCK}&close=1")
    assert "between the two counts" in await tab.press("Yes, close it", goods="returned")
    assert 'name="arrived_at"' in tab.html
    time = {"arrived_at": f"{first.at + timedelta(seconds=5):%FT%T}", "utc_offset": "+00:00"}
    assert "Booked" in await tab.press("Yes, close it", counted="no", **time)
    assert await on_hand(shop) == 6


async def test_close_mentions_a_surplus_at_the_destination(shop, truck):
    await anyio.sleep(1)
    await shop.client.set_on_hand("MUG", 2, location="york", reason="count", force=True)
    assert "receive them instead" in (await opened(shop, f"{TRUCK}&close=1")).text


async def test_branch_staff_get_only_the_actions_of_their_location(shop, order, truck):
    tab = await opened(shop, "/ui/incoming", "read", "receive", "count", locations=["york"])
    assert keys(tab.html) == ["truck"]
    await tab.open(TRUCK)
    assert tab.links("Receive the goods") == ["/ui/scan?against=truck&location=york"]
    await tab.open(tab.links("Close the rest")[0])
    assert tab.form("close").choices == ["lost", ""]
    await tab.press("Yes, close it", goods="returned")
    assert tab.status == 403
    await tab.open(ORDER)
    assert tab.links("(?:Receive the|Edit<|Close the)") == []
    await tab.open(EDIT)
    assert tab.status == 403
