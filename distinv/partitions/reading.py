"""Route a query to its SKU's partition, or send it to all partitions and merge the results."""

from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from operator import attrgetter
from typing import Any, NamedTuple, TypeAlias

from msgspec.structs import replace

from distinv.errors import InvalidRequest, UnknownLocation
from distinv.inventory.protocol import queries as q
from distinv.inventory.protocol import query_results
from distinv.inventory.protocol.declarations import QUERIES, QueryRouting, require_all
from distinv.inventory.protocol.hashes import digest_of
from distinv.inventory.protocol.outcomes import ItemRow, LevelRow, LocationRow
from distinv.inventory.protocol.ownership import LAYOUT_SKU
from distinv.inventory.protocol.rules import LIMITS
from distinv.partitions.finishing import ORDER
from distinv.partitions.requests import PartitionRequests, gather
from distinv.partitions.results import NO_SEQ
from distinv.partitions.routing import NO_STOCKTAKES, local_id, partition_number, with_global_ids

Parts: TypeAlias = dict[int, q.Query]
"""The query for each partition, by partition number."""
_NO_SEQ = (
    "`{}` cannot be a seq, because each partition numbers its commands separately; pass a time "
    "instead, or {}"
)


def split_query(query: q.Query, count: int) -> Parts:
    """Return the query for each partition. Raises InvalidRequest if `query` cannot be split."""
    _check_can_be_split(query)
    everywhere = range(1, count + 1)
    match query:
        case q.LevelsQuery():
            return _split_levels(query, count)
        case q.SellableQuery(skus=skus) if skus:
            return _split_skus(query, count)
        case q.UnknownNamesQuery():
            return _split_names(query, count)
        case q.ReservationsQuery(id=int(reservation)):
            number, local = local_id(reservation, count)
            return {number: replace(query, id=local)}
        case q.ItemListQuery() if LAYOUT_SKU.startswith(query.prefix):
            # Ask for one more row, because the hidden layout record may be among them.
            limit = min(query.limit + 1, LIMITS.page_rows)
            return dict.fromkeys(everywhere, replace(query, limit=limit))
        case q.PastLevelListQuery() if query.pins:
            return _split_pins(query, count)
    if only_sku := getattr(query, "sku", None):
        return {partition_number(only_sku, count): query}
    return dict.fromkeys(everywhere, query)


def _check_can_be_split(query: q.Query) -> None:
    """Raise InvalidRequest for a query about something that each partition has separately."""
    match query:
        case q.LedgerQuery(since_seq=int(), sku=None):
            raise InvalidRequest(_NO_SEQ.format("since", "specify a SKU"))
        case q.LedgerUntilQuery(until=q.Moment(is_time=False), sku=None):
            raise InvalidRequest(_NO_SEQ.format("until", "specify a SKU"))
        case q.PastLevelListQuery(at=q.Moment(is_time=False)):
            raise InvalidRequest(_NO_SEQ.format("at", "read a single level"))
        case q.CountsQuery() | q.UncountedQuery():
            raise InvalidRequest(NO_STOCKTAKES)
    if query.routing is QueryRouting.REJECTED:
        raise InvalidRequest(
            "each partition has its own history; query one of the clients in .partitions instead"
        )


def _split_levels(query: q.LevelsQuery, count: int) -> Parts:
    """Ask each partition for its own levels, and skip the partitions that own none."""
    keys: dict[int, list[tuple[str, str]]] = {}
    for sku, location in query.keys:
        keys.setdefault(partition_number(sku, count), []).append((sku, location))
    return {number: replace(query, keys=tuple(own)) for number, own in keys.items()}


def _split_skus(query: q.SellableQuery, count: int) -> Parts:
    """Ask each partition for its own items, and skip the partitions that own none."""
    skus: dict[int, list[str]] = {}
    for sku in query.skus:
        skus.setdefault(partition_number(sku, count), []).append(sku)
    return {number: replace(query, skus=tuple(own)) for number, own in skus.items()}


def _split_names(query: q.UnknownNamesQuery, count: int) -> Parts:
    """Ask each partition about its own SKUs, and all partitions about the locations."""
    skus: dict[int, list[str]] = {number: [] for number in range(1, count + 1)}
    for sku in query.skus:
        skus[partition_number(sku, count)].append(sku)
    return {number: replace(query, skus=tuple(own)) for number, own in skus.items()}


def _split_pins(query: q.PastLevelListQuery, count: int) -> Parts:
    """Give each partition its own pin: the position in its history that the first page showed."""
    if len(query.pins) != count:
        raise InvalidRequest("`after` must be the `next` cursor of a previous page of this listing")
    return {number: replace(query, pins=(pin,)) for number, pin in enumerate(query.pins, 1)}


