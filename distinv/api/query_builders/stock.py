"""Builders of the queries for stock levels and their ledger."""

from collections.abc import Iterable, Sequence
from datetime import date, datetime
from typing import Any, Unpack
from uuid import UUID

import msgspec

from distinv._util.setting_checks import checked_flag
from distinv.api.arguments import (
    exact_int,
    ledger_cursor,
    level_cursor,
    pair_of,
    text,
    text_id,
    time_us_of,
)
from distinv.api.past_arguments import end_of, moment_of, pinning_cursor, split_cursor, start_of
from distinv.api.query_builders.base import PreparedQuery, ReadOptions, prepare, prepare_page
from distinv.api.values import ledger_entries_of, level_of
from distinv.errors import InvalidRequest
from distinv.inventory.protocol import queries, query_results
from distinv.model import MAIN, Cursor, Digest, LedgerEntry, Level, Page

__all__ = [
    "available",
    "digest",
    "ledger",
    "level",
    "levels",
    "list_levels",
    "sellable",
    "shortfalls",
]


def level(
    sku: str,
    location: str = MAIN,
    *,
    at: int | datetime | date | None = None,
    **options: Unpack[ReadOptions],
) -> PreparedQuery[Level]:
    """Get the stock of one SKU at one location.

    Args:
        sku: SKU of the item.
        location: Name of the location.
        at: Read the stock as it was right after the command with this seq, at this
            timezone-aware time, or at the end of this local date. The time refers to booking, not
            to `occurred_at`.
        **options: See `ReadOptions`.

    Returns:
        The level. Its quantities are 0 if the item was never stocked at this location.

    Raises:
        UnknownItem: The item does not exist.
        UnknownLocation: The location does not exist.
        InvalidRequest: `at` has been archived, was lost in a restore, or is a seq that does not
            exist yet.
    """
    if at is not None:
        past = queries.PastLevelQuery(text(sku), text(location), moment_of("at", end_of(at)))
        return _past_level(past, options)
    query = queries.LevelsQuery(((text(sku), text(location)),))
    return prepare(query, options, lambda answer: level_of(answer.levels[0], answer.seq))


def _past_level(query: queries.PastLevelQuery, options: ReadOptions) -> PreparedQuery[Level]:
    def read(answer: query_results.PastLevels) -> Any:
        if answer.levels:
            return level_of(answer.levels[0], answer.pins[0].seq)
        return _past_level(msgspec.structs.replace(query, pins=answer.pins), options)

    return prepare(query, options, read)


def levels(
    keys: Iterable[str | tuple[str, str]], **options: Unpack[ReadOptions]
) -> PreparedQuery[tuple[Level, ...]]:
    """Get several stock levels from one consistent snapshot.

    Args:
        keys: The levels to read. Each key is a `(sku, location)` pair, or a SKU for the location
            "main".
        **options: See `ReadOptions`.

    Returns:
        The levels, in the order of `keys`.

    Raises:
        UnknownItem: An item does not exist.
        UnknownLocation: A location does not exist.
    """
    _check_not_a_string("keys", keys)
    pairs = tuple((key, MAIN) if isinstance(key, str) else pair_of(key) for key in keys)
    return prepare(
        queries.LevelsQuery(pairs),
        options,
        lambda answer: tuple(level_of(row, answer.seq) for row in answer.levels),
    )


def _check_not_a_string(what: str, given: object) -> None:
    """Reject a bare string, whose characters would otherwise be treated as separate names."""
    if isinstance(given, str):
        raise InvalidRequest(f"{what} must be a list, not a string. Use [{given!r:.60}].")


