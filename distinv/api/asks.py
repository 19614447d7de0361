"""The queries: one function each, from Python arguments to an `Ask`.

As in `calls`, a builder has the only signature and docstring of its query, and the end of this file
derives the methods from it. To add a query, write its builder and name it in `AsyncQueries` and
`BlockingQueries`. Builders that are not named there are for distinv's own use.

An *ask* is a query ready to be sent: `ask.encode()` makes the bytes, and `ask.value(answer)` the
method's value.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, Generic, ParamSpec, TypedDict, TypeVar, Unpack

import msgspec

from distinv.api.arguments import (
    check_keywords,
    ledger_cursor,
    level_cursor,
    number_of,
    pair_of,
    text,
    time_us_of,
    whole,
)
from distinv.api.binding import AsyncMethod, blocking, described_as, value_type
from distinv.api.values import (
    Resolution,
    class_of,
    count_of,
    item_of,
    ledger_entry_of,
    level_of,
    location_of,
    low_stock_of,
    reservation_of,
    resolution_of,
    state_number,
)
from distinv.errors import InvalidRequest
from distinv.inventory.protocol import queries
from distinv.inventory.protocol.outcomes import ItemRow, LevelRow
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import (
    MAIN,
    Count,
    Cursor,
    Digest,
    Item,
    LedgerEntry,
    Level,
    Location,
    LowStock,
    Page,
    Read,
    Reservation,
    ReservationState,
)

if TYPE_CHECKING:  # A backend answers the asks of this module.
    from distinv.api.backend import Backend

P = ParamSpec("P")
T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)


class ReadOptions(TypedDict, total=False):
    """The keyword arguments that every query accepts."""

    read: Read
    """`linearizable` (the default) sees everything acknowledged before; `local` may lag."""
    min_seq: int | None
    """With `local`: wait until the server has come this far."""
    timeout: float | None
    """Seconds."""


def checked(options: ReadOptions) -> ReadOptions:
    """Return the options of a query. Raises TypeError for a keyword that is not one of them."""
    check_keywords(options, ReadOptions.__optional_keys__, "a query")
    return options


class Ask(msgspec.Struct, Generic[T_co], frozen=True):
    """A checked question, and how its answer becomes a value of type T."""

    query: queries.Query
    read: Callable[[Any], T_co]
    options: ReadOptions = msgspec.field(default_factory=ReadOptions)

    def encode(self) -> bytes:
        return queries.encode_query(self.query)

    def value(self, answer: bytes) -> T_co:
        """The method's value. Raises NotFound and InvalidRequest, without a seq."""
        decoded = queries.decode_answer(answer)
        if isinstance(decoded, queries.Failure):
            raise class_of(decoded.code)(decoded.message)
        try:
            return self.read(decoded)
        except (AttributeError, IndexError, KeyError, TypeError, ValueError, OverflowError):
            raise InvalidRequest("Unexpected type of reply.") from None


def level(sku: str, location: str = MAIN, **options: Unpack[ReadOptions]) -> Ask[Level]:
    """The stock of one sku at one location. Raises UnknownItem, UnknownLocation."""
    query = queries.AskLevels(((text(sku), text(location)),))
    return _ask(query, options, lambda answer: level_of(answer.levels[0], answer.seq))


def levels(
    keys: Iterable[str | tuple[str, str]], **options: Unpack[ReadOptions]
) -> Ask[tuple[Level, ...]]:
    """Levels in one consistent cut, in the order of `keys`.

    A key is a sku (at `main`) or (sku, location). Raises UnknownItem, UnknownLocation.
    """
    _check_several("keys", keys)
    pairs = tuple((key, MAIN) if isinstance(key, str) else pair_of(key) for key in keys)
    return _ask(
        queries.AskLevels(pairs),
        options,
        lambda answer: tuple(level_of(row, answer.seq) for row in answer.levels),
    )


def _check_several(what: str, given: object) -> None:
    """A text is a sequence, too: of its letters, each of which may be a sku."""
    if isinstance(given, str):
        raise InvalidRequest(f"{what} are several: give a list, [{given!r:.60}].")


def available(
    sku: str,
    *,
    location: str | None = None,
    locations: Sequence[str] | None = None,
    **options: Unpack[ReadOptions],
) -> Ask[int]:
    """The units that may be sold: at `location`, over `locations`, or over all locations.

    A location that is not sellable counts as 0. Raises UnknownItem, UnknownLocation.
    """
    if location is not None:
        if locations is not None:
            raise InvalidRequest("Give either location or locations, not both.")
        locations = (location,)
    _check_several("locations", locations)
    names = None if locations is None else tuple(text(name) for name in locations)
    return _ask(queries.AskAvailable(text(sku), names), options, lambda answer: int(answer.value))