async def query_partition(requests: PartitionRequests, number: int, query: q.Query) -> Any:
    """Query one partition, and remove distinv's internal items and reservations from the result."""
    found = await requests.answer(number, query)
    if isinstance(found, query_results.Items):
        return replace(found, items=tuple(row for row in found.items if row.sku != LAYOUT_SKU))
    if isinstance(query, q.ReservationsQuery):
        rows = list(found.reservations)
        if not query.id:  # The reservations of orders are hidden only from lists.
            rows = [row for row in rows if not row.reference.startswith(ORDER)]
        return replace(found, reservations=with_global_ids(number, rows))
    return found


async def answer(requests: PartitionRequests, query: q.Query, parts: Parts) -> Any:
    """Run a query on the partitions and return its result. `parts` comes from `split_query`."""
    if query.routing is QueryRouting.MERGED:
        return await _MERGE[type(query)](requests, query, parts)
    (only,) = await _query_each(requests, parts)
    return only


async def _query_each(requests: PartitionRequests, parts: Parts) -> list[Any]:
    """Return the result of each partition, in the order of their numbers."""
    results = await gather(parts, lambda number: query_partition(requests, number, parts[number]))
    return list(results.values())


async def _items(
    requests: PartitionRequests, query: q.ItemListQuery, parts: Parts
) -> query_results.Items:
    page = _merge_pages(await _query_each(requests, parts), query.limit, "items", "sku")
    return query_results.Items(NO_SEQ, page.rows, page.next)


async def _named_items(
    requests: PartitionRequests, query: q.ItemsQuery, parts: Parts
) -> query_results.Items:
    page = _merge_pages(await _query_each(requests, parts), len(query.skus), "items", "sku")
    return query_results.Items(NO_SEQ, page.rows, page.next)


async def _by_barcode(
    requests: PartitionRequests, query: q.BarcodeQuery, parts: Parts
) -> query_results.Items:
    page = _merge_pages(await _query_each(requests, parts), LIMITS.page_rows, "items", "sku")
    return query_results.Items(NO_SEQ, page.rows)


async def _level_list(
    requests: PartitionRequests, query: q.LevelListQuery, parts: Parts
) -> query_results.Levels:
    found = await _query_each(requests, parts)
    page = _merge_pages(found, query.limit, "levels", "sku", "location")
    return query_results.Levels(NO_SEQ, page.rows, page.next)


async def _past_levels(
    requests: PartitionRequests, query: q.PastLevelListQuery, parts: Parts
) -> query_results.PastLevels:
    """Merge pages of past levels. A location is unknown only if no partition remembers it."""
    unknown: list[UnknownLocation] = []

    async def read(number: int) -> Any:
        try:
            return await requests.answer(number, parts[number])
        except UnknownLocation as error:
            # Only the partitions that had stock at a deleted location remember it. The others have
            # no levels there, but the cursor needs their positions.
            unknown.append(error)
            listing = replace(query.listing, location=None, limit=1)
            page = await requests.answer(number, replace(query, listing=listing))
            return replace(page, levels=(), next=None, items=())

    by_number = await gather(parts, read)
    if len(unknown) == len(parts):
        raise unknown[0]
    found = [by_number[number] for number in parts]
    merged = _merge_pages(found, query.listing.limit, "levels", "sku", "location")
    pins = tuple(page.pins[0] for page in found)
    items = _past_items(by_number, merged.rows, query.listing.prefix)
    return query_results.PastLevels(NO_SEQ, merged.rows, merged.next, pins, items)


def _past_items(
    pages: dict[int, query_results.PastLevels], levels: Sequence[LevelRow], prefix: str
) -> tuple[ItemRow, ...]:
    """Return the items of the listed levels, and the item whose SKU is the prefix."""
    wanted = {prefix, *(level.sku for level in levels)} - {LAYOUT_SKU}
    items: dict[str, ItemRow] = {}
    for number, page in pages.items():
        for item in page.items:
            if item.sku not in wanted:
                continue
            # Every partition has a row for the prefix, but only its owner knows the unit.
            if item.sku not in items or partition_number(item.sku, len(pages)) == number:
                items[item.sku] = item
    return tuple(items[sku] for sku in sorted(items))


async def _low_stock(
    requests: PartitionRequests, query: q.LowStockQuery, parts: Parts
) -> query_results.LowStocks:
    page = _merge_pages(await _query_each(requests, parts), query.limit, "rows", "sku")
    return query_results.LowStocks(NO_SEQ, page.rows, page.next)


async def _levels(
    requests: PartitionRequests, query: q.LevelsQuery, parts: Parts
) -> query_results.Levels:
    """Return the levels in the order in which the query names them."""
    found: list[query_results.Levels] = await _query_each(requests, parts)
    if len(found) == 1:
        return found[0]  # The result of a single partition keeps its seq.
    rows = {(row.sku, row.location): row for result in found for row in result.levels}
    return query_results.Levels(NO_SEQ, tuple(rows[key] for key in query.keys))


