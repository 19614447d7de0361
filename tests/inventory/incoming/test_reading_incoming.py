"""Pages of records and suggestions, past levels, `watch` and `LiveStock`."""

from itertools import islice

import pytest
from support.inventory.incoming_shop import send_truck

from distinv import LiveStock, calls
from distinv.inventory.state import incoming_pages
from distinv.testing import MemoryCluster, jumping_clock


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


def pages_of(read, **options):
    page = read(**options)
    pages = [page.items]
    while page.next is not None:
        page = read(after=page.next, **options)
        pages.append(page.items)
    return pages


@pytest.fixture
def records(shop):
    for reference in "PO-3", "PO-1", "PO-4", "PO-2":
        shop.expect({"POT": 1}, reference=reference)
    shop.receive({"POT": 1}, against="PO-2")
    shop.close_incoming("PO-3")
    send_truck(shop)
    return shop


@pytest.mark.parametrize("limit", [1, 2, 100])
@pytest.mark.parametrize(
    ("filters", "references"),
    [
        ({}, ["PO-1", "PO-4", "truck"]),
        ({"state": None}, ["PO-1", "PO-2", "PO-3", "PO-4", "truck"]),
        ({"state": "received"}, ["PO-2"]),
        ({"state": "closed"}, ["PO-3"]),
        ({"sku": "POT"}, ["PO-1", "PO-4"]),
        ({"location": "hamburg"}, ["truck"]),
    ],
)
def test_pages_list_each_matching_record_once(records, filters, references, limit):
    pages = pages_of(records.list_incoming, limit=limit, **filters)
    assert [record.reference for page in pages for record in page] == references
    assert max(map(len, pages)) <= limit


def test_search_among_many_records_continues_on_the_next_page(records, monkeypatch):
    monkeypatch.setattr(incoming_pages, "_LINES_READ", 1)
    pages = pages_of(records.list_incoming, sku="MUG")
    assert [len(page) for page in pages] == [0, 0, 1]


@pytest.mark.parametrize("limit", [1, 2, 100])
@pytest.mark.parametrize("location", [None, "hamburg"])
def test_pages_list_each_reorder_point_once(shop, location, limit):
    skus = ["TEA-1", "TEA-2", "TEA-3"]
    shop.execute([calls.put_item(sku) for sku in [*skus, "VASE"]])
    points = [
        calls.set_reorder_point(sku, 5, location=each)
        for sku in ["MUG", *skus, "VASE"]
        for each in (None, "berlin", "hamburg", "main")
    ]
    shop.execute(points)
    pages = pages_of(shop.list_reorders, prefix="TEA", location=location, limit=limit)
    assert [reorder.sku for page in pages for reorder in page] == skus
    assert max(map(len, pages)) <= limit


def test_past_levels_have_the_figures_of_their_time(shop):
    levels = {shop.seq: shop.level("MUG", "hamburg")}
    for call in [
        calls.expect({"MUG": 5}, reference="PO-7", location="hamburg"),
        calls.dispatch({"MUG": 12}, "main", "hamburg", reference="truck"),
        calls.receive({"MUG": 2}, against="truck", location="berlin"),
        calls.receive({"MUG": 3}, against="PO-7"),
        calls.close_incoming("truck", goods="lost"),
        calls.close_incoming("PO-7"),
    ]:
        seq = shop.execute([call]).seq
        levels[seq] = shop.level("MUG", "hamburg")
    assert [level.incoming for level in levels.values()] == [0, 5, 17, 15, 12, 2, 0]
    assert {seq: shop.level("MUG", "hamburg", at=seq) for seq in levels} == levels


def test_line_of_a_delivery_has_the_new_figures(shop):
    send_truck(shop)
    start = shop.seq
    receipt = shop.receive({"MUG": 5}, against="truck")
    (level,) = (level for level in receipt.levels if level.location == "hamburg")
    assert (level.on_hand, level.incoming, level.in_transit) == (5, 7, 7)
    (line,) = next(shop.watch(after=start, location="hamburg")).lines
    assert (line.on_hand, line.incoming, line.in_transit) == (5, 7, 7)


def test_watch_shows_an_order_from_its_start_to_its_end(shop):
    events = shop.watch(after=shop.seq, prefix="POT")
    shop.expect({"CUP": 1}, reference="PO-6")
    shop.expect({"POT": 10}, reference="PO-7")
    shop.receive({"POT": 4}, against="PO-7")
    shop.close_incoming("PO-7")
    changes = list(islice(events, 3))
    assert [(change.kind, change.lines[0].incoming) for change in changes] == [
        ("expect", 10),
        ("receive", 6),
        ("close_incoming", 0),
    ]
    assert (changes[-1].subject.reference, changes[-1].subject.state) == ("PO-7", "closed")


@pytest.mark.anyio
async def test_live_stock_loads_and_follows_the_incoming_goods():
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.execute([calls.put_item("MUG"), calls.put_location("hamburg")])
        await client.expect({"MUG": 10}, reference="PO-7")
        async with LiveStock(client) as stock:
            await stock.wait()
            assert stock.level("MUG").incoming == 10
            await client.receive({"MUG": 4}, against="PO-7")
            receipt = await client.dispatch({"MUG": 3}, "main", "hamburg", reference="truck")
            await stock.wait(receipt.seq)
            for location in "main", "hamburg":
                assert stock.level("MUG", location) == await client.level("MUG", location)
            assert (stock.available("MUG"), stock.level("MUG", "hamburg").in_transit) == (1, 3)


def test_past_listing_has_the_goods_that_a_deleted_location_expected(shop):
    shop.put_location("stall")
    ordered = shop.expect({"MUG": 5}, location="stall", reference="PO-9")
    shop.close_incoming("PO-9")
    shop.delete_location("stall")
    (level,) = shop.list_levels(location="stall", at=ordered.seq)
    assert level.incoming == 5