def get_item(sku: str, **options: Unpack[ReadOptions]) -> Ask[Item]:
    """The catalogue entry. Raises UnknownItem."""
    return _ask(
        queries.AskItem(text(sku)), options, lambda answer: item_of(answer.items[0], answer.seq)
    )


def list_items(
    prefix: str = "", after: Cursor | None = None, limit: int = 100, **options: Unpack[ReadOptions]
) -> Ask[Page[Item]]:
    """Items whose sku begins with `prefix`, in the order of their skus."""
    if after is not None and not isinstance(after, str):
        raise InvalidRequest("after must be a sku or the `next` of a page of items.")
    query = queries.AskItems(text(prefix), text(after), whole(limit))
    return _ask_page(query, options, lambda page: [item_of(row, page.seq) for row in page.items])


def list_locations(**options: Unpack[ReadOptions]) -> Ask[tuple[Location, ...]]:
    """All locations, in the order of their names."""
    return _ask(
        queries.AskLocations(),
        options,
        lambda answer: tuple(location_of(row) for row in answer.locations),
    )


def list_levels(
    prefix: str = "",
    location: str | None = None,
    below: int | None = None,
    after: Cursor | None = None,
    limit: int = 100,
    **options: Unpack[ReadOptions],
) -> Ask[Page[Level]]:
    """Levels by sku and location; with `below`, where less than that is available."""
    query = queries.AskLevelList(
        text(prefix),
        text(location),
        whole(below),
        None if after is None else level_cursor(after),
        whole(limit),
    )
    return _ask_page(query, options, lambda page: [level_of(row, page.seq) for row in page.levels])


def ledger(
    *,
    sku: str | None = None,
    location: str | None = None,
    reference: str | None = None,
    since: int | datetime | None = None,
    after: Cursor | None = None,
    limit: int = 100,
    newest_first: bool = False,
    **options: Unpack[ReadOptions],
) -> Ask[Page[LedgerEntry]]:
    """List ledger entries in the order of their seqs.

    `since` is a seq or a time. `after` is a page's `next`, or a seq.
    """
    at = isinstance(since, datetime)
    query = queries.AskLedger(
        text(sku),
        text(location),
        text(reference),
        None if at else whole(since),
        time_us_of(since) if isinstance(since, datetime) else None,
        None if after is None else ledger_cursor(after, newest_first),
        whole(limit),
        bool(newest_first),
    )
    return _ask_page(query, options, lambda page: map(ledger_entry_of, page.entries))


def digest(**options: Unpack[ReadOptions]) -> Ask[Digest]:
    """The fingerprint of all stock: equal wherever the stock is equal."""
    return _ask(queries.AskDigest(), options, lambda answer: Digest(answer.seq, answer.value))


def resolve(key: str, **options: Unpack[ReadOptions]) -> Ask[Resolution]:
    """Ask what became of a command. See `Resolution.session` for the one case with a sequel."""
    plain = text(key)
    return _ask(queries.AskResolve(plain), options, lambda answer: resolution_of(plain, answer))


def get_reservation(
    reservation: int | Reservation, **options: Unpack[ReadOptions]
) -> Ask[Reservation]:
    """A reservation as it is now, or as it ended. Raises UnknownReservation."""
    return _ask(
        queries.AskReservations(number_of(reservation)),
        options,
        lambda answer: reservation_of(answer.reservations[0], answer.seq),
    )


def list_reservations(
    state: ReservationState | None = None,
    *,
    sku: str | None = None,
    reference: str | None = None,
    after: Cursor | None = None,
    limit: int = 100,
    newest_first: bool = False,
    **options: Unpack[ReadOptions],
) -> Ask[Page[Reservation]]:
    """Reservations in the order in which they were made, also those that are over."""
    query = queries.AskReservations(
        None,
        None if state is None else state_number(state),
        text(sku),
        text(reference),
        None if after is None else number_of(after),
        whole(limit),
        bool(newest_first),
    )
    return _ask_page(
        query, options, lambda page: [reservation_of(row, page.seq) for row in page.reservations]
    )


def get_count(count: int | Count, **options: Unpack[ReadOptions]) -> Ask[Count]:
    """A stocktake with all its lines. Raises UnknownCount."""
    return _ask(
        queries.AskCounts(number_of(count)),
        options,
        lambda answer: count_of(answer.counts[0], answer.seq),
    )


def list_counts(
    after: Cursor | None = None, limit: int = 100, **options: Unpack[ReadOptions]
) -> Ask[Page[Count]]:
    """Stocktakes in the order in which they were opened, without their lines."""
    query = queries.AskCounts(None, None if after is None else number_of(after), whole(limit))
    return _ask_page(query, options, lambda page: [count_of(row, page.seq) for row in page.counts])


def list_low_stock(
    prefix: str = "", after: Cursor | None = None, limit: int = 100, **options: Unpack[ReadOptions]
) -> Ask[Page[LowStock]]:
    """Items at or below their reorder point, in the order of their skus."""
    if after is not None and not isinstance(after, str):
        raise InvalidRequest("after must be a sku or the `next` of a page of low stock.")
    query = queries.AskLowStock(text(prefix), text(after), whole(limit))
    return _ask_page(query, options, lambda page: map(low_stock_of, page.rows))