def available(
    sku: str,
    *,
    location: str | None = None,
    locations: Sequence[str] | None = None,
    keep: int = 0,
    **options: Unpack[ReadOptions],
) -> PreparedQuery[int]:
    """Get the number of units of an item that can be sold.

    By default, this is the total across all locations. A location that is not sellable counts as 0.

    Args:
        sku: SKU of the item.
        location: Count only this location.
        locations: Count only these locations. Cannot be combined with `location`.
        keep: Number of available units to leave at each location, as a safety stock.
        **options: See `ReadOptions`.

    Raises:
        UnknownItem: The item does not exist.
        UnknownLocation: A location does not exist.
    """
    if location is not None:
        if locations is not None:
            raise InvalidRequest("Pass either location or locations, not both.")
        locations = (location,)
    _check_not_a_string("locations", locations)
    names = None if locations is None else tuple(text(name) for name in locations)
    query: queries.Query
    if type(keep) is int and not keep:
        query = queries.AvailableQuery(text(sku), names)
    else:
        query = queries.SurplusQuery(text(sku), names, exact_int(keep))
    return prepare(query, options, lambda answer: int(answer.value))


def sellable(
    skus: Iterable[str],
    *,
    locations: Sequence[str] | None = None,
    keep: int = 0,
    **options: Unpack[ReadOptions],
) -> PreparedQuery[dict[str, int]]:
    """Get the number of units that can be sold for many items, from one consistent snapshot.

    Each number is what `available` returns for that item. With partitions, each partition has its
    own snapshot.

    Args:
        skus: Up to 5,000 SKUs.
        locations: Count only these locations. A location that is not sellable counts as 0.
        keep: Number of available units to leave at each location, as a safety stock.
        **options: See `ReadOptions`.

    Returns:
        The units of each SKU, in the order of `skus`.

    Raises:
        UnknownItem: An item does not exist.
        UnknownLocation: A location does not exist.
        TooManyLines: There are too many SKUs, or the server would have to read more than 20,000
            levels. An item has a level at every location where it has ever been stocked.
    """
    _check_not_a_string("skus", skus)
    _check_not_a_string("locations", locations)
    wanted = tuple(text(sku) for sku in skus)
    names = None if locations is None else tuple(text(name) for name in locations)
    return prepare(
        queries.SellableQuery(wanted, names, exact_int(keep)),
        options,
        lambda answer: dict(zip(wanted, answer.values, strict=True)),
    )


def list_levels(
    prefix: str = "",
    location: str | None = None,
    below: int | None = None,
    after: Cursor | None = None,
    limit: int = 100,
    *,
    at: int | datetime | date | None = None,
    **options: Unpack[ReadOptions],
) -> PreparedQuery[Page[Level]]:
    """List stock levels, sorted by SKU and location.

    With `at`, all pages show the same moment, and a page before the last may be short or empty.
    Items and locations that have since been deleted are listed if they had stock or backorders.

    Args:
        prefix: List only SKUs that start with this prefix.
        location: List only levels at this location.
        below: List only levels with fewer than this many units available.
        after: Start after this cursor, which is the previous page's `next` or a SKU.
        limit: Maximum number of levels in the page, up to 1,000.
        at: Read the stock as it was right after the command with this seq, at this
            timezone-aware time, or at the end of this local date. The time refers to booking, not
            to `occurred_at`. With partitions, this cannot be a seq.
        **options: See `ReadOptions`.

    Raises:
        UnknownLocation: The location does not exist.
        InvalidRequest: `at` has been archived, was lost in a restore, or is a seq that does not
            exist yet.
    """
    cursor, pins = split_cursor(after)
    query = queries.LevelListQuery(
        text(prefix), text(location), exact_int(below), cursor, exact_int(limit)
    )
    if at is not None:
        past = queries.PastLevelListQuery(query, moment_of("at", end_of(at)), pins)
        return prepare(past, options, _past_page)
    if pins:
        raise InvalidRequest("`after` belongs to a listing with `at`. Pass `at` for every page.")
    return prepare_page(
        query, options, lambda page: [level_of(row, page.seq) for row in page.levels]
    )


def _past_page(page: query_results.PastLevels) -> Page[Level]:
    # A page that is merged from partitions has no position of its own.
    as_of = min(page.seq, page.pins[0].seq)
    return Page(tuple(level_of(row, as_of) for row in page.levels), pinning_cursor(page), as_of)


