"""A list is complete if each page's `next` travels through JSON and a query string."""

from datetime import UTC, datetime
from functools import partial

import pytest
from fastapi.encoders import jsonable_encoder
from httpx import QueryParams
from machinery.ways import EVERY_CLIENT, PARTITIONED_CLIENTS, on_one_server, through

from distinv import InvalidRequest, Page, to_json
from distinv.api.cursors import encode_cursor

pytestmark = [pytest.mark.anyio, on_one_server]

SKUS = ("CUP", "007", "Ä&B+C", encode_cursor("A"), encode_cursor("B"))
FUTURE = datetime(2100, 1, 1, tzinfo=UTC)


async def filled_lists(till, way):
    for sku in SKUS:
        await till.put_item(sku)
        await till.receive({sku: 1})
        await till.reserve({sku: 1})
        await till.set_reorder_point(sku, 5)
    await till.ship({"MUG": 9}, happened=True)
    await till.ship({"PLATE": 9}, happened=True)
    lists = [
        till.list_items,
        till.list_levels,
        partial(till.list_levels, at=FUTURE),
        till.shortfalls,
        till.ledger,
        partial(till.ledger, sku="MUG", newest_first=True),
        till.list_reservations,
        till.list_low_stock,
        till.list_reorder_points,
    ]
    if way not in PARTITIONED_CLIENTS:
        await till.open_count()
        count = await till.open_count()
        lists += [till.list_counts, partial(till.list_uncounted, count)]
    return lists


@pytest.mark.slow
@through("store", *EVERY_CLIENT)
async def test_next_of_every_list_survives_a_query_string(shop, way):
    for read in await filled_lists(shop.till, way):
        expected = list(await read())
        assert len(expected) > 1
        for encode in jsonable_encoder, to_json:
            page = await read(limit=1)
            rows = list(page)
            while page.next is not None and len(rows) <= len(expected):
                query = str(QueryParams(after=encode(page)["next"]))
                page = await read(limit=1, after=QueryParams(query)["after"])
                rows += page
            assert rows == expected


@through("store")
async def test_cursors_of_earlier_releases_keep_their_meaning_and_their_text(shop):
    cursor = ("MUG", "main")
    first = await shop.till.list_levels(limit=1)
    assert to_json(first)["next"] == to_json(Page((), cursor))["next"] == first.next
    for after in cursor, list(cursor), "MUG":
        assert [level.sku for level in await shop.till.list_levels(after=after)] == ["PLATE"]


@through("store")
async def test_list_reservations_rejects_text_that_is_no_id(shop):
    for after in "", "MUG", "²", "-1", "9" * 19, "9" * 5000:
        with pytest.raises(InvalidRequest):
            await shop.till.list_reservations(after=after)
