"""Builders of the queries that only distinv itself sends. No method is generated for them."""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple, Unpack

from distinv.api.arguments import text
from distinv.api.past_arguments import split_cursor
from distinv.api.query_builders.base import PreparedQuery, ReadOptions, prepare, prepare_page
from distinv.api.values import Resolution, resolution_of
from distinv.inventory.protocol import queries, query_results
from distinv.inventory.protocol.commands import Receive, ReceiveAgainst
from distinv.inventory.protocol.incoming import IncomingRow
from distinv.inventory.protocol.kits import Components
from distinv.inventory.protocol.outcomes import ItemRow, LevelRow
from distinv.model import Cursor, Page

__all__ = [
    "UnknownNames",
    "command_at",
    "delivery_checks",
    "history",
    "incoming_rows",
    "item_rows",
    "last_reversals",
    "latest_counts",
    "level_row_page",
    "level_rows",
    "named_item_rows",
    "resolve",
    "reversals",
    "unknown",
]


def resolve(key: str, **options: Unpack[ReadOptions]) -> PreparedQuery[Resolution]:
    """Look up the outcome of a command. If the outcome is not yet known, see
    `Resolution.session`.
    """
    plain = text(key)
    return prepare(
        queries.ResolveQuery(plain), options, lambda answer: resolution_of(plain, answer)
    )


def incoming_rows(
    after: Any, limit: int, **options: Unpack[ReadOptions]
) -> PreparedQuery[Page[IncomingRow]]:
    """List the raw rows of all records. The public values are slower, and lack `created_seq`."""
    return prepare_page(
        queries.IncomingQuery(state=None, after=after, limit=limit), options, lambda page: page.rows
    )


def history(after: tuple[int, int] | None, limit: int) -> PreparedQuery[query_results.History]:
    """Read the raw history after a position. The `watching` module turns it into changes."""
    return prepare(queries.HistoryQuery(after, limit), {}, _expect(query_results.History))


def command_at(seq: int) -> PreparedQuery[query_results.History]:
    """Read the raw history of one command."""
    return history((seq - 1, 1 << 62), 1)


def item_rows(
    prefix: str, after: str | None, limit: int
) -> PreparedQuery[tuple[tuple[ItemRow, ...], str | None]]:
    """Read a page of raw item rows, and the cursor of the next page."""
    return prepare(
        queries.ItemListQuery(prefix, after, limit),
        {},
        lambda answer: (tuple(answer.items), answer.next),
    )


def named_item_rows(skus: Sequence[str]) -> PreparedQuery[tuple[tuple[ItemRow, ...], str | None]]:
    """Read the raw rows of the items with these SKUs. If not all fit, also return the last SKU."""
    query = queries.ItemsQuery(tuple(skus))
    return prepare(query, {}, lambda answer: (tuple(answer.items), answer.next))


def level_row_page(after: Cursor | None, limit: int) -> PreparedQuery[Page[LevelRow]]:
    """Read a page of raw level rows, which is cheaper than `list_levels`."""
    query = queries.LevelListQuery("", None, None, split_cursor(after)[0], limit)
    return prepare_page(query, {}, lambda page: page.levels)


def level_rows(keys: Sequence[tuple[str, str]]) -> PreparedQuery[tuple[LevelRow, ...]]:
    """Read the raw level rows for `(sku, location)` pairs."""
    return prepare(queries.LevelsQuery(tuple(keys)), {}, lambda answer: tuple(answer.levels))


class UnknownNames(NamedTuple):
    skus: tuple[str, ...]
    discontinued: tuple[str, ...]
    locations: tuple[str, ...]
    kits: tuple[tuple[str, Components], ...] = ()


def unknown(skus: Sequence[str], locations: Sequence[str] = ()) -> PreparedQuery[UnknownNames]:
    """Find which of these SKUs and locations do not exist, and which items are discontinued."""
    names = tuple(map(text, skus)), tuple(map(text, locations))
    return prepare(
        queries.UnknownNamesQuery(*names),
        {},
        lambda answer: UnknownNames(
            answer.skus, answer.discontinued, answer.locations, answer.kits
        ),
    )


def latest_counts(keys: Sequence[tuple[str, str]]) -> PreparedQuery[query_results.LatestCounts]:
    """Find the latest physical count of up to 1,000 (sku, location) pairs."""
    return prepare(queries.LatestCountsQuery(tuple(keys)), {}, _expect(query_results.LatestCounts))


def delivery_checks(
    delivery: Receive | ReceiveAgainst, key: str, now_us: int
) -> PreparedQuery[Any]:
    """Raise the error with which the servers would refuse a delivery; see `api.deliveries`."""
    return prepare(queries.DeliveryQuery(delivery, key, now_us), {}, _expect(query_results.Number))


def reversals(reference: str) -> PreparedQuery[tuple[int, ...]]:
    """Find the seqs of the reversals that concern an order."""
    return prepare(queries.ReversalsQuery(reference), {}, lambda answer: tuple(answer.values))


def last_reversals(seqs: Sequence[int], timeout: float) -> PreparedQuery[list[int]]:
    """Find the last command that reversed or restored a part of each of these, or 0."""
    query = queries.LastReversalsQuery(tuple(seqs))
    return prepare(query, {"timeout": timeout}, lambda answer: list(answer.values))


def _expect[T](kind: type[T]) -> Callable[[Any], T]:
    """Return a function that checks that a response has the type `kind`, and returns the
    response.
    """

    def read(answer: Any) -> T:
        if not isinstance(answer, kind):
            raise TypeError
        return answer

    return read
