"""A list is complete if each page's `next` travels through JSON and a query string."""

from datetime import UTC, datetime
from functools import partial

import anyio
import pytest
from attrs import evolve
from fastapi.encoders import jsonable_encoder
from httpx import QueryParams
from machinery.ways import EVERY_CLIENT, PARTITIONED_CLIENTS, on_one_server, through

from distinv import InvalidRequest, Page, to_json
from distinv.api.cursors import encode_cursor
from distinv.config import SECOND
from distinv.credentials import make_claims
from distinv.runtime.maintenance.ledger_archive import archive_cluster
from distinv.testing.cluster import quick

pytestmark = [pytest.mark.anyio, on_one_server]

SKUS = ("CUP", "007", "Ä&B+C", encode_cursor("A"), encode_cursor("B"))
FUTURE = datetime(2100, 1, 1, tzinfo=UTC)


async def fill(till):
    for sku in SKUS:
        await till.put_item(sku)
        await till.receive({sku: 1})
        await till.reserve({sku: 1})
        await till.set_reorder_point(sku, 5)
    await till.ship({"MUG": 9}, happened=True)
    await till.ship({"PLATE": 9}, happened=True)


async def open_counts(till, way):
    """Open two stocktakes and return one of them, or None if there are partitions."""
    if way in PARTITIONED_CLIENTS:
        return None
    await till.open_count()
    return await till.open_count()


def lists_of(till, count):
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
    if count is not None:
        lists += [till.list_counts, partial(till.list_uncounted, count)]
    return lists


@pytest.mark.slow
@through("store", *EVERY_CLIENT)
async def test_next_of_every_list_survives_a_query_string(shop, way):
    await fill(shop.till)
    for read in lists_of(shop.till, await open_counts(shop.till, way)):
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


async def rows_after(page, read):
    """Return the rows that follow a page, reading one at a time with cursors as text."""
    rows = []
    while page.next is not None:
        page = await read(limit=1, after=str(to_json(page)["next"]))
        rows += page
        assert len(rows) < 100, "the list does not end"
    return rows


@pytest.mark.slow
@through("asyncio", "partitioned-asyncio")
async def test_credential_for_one_location_pages_through_all_locations(shop, way):
    await shop.till.put_location("kiosk")
    await shop.till.receive({"MUG": 2, "PLATE": 2}, location="kiosk")
    await fill(shop.till)
    count = await open_counts(shop.till, way)
    kiosk = await shop.open_till_with(make_claims("kiosk", may="till", locations=["kiosk"]))
    for read, read_all in zip(lists_of(kiosk, count), lists_of(shop.till, count), strict=True):
        first = await read(limit=1)
        assert [*first, *await rows_after(first, read)] == list(await read_all())


@pytest.fixture
def archive(monkeypatch, tmp_path):
    """A function that archives the history before a seq. Request it before `shop`."""
    config = evolve(quick(), limits=evolve(quick().limits, keys_kept_us=SECOND))
    monkeypatch.setattr("machinery.shops.quick", lambda: config)

    async def archive(till, before):
        await anyio.sleep(2)  # The keys expire in virtual time.
        await till.put_location("annex")
        assert await archive_cluster(till, before, tmp_path / "archive")

    return archive


@pytest.mark.slow
@through("asyncio")
async def test_next_of_every_list_survives_an_archive_of_earlier_rows(archive, shop, way):
    start = (await shop.till.receive({"MUG": 1})).seq
    await fill(shop.till)
    lists = lists_of(shop.till, await open_counts(shop.till, way))
    # The first page of the ledger must get past the two entries that are archived.
    pages = [await read(limit=3 if read == shop.till.ledger else 1) for read in lists]
    await archive(shop.till, start)
    for read, page in zip(lists, pages, strict=True):
        assert [page.items[-1], *await rows_after(page, read)] == list(await read())


@pytest.mark.slow
@through("asyncio")
async def test_ledger_does_not_silently_skip_rows_that_were_archived_meanwhile(archive, shop):
    oldest = await shop.till.ledger(limit=1)
    newest = await shop.till.ledger(limit=1, newest_first=True)
    receipt = await shop.till.receive({"MUG": 1})
    await archive(shop.till, receipt.seq)
    with pytest.raises(InvalidRequest, match="archived"):
        await rows_after(oldest, shop.till.ledger)
    end = await shop.till.ledger(newest_first=True, after=to_json(newest)["next"])
    assert (end.items, end.next, end.archived_to) == ((), None, receipt.seq - 1)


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
