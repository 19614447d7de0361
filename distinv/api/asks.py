"""From Python arguments to questions, and from their answers to values and errors.

What `calls` is for commands: an *ask* is a question ready to be sent; `ask.encode()` makes the
bytes, `ask.value(answer)` the method's value. Nothing here does I/O.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from datetime import datetime
from typing import Any, Generic, TypedDict, TypeVar

from attrs import frozen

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
)

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)


class ReadOptions(TypedDict, total=False):
    """What every question takes besides its own arguments."""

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


@frozen
class Ask(Generic[T_co]):
    """A checked question, and how its answer becomes a value of type T."""

    query: queries.Query
    read: Callable[[Any], T_co]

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


def level(sku: str, location: str = MAIN) -> Ask[Level]:
    query = queries.AskLevels(((text(sku), text(location)),))
    return _ask(query, lambda answer: level_of(answer.levels[0], answer.seq))


def levels(keys: Iterable[str | tuple[str, str]]) -> Ask[tuple[Level, ...]]:
    """`keys` are skus (at `main`) or (sku, location)."""
    _check_several("keys", keys)
    pairs = tuple((key, MAIN) if isinstance(key, str) else pair_of(key) for key in keys)
    return _ask(
        queries.AskLevels(pairs),
        lambda answer: tuple(level_of(row, answer.seq) for row in answer.levels),
    )


def _check_several(what: str, given: object) -> None:
    """A text is a sequence, too: of its letters, each of which may be a sku."""
    if isinstance(given, str):
        raise InvalidRequest(f"{what} are several: give a list, [{given!r:.60}].")


def available(
    sku: str, *, location: str | None = None, locations: Sequence[str] | None = None
) -> Ask[int]:
    if location is not None:
        if locations is not None:
            raise InvalidRequest("Give either location or locations, not both.")
        locations = (location,)
    _check_several("locations", locations)
    names = None if locations is None else tuple(text(name) for name in locations)
    return _ask(queries.AskAvailable(text(sku), names), lambda answer: int(answer.value))


def get_item(sku: str) -> Ask[Item]:
    return _ask(queries.AskItem(text(sku)), lambda answer: item_of(answer.items[0], answer.seq))


def list_items(prefix: str = "", after: Cursor | None = None, limit: int = 100) -> Ask[Page[Item]]:
    if after is not None and not isinstance(after, str):
        raise InvalidRequest("after must be a sku or the `next` of a page of items.")
    return _ask(
        queries.AskItems(text(prefix), text(after), whole(limit)),
        lambda answer: Page(
            tuple(item_of(row, answer.seq) for row in answer.items), answer.next, answer.seq
        ),
    )


def list_locations() -> Ask[tuple[Location, ...]]:
    return _ask(
        queries.AskLocations(),
        lambda answer: tuple(location_of(row) for row in answer.locations),
    )


def list_levels(
    prefix: str = "",
    location: str | None = None,
    below: int | None = None,
    after: Cursor | None = None,
    limit: int = 100,
) -> Ask[Page[Level]]:
    """`below`: only levels of which less than this is available."""
    query = queries.AskLevelList(
        text(prefix),
        text(location),
        whole(below),
        None if after is None else level_cursor(after),
        whole(limit),
    )
    return _ask(
        query,
        lambda answer: Page(
            tuple(level_of(row, answer.seq) for row in answer.levels), answer.next, answer.seq
        ),
    )


def ledger(
    *,
    sku: str | None = None,
    location: str | None = None,
    reference: str | None = None,
    since: int | datetime | None = None,
    after: Cursor | None = None,
    limit: int = 100,
    newest_first: bool = False,
) -> Ask[Page[LedgerEntry]]:
    """`since` is a seq or a time, both included; `after` is a page's `next`, or a seq."""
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
    return _ask(
        query,
        lambda answer: Page(
            tuple(ledger_entry_of(row) for row in answer.entries), answer.next, answer.seq
        ),
    )


