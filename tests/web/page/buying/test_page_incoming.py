"""The page of a shop that has purchase orders and goods in transit."""

import csv

import pytest
from support.web.asgi_shop import MUG
from support.web.markup import cells
from support.web.scan_screen import visit
from support.web.tab import Tab

from distinv import TRANSIT
from distinv.testing import jumping_clock

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture
async def truck(shop):
    """The seq of a dispatch of 2 of the 5 mugs to york."""
    await shop.client.put_location("york")
    receipt = await shop.client.dispatch({"MUG": 2}, "main", "york", reference="truck")
    await shop.stock.wait(receipt.seq)
    return receipt.seq


async def deliver(shop, count, **fields):
    screen = await (await visit(shop)).scan(*["MUG"] * count, **fields)
    return await screen.send("book")


@pytest.mark.slow
async def test_no_view_offers_or_names_the_transit_location(shop, truck):
    await shop.client.expect({"MUG": 9}, reference="PO-7")
    await shop.client.close_incoming("PO-7")
    await shop.client.receive({"MUG": 1}, against="truck")
    await shop.stock.wait((await shop.client.purchase({"MUG": 1})).seq)
    tab = Tab(shop.app)
    views = "scan?kind=move", "locations", "stocktakes", "files", "report", "reorder", "history"
    for path in "/", MUG, f"/ui/booking?seq={truck}", *[f"/ui/{view}" for view in views]:
        await tab.open(path)
        assert tab.status == 200, path
        assert TRANSIT not in tab.html, path
    for words in "main → In transit", "In transit → york", "Ordered · PO-7", "No longer expected":
        assert words in await tab.open("/")
    assert "york 1 0 1 In transit 1 0 0" in await tab.open(MUG)


@pytest.mark.slow
async def test_dispatch_can_be_undone_until_it_arrives(shop, truck):
    tab = Tab(shop.app)
    arrival = await shop.client.receive({"MUG": 1}, against="truck")
    await tab.open(f"/ui/booking?seq={truck}")
    undo = tab.button("Undo the whole booking")
    assert "Still in transit: Blue mug (MUG): 1. The rest has arrived" in await undo()
    await shop.client.reverse(arrival.seq, reason="correction")
    assert "Undone." in await undo()
    assert (await shop.client.level("MUG")).on_hand == 5


@pytest.mark.slow
async def test_scanned_delivery_names_its_order(shop):
    await shop.client.expect({"MUG": 3}, reference="PO-7")
    done = await deliver(shop, 2, delivery_note="PO-7")
    assert "This delivery belongs to PO-7. Still expected: MUG." in done.text
    assert "Nothing more is expected." in (await deliver(shop, 1, delivery_note="PO-7")).text
    assert "may already be booked. Check" in (await deliver(shop, 1, delivery_note="PO-7")).text
    assert "belongs to" not in (await deliver(shop, 1, delivery_note="DN-1")).text


@pytest.mark.slow
async def test_scanned_arrival_is_checked_against_its_shipment(shop, truck):
    refused = await deliver(shop, 1, location="main", delivery_note="truck")
    assert "Book the delivery there." in refused.text
    done = await deliver(shop, 2, location="york", delivery_note="truck")
    assert "This delivery belongs to truck. Nothing more is expected." in done.text
    seq = (await shop.client.get_incoming("truck")).last_delivery
    await shop.client.reverse(seq, reason="correction")
    fields = (await done.send(f"again {seq}")).fields
    assert (fields["kind"], fields["location"], fields["against"]) == (
        "delivery",
        "york",
        "truck",
    )


@pytest.mark.slow
async def test_move_says_that_backorders_wait(shop, truck):
    await shop.client.backorder({"MUG": 3})
    await shop.stock.catch_up()
    screen = await (await visit(shop, "/ui/scan?kind=move")).scan("MUG")
    refused = await screen.send("book", location="main", destination="york")
    assert "Not booked: backorders are waiting for MUG" in refused.text
    assert "only 0 available" in refused.text
    assert "Are the goods meant for those orders" in refused.text


@pytest.mark.slow
async def test_days_of_supply_include_the_incoming_goods_that_no_order_awaits(shop, truck):
    await shop.client.purchase({"MUG": 3})
    await shop.client.expect({"MUG": 5}, reference="PO-7")
    await shop.client.backorder({"MUG": 1})
    await shop.stock.catch_up()
    tab = Tab(shop.app)
    await tab.open("/ui/reorder")
    _headings, (item, *figures, order) = cells(tab.html, "supply")
    assert "Incoming: 7" in item
    assert figures == ["3", "0", "7", "14"]  # 6 mugs are free, and 3 are sold in a week.
    assert 'value="6"' in order
    await tab.open("/ui/download?table=reorder")
    headings, row = csv.reader(tab.html.splitlines())
    assert (headings[-1], row[-1]) == ("Incoming", "7")