def shortfalls(
    prefix: str = "",
    location: str | None = None,
    after: Cursor | None = None,
    limit: int = 100,
    **options: Unpack[ReadOptions],
) -> PreparedQuery[Page[Level]]:
    """List the levels with units that are sold, but not in the books, sorted by SKU and location.

    Args:
        prefix: List only SKUs that start with this prefix.
        location: List only levels at this location.
        after: Start after this cursor, which is the previous page's `next` or a SKU.
        limit: Maximum number of levels in the page, up to 1,000.
        **options: See `ReadOptions`.

    Raises:
        UnknownLocation: The location does not exist.
    """
    cursor = None if after is None else level_cursor(after)
    query = queries.ShortfallsQuery(text(prefix), text(location), None, cursor, exact_int(limit))
    return prepare_page(
        query, options, lambda page: [level_of(row, page.seq) for row in page.levels]
    )


def ledger(
    *,
    sku: str | None = None,
    location: str | None = None,
    reference: str | UUID | None = None,
    since: int | datetime | date | None = None,
    until: int | datetime | date | None = None,
    after: Cursor | None = None,
    limit: int = 100,
    newest_first: bool = False,
    **options: Unpack[ReadOptions],
) -> PreparedQuery[Page[LedgerEntry]]:
    """List ledger entries in the order in which they were applied.

    In an import of orders, a sold line has the cause `sold` whatever its reason. The exceptions are
    "damaged", "expired", "shrinkage" and "own use" in lower case, unless the order also has a
    return or cancellation with that reason.

    If an import cannot cancel an order by reversing its sale, as with partitions, it puts the goods
    back with the cause `received`. The stock report subtracts these entries from the sales instead.

    Args:
        sku: List only entries for this SKU.
        location: List only entries at this location.
        reference: List only entries with this reference.
        since: List only entries from this seq, timezone-aware time or local date onward.
        until: List only entries up to and including this seq, timezone-aware time or local date.
        after: Start after this cursor, which is the previous page's `next` or a seq.
        limit: Maximum number of entries in the page, up to 1,000.
        newest_first: List the entries in reverse order.
        **options: See `ReadOptions`.

    Raises:
        InvalidRequest: The range starts or ends in history that was lost in a restore or has been
            archived, or `until` is a seq that does not exist yet.
    """
    since = start_of(since)
    if isinstance(since, str):
        moment_of("since", since)  # This raises an error that shows the right call.
    at = isinstance(since, datetime)
    newest_first = checked_flag("newest_first", newest_first, InvalidRequest)
    query = queries.LedgerQuery(
        text(sku),
        text(location),
        text_id(reference),
        None if at else exact_int(since),
        time_us_of(since) if isinstance(since, datetime) else None,
        None if after is None else ledger_cursor(after, newest_first),
        exact_int(limit),
        newest_first,
    )
    if until is not None:
        fields = msgspec.structs.asdict(query)
        query = queries.LedgerUntilQuery(**fields, until=moment_of("until", end_of(until)))

    def read(page: query_results.LedgerPage) -> Page[LedgerEntry]:
        facts = page.facts if isinstance(page, query_results.LedgerPageWithFacts) else ()
        return Page(ledger_entries_of(page.entries, facts), page.next, page.seq, page.archived_to)

    return prepare(query, options, read)


def digest(**options: Unpack[ReadOptions]) -> PreparedQuery[Digest]:
    """Get a fingerprint of all stock, for comparing inventories.

    To compute it elsewhere, sum each SKU's `on_hand` and `shortfall` over all locations. Its row is
    `[sku, on_hand, shortfall]` if it has a shortfall, or else `[sku, on_hand]` if it has stock.
    Serialize the sorted rows with Python's `json.dumps`, and take the first 16 hex digits of the
    SHA-256 hash. `distinv status` shows a different value, the state digest, which covers all
    replicated state.

    Args:
        **options: See `ReadOptions`.

    Returns:
        The digest. Two inventories have the same digest if each SKU has the same totals in both.
    """
    return prepare(queries.DigestQuery(), options, lambda answer: Digest(answer.seq, answer.value))