def digest() -> Ask[Digest]:
    return _ask(queries.AskDigest(), lambda answer: Digest(answer.seq, answer.value))


def resolve(key: str) -> Ask[Resolution]:
    """Ask what became of a command. See `Resolution.session` for the one case with a sequel."""
    plain = text(key)
    return _ask(queries.AskResolve(plain), lambda answer: resolution_of(plain, answer))


def get_reservation(reservation: int | Reservation) -> Ask[Reservation]:
    return _ask(
        queries.AskReservations(number_of(reservation)),
        lambda answer: reservation_of(answer.reservations[0], answer.seq),
    )


def list_reservations(
    state: str | None = None,
    *,
    sku: str | None = None,
    reference: str | None = None,
    after: Cursor | None = None,
    limit: int = 100,
    newest_first: bool = False,
) -> Ask[Page[Reservation]]:
    query = queries.AskReservations(
        None,
        None if state is None else state_number(state),
        text(sku),
        text(reference),
        None if after is None else number_of(after),
        whole(limit),
        bool(newest_first),
    )
    return _ask(
        query,
        lambda answer: Page(
            tuple(reservation_of(row, answer.seq) for row in answer.reservations),
            answer.next,
            answer.seq,
        ),
    )


def get_count(count: int | Count) -> Ask[Count]:
    return _ask(
        queries.AskCounts(number_of(count)),
        lambda answer: count_of(answer.counts[0], answer.seq),
    )


def list_counts(after: Cursor | None = None, limit: int = 100) -> Ask[Page[Count]]:
    query = queries.AskCounts(None, None if after is None else number_of(after), whole(limit))
    return _ask(
        query,
        lambda answer: Page(
            tuple(count_of(row, answer.seq) for row in answer.counts), answer.next, answer.seq
        ),
    )


def list_low_stock(
    prefix: str = "", after: Cursor | None = None, limit: int = 100
) -> Ask[Page[LowStock]]:
    if after is not None and not isinstance(after, str):
        raise InvalidRequest("after must be a sku or the `next` of a page of low stock.")
    return _ask(
        queries.AskLowStock(text(prefix), text(after), whole(limit)),
        lambda answer: Page(tuple(map(low_stock_of, answer.rows)), answer.next, answer.seq),
    )


def history(after: tuple[int, int] | None, limit: int) -> Ask[queries.History]:
    """The raw history behind a place; see `watching` for what it is made into."""
    return _ask(queries.AskHistory(after, limit), _same(queries.History))


def command_at(seq: int) -> Ask[queries.History]:
    """The raw history of one command."""
    return history((seq - 1, 1 << 62), 1)


def item_rows(
    prefix: str, after: str | None, limit: int
) -> Ask[tuple[tuple[ItemRow, ...], str | None]]:
    """A page of the catalogue as it is, and where the next one begins."""
    return _ask(
        queries.AskItems(prefix, after, limit), lambda answer: (tuple(answer.items), answer.next)
    )


def level_rows(keys: Sequence[tuple[str, str]]) -> Ask[tuple[LevelRow, ...]]:
    """The levels of (sku, location) as they are."""
    return _ask(queries.AskLevels(tuple(keys)), lambda answer: tuple(answer.levels))


def unknown(skus: Sequence[str], locations: Sequence[str] = ()) -> Ask[queries.Unknown]:
    """Which of these names mean nothing, or nothing more."""
    names = tuple(map(text, skus)), tuple(map(text, locations))
    return _ask(queries.AskUnknown(*names), _same(queries.Unknown))


def _same(kind: type[T]) -> Callable[[Any], T]:
    """An answer as it is, if it is one of its kind."""

    def read(answer: Any) -> T:
        if not isinstance(answer, kind):
            raise TypeError
        return answer

    return read


def _ask(query: queries.Query, read: Callable[[Any], T]) -> Ask[T]:
    queries.check_query(query)
    return Ask(query, read)