def history(after: tuple[int, int] | None, limit: int) -> Ask[queries.History]:
    """The raw history behind a place; see `watching` for what it is made into."""
    return _ask(queries.AskHistory(after, limit), {}, _same(queries.History))


def command_at(seq: int) -> Ask[queries.History]:
    """The raw history of one command."""
    return history((seq - 1, 1 << 62), 1)


def item_rows(
    prefix: str, after: str | None, limit: int
) -> Ask[tuple[tuple[ItemRow, ...], str | None]]:
    """A page of the catalogue as it is, and where the next one begins."""
    return _ask(
        queries.AskItems(prefix, after, limit),
        {},
        lambda answer: (tuple(answer.items), answer.next),
    )


def level_rows(keys: Sequence[tuple[str, str]]) -> Ask[tuple[LevelRow, ...]]:
    """The levels of (sku, location) as they are."""
    return _ask(queries.AskLevels(tuple(keys)), {}, lambda answer: tuple(answer.levels))


def unknown(skus: Sequence[str], locations: Sequence[str] = ()) -> Ask[queries.Unknown]:
    """Which of these names mean nothing, or nothing more."""
    names = tuple(map(text, skus)), tuple(map(text, locations))
    return _ask(queries.AskUnknown(*names), {}, _same(queries.Unknown))


def _same(kind: type[T]) -> Callable[[Any], T]:
    """An answer as it is, if it is one of its kind."""

    def read(answer: Any) -> T:
        if not isinstance(answer, kind):
            raise TypeError
        return answer

    return read


def _ask(query: queries.Query, options: ReadOptions, read: Callable[[Any], T]) -> Ask[T]:
    query.check(LIMITS)
    return Ask(query, read, options and checked(options))


def _ask_page(
    query: queries.Query, options: ReadOptions, rows: Callable[[Any], Iterable[T]]
) -> Ask[Page[T]]:
    return _ask(query, options, lambda page: Page(tuple(rows(page)), page.next, page.seq))


# --- the methods ------------------------------------------------------------------------------


def _method(build: Callable[P, Ask[T]]) -> AsyncMethod[P, T]:
    """Derive the method that builds a query and returns its value."""

    async def query(self: AsyncQueries, /, *args: Any, **kwargs: Any) -> T:
        return await self._backend.ask(build(*args, **kwargs))

    method: AsyncMethod[P, T] = described_as(build, query, value_type(build))
    return method


def _log_method(build: Callable[P, Ask[Page[T]]]) -> AsyncMethod[P, Page[T]]:
    """Derive the method for a list in log order, whose keyword `after` the backend interprets."""

    async def query(self: AsyncQueries, /, *args: Any, **kwargs: Any) -> Page[T]:
        def ask_after(cursor: Cursor | None) -> Ask[Page[T]]:
            kwargs["after"] = cursor
            return build(*args, **kwargs)

        return await self._backend.ask_page(ask_after, kwargs.get("after"))

    method: AsyncMethod[P, Page[T]] = described_as(build, query, value_type(build))
    return method


class AsyncQueries:
    """The queries as methods of the asynchronous clients."""

    _backend: Backend

    level = _method(level)
    levels = _method(levels)
    available = _method(available)
    get_item = _method(get_item)
    list_items = _method(list_items)
    list_locations = _method(list_locations)
    list_levels = _method(list_levels)
    ledger = _log_method(ledger)
    digest = _method(digest)
    get_reservation = _method(get_reservation)
    list_reservations = _log_method(list_reservations)
    get_count = _method(get_count)
    list_counts = _method(list_counts)
    list_low_stock = _method(list_low_stock)


class BlockingQueries:
    """The queries as methods of the blocking clients and the store."""

    level = blocking(AsyncQueries.level)
    levels = blocking(AsyncQueries.levels)
    available = blocking(AsyncQueries.available)
    get_item = blocking(AsyncQueries.get_item)
    list_items = blocking(AsyncQueries.list_items)
    list_locations = blocking(AsyncQueries.list_locations)
    list_levels = blocking(AsyncQueries.list_levels)
    ledger = blocking(AsyncQueries.ledger)
    digest = blocking(AsyncQueries.digest)
    get_reservation = blocking(AsyncQueries.get_reservation)
    list_reservations = blocking(AsyncQueries.list_reservations)
    get_count = blocking(AsyncQueries.get_count)
    list_counts = blocking(AsyncQueries.list_counts)
    list_low_stock = blocking(AsyncQueries.list_low_stock)


BUILDERS: dict[str, Callable[..., Ask[Any]]] = {
    name: globals()[name] for name in vars(AsyncQueries) if not name.startswith("_")
}