async def _sellable(
    requests: PartitionRequests, query: q.SellableQuery, parts: Parts
) -> query_results.Numbers:
    """Return the units in the order in which the query names the items."""
    units: dict[str, int] = {}

    async def read(number: int) -> None:
        part = parts[number]
        assert isinstance(part, q.SellableQuery)
        found = await requests.answer(number, part)
        units.update(zip(part.skus, found.values, strict=True))

    await gather(parts, read)
    return query_results.Numbers(NO_SEQ, tuple(units[sku] for sku in query.skus))


async def _latest_counts(
    requests: PartitionRequests, query: q.LatestCountsQuery, parts: Parts
) -> query_results.LatestCounts:
    found = await _query_each(requests, parts)
    rows = {(row.sku, row.location): row for result in found for row in result.rows}
    keys = dict.fromkeys(query.keys)
    return query_results.LatestCounts(NO_SEQ, tuple(rows[key] for key in keys if key in rows))


async def _unknown(
    requests: PartitionRequests, query: q.UnknownNamesQuery, parts: Parts
) -> query_results.Unknown:
    found = await _query_each(requests, parts)
    unknown = {sku for result in found for sku in result.skus}
    discontinued = {sku for result in found for sku in result.discontinued}
    locations = {name for result in found for name in result.locations}
    return query_results.Unknown(
        NO_SEQ,
        tuple(sku for sku in query.skus if sku in unknown),
        tuple(sku for sku in query.skus if sku in discontinued),
        tuple(name for name in query.locations if name in locations),
    )


class _MergedPage(NamedTuple):
    rows: tuple[Any, ...]
    next: Any
    """The cursor of the next page, or None."""


def _merge_pages(pages: Sequence[Any], limit: int, field: str, *order: str) -> _MergedPage:
    """Merge the rows in `field` of one page from each partition, by the attributes in `order`.

    The merged page stops at the lowest of the pages' `next` cursors. Beyond that point, at least
    one partition has rows that have not been fetched yet.
    """
    key = attrgetter(*order)
    end = min((page.next for page in pages if page.next is not None), default=None)
    rows = [row for page in pages for row in getattr(page, field)]
    if end is not None:
        rows = [row for row in rows if key(row) <= end]
    rows.sort(key=key)
    if len(rows) > limit:
        return _MergedPage(tuple(rows[:limit]), next=key(rows[limit - 1]))
    return _MergedPage(tuple(rows), next=end)


async def _locations(
    requests: PartitionRequests, query: q.LocationsQuery, parts: Parts
) -> query_results.Locations:
    """Merge the partitions' lists of locations.

    A location is listed only if it exists in every partition, and is sellable only if it is
    sellable in all of them.
    """
    found = await _query_each(requests, parts)
    sellable: dict[str, list[bool]] = {}
    for result in found:
        for row in result.locations:
            sellable.setdefault(row.name, []).append(row.sellable)
    names = sorted(name for name in sellable if len(sellable[name]) == len(found))
    rows = tuple(LocationRow(name, all(sellable[name]), NO_SEQ) for name in names)
    return query_results.Locations(NO_SEQ, rows)


async def _digest(
    requests: PartitionRequests, query: q.DigestQuery, parts: Parts
) -> query_results.DigestValue:
    """Compute the digest from all levels, because the partitions' digests cannot be combined."""
    stock: Counter[str] = Counter()
    shortfalls: Counter[str] = Counter()

    async def read(number: int) -> None:
        after = None
        while True:
            listing = q.LevelListQuery("", None, None, after, LIMITS.page_rows)
            page = await requests.answer(number, listing)
            for row in page.levels:
                if row.on_hand or row.shortfall:
                    stock[row.sku] += row.on_hand
                if row.shortfall:
                    shortfalls[row.sku] += row.shortfall
            if (after := page.next) is None:
                return

    await gather(requests.numbers, read)
    totals = [(sku, on_hand, shortfalls[sku]) for sku, on_hand in stock.items()]
    return query_results.DigestValue(NO_SEQ, digest_of(sorted(totals)))


_MERGE: dict[type[q.Query], Callable[[PartitionRequests, Any, Parts], Awaitable[Any]]] = {
    q.ItemListQuery: _items,
    q.ItemsQuery: _named_items,
    q.BarcodeQuery: _by_barcode,
    q.LevelListQuery: _level_list,
    q.ShortfallsQuery: _level_list,
    q.PastLevelListQuery: _past_levels,
    q.LowStockQuery: _low_stock,
    q.ReorderPointsQuery: _low_stock,
    q.LevelsQuery: _levels,
    q.SellableQuery: _sellable,
    q.LocationsQuery: _locations,
    q.UnknownNamesQuery: _unknown,
    q.LatestCountsQuery: _latest_counts,
    q.DigestQuery: _digest,
}
require_all(
    [query for query in QUERIES if query.routing is QueryRouting.MERGED],
    _MERGE,
    "add a function to _MERGE in partitions/reading.py",
)
