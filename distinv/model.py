"""What users hold: the nouns of the inventory as frozen values.

Quantities are whole numbers of an item's smallest unit, times are aware datetimes in UTC, and
`seq` is a place in the total order of the commands. `as_of` says at which seq a value was read.
`replayed` says that a command answers with the value whose idempotency key had been used before:
then nothing was done. Neither takes part in comparisons.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from decimal import Decimal, InvalidOperation
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeAlias, TypeVar

from attrs import Factory, field, frozen

from distinv.errors import InvalidQuantity

T = TypeVar("T")

AttributeValue: TypeAlias = str | int | bool | None
"""What an item's attribute may hold. Fractions are written as text."""

Read: TypeAlias = Literal["linearizable", "local"]
"""`linearizable` sees everything acknowledged before; `local` answers at once and may lag."""

MAIN = "main"
"""The location that exists from the start."""

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


@lru_cache(maxsize=256)  # what stands in one entry of the log bears one time
def datetime_of(time_us: int) -> datetime:
    """Microseconds since 1970 as an aware datetime, capped at the ends of the calendar."""
    try:
        return EPOCH + timedelta(microseconds=time_us)
    except OverflowError:
        end = datetime.max if time_us > 0 else datetime.min
        return end.replace(tzinfo=UTC)


@frozen
class Item:
    """The catalogue entry of a sku. A quantity of `10**scale` is one `unit`."""

    sku: str
    name: str = ""
    unit: str = "each"
    scale: int = 0
    attributes: Mapping[str, AttributeValue] = field(factory=dict, hash=False)
    discontinued: bool = False
    version: int = 0
    """The seq of the last change."""
    as_of: int = field(default=0, eq=False, kw_only=True)
    replayed: bool = field(default=False, eq=False, kw_only=True)
    """This is the item as the first use of the key left it."""

    def to_units(self, amount: str | int | Decimal) -> int:
        """`amount` of `unit` as a quantity: with scale 3, "1.25" is 1250.

        Raises InvalidQuantity for a float, for what is not a number, and for an amount finer
        than the scale.
        """
        if isinstance(amount, bool) or not isinstance(amount, str | int | Decimal):
            raise InvalidQuantity(f"{amount!r} is not a str, an int or a Decimal.")
        try:
            exact = Decimal(amount)
        except InvalidOperation:
            raise InvalidQuantity(f"{amount!r} is not a number.") from None
        if not exact.is_finite():
            raise InvalidQuantity(f"{amount!r} is not a finite number.")
        if not exact:
            return 0
        if exact.adjusted() + self.scale > 18:
            raise InvalidQuantity(f"{amount!r} {self.unit} is too much.")
        sign, digits, exponent = exact.as_tuple()
        shift = int(exponent) + self.scale
        coefficient = int("".join(map(str, digits)))
        if shift >= 0:
            units = coefficient * 10**shift
        elif len(digits) > -shift and coefficient % 10**-shift == 0:
            units = coefficient // 10**-shift
        else:
            raise InvalidQuantity(f"{amount!r} is finer than {self.scale} decimal places.")
        return int(-units if sign else units)

    def from_units(self, quantity: int) -> Decimal:
        """A quantity as an amount of `unit`: with scale 3, 1250 is Decimal("1.250")."""
        if isinstance(quantity, bool) or not isinstance(quantity, int):
            raise InvalidQuantity(f"{quantity!r} is not an int.")
        digits = tuple(map(int, str(abs(quantity))))
        return Decimal((int(quantity < 0), digits, -self.scale))


@frozen
class Location:
    """A place where stock is kept. Nothing is sold from one that is not `sellable`."""

    name: str
    sellable: bool = True
    version: int = 0
    replayed: bool = field(default=False, eq=False, kw_only=True)
    """This is the location as the first use of the key left it."""


def _available(level: Level) -> int:
    return level.on_hand - level.reserved - level.committed


@frozen
class Level:
    """The stock of one sku at one location. `available` is what may still be sold."""

    sku: str
    location: str
    on_hand: int
    reserved: int = 0
    committed: int = 0
    version: int = 0
    """The seq of the last command that named this level; 0 when none ever did."""
    available: int = field(init=False, default=Factory(_available, takes_self=True))
    as_of: int = field(default=0, eq=False, kw_only=True)


@frozen
class Line:
    """One line of a command. Without a location it takes the command's."""

    sku: str
    quantity: int
    location: str | None = None


Lines: TypeAlias = Mapping[str, int] | Line | Sequence[Line]


@frozen
class Shortage:
    """One line that fell short: what was asked for, after summing, and what there was."""

    sku: str
    location: str
    requested: int
    available: int


ReservationState: TypeAlias = Literal["held", "committed", "fulfilled", "released", "expired"]
"""*held* (with a deadline) becomes *committed* (firm) and *fulfilled*, or it is *released*, or it
has *expired*. A held one may be fulfilled at once."""


@frozen
class Reservation:
    """Units set aside: nobody else can have them until it is released, expires or is fulfilled."""

    id: int
    """1, 2, 3, … in the order in which they were made."""
    state: ReservationState
    lines: tuple[Line, ...]
    """Each sku and location once, with the sum."""
    expires_at: datetime | None
    """While it is held: the units return then, by the time of the log. None once it is firm."""
    created_at: datetime
    reference: str | None = None
    actor: str = ""
    version: int = 0
    """The seq of its last change; if it expired, that of the last command before."""
    as_of: int = field(default=0, eq=False, kw_only=True)
    replayed: bool = field(default=False, eq=False, kw_only=True)
    """The key had been used before: this is what has become of the reservation since."""


def _variance(line: CountLine) -> int:
    return line.counted - line.expected


@frozen
class CountLine:
    """What was counted of a sku, and what was on hand at that moment in the order."""

    sku: str
    counted: int
    expected: int
    variance: int = field(init=False, default=Factory(_variance, takes_self=True))
    """counted - expected: what applying the stocktake adds to on_hand."""


@frozen
class Count:
    """A stocktake of one location. It changes nothing until it is applied."""

    id: int
    location: str
    state: Literal["open", "applied", "discarded"]
    lines: tuple[CountLine, ...]
    """By sku; a sku that was recorded again has its last line only."""
    created_at: datetime
    reference: str | None = None
    version: int = 0
    as_of: int = field(default=0, eq=False, kw_only=True)
    replayed: bool = field(default=False, eq=False, kw_only=True)
    """The key had been used before: this is what has become of the stocktake since."""


@frozen
class LowStock:
    """An item at or below its reorder point."""

    sku: str
    available: int
    """Over all sellable locations."""
    reorder_point: int | None
    """None: nobody wants to be told of it any more."""


class _LevelsLater:
    """Makes the levels of a receipt when somebody looks at them first.

    Most are never looked at, and for an order of twenty lines they were a fourth of the work of
    its client.
    """

    __slots__ = ("_make_levels",)

    if not TYPE_CHECKING:  # else every name would pass as an attribute

        def __getattr__(self, name: str) -> Any:
            """Called for what is not set."""
            if name != "levels":
                return object.__getattribute__(self, name)  # raises what is usual
            levels = self._make_levels()
            object.__setattr__(self, name, levels)
            return levels


@frozen
class Receipt(_LevelsLater):
    """A command was applied at `seq`; `levels` are those it named, as it left them."""

    seq: int
    at: datetime
    levels: tuple[Level, ...] = ()
    idempotency_key: str | None = None
    """The key that `resolve` takes: the caller's own, or `session:number`."""
    replayed: bool = False
    """The key had been used before: this is the first use's receipt, and nothing was done."""
    reservations: tuple[Reservation, ...] = ()
    """Those that the command made, moved or released, as it left them."""


def levels_later(receipt: Receipt, make: Callable[[], tuple[Level, ...]]) -> Receipt:
    """The receipt, new and nobody's yet, with levels that are made when they are looked at."""
    object.__delattr__(receipt, "levels")
    object.__setattr__(receipt, "_make_levels", make)
    return receipt


@frozen
class LedgerEntry:
    """The immutable effect of one applied line."""

    seq: int
    at: datetime
    sku: str
    location: str
    delta: int
    on_hand_after: int
    kind: str
    """receive, ship, adjust, set_on_hand, transfer, fulfill, apply_count or reverse."""
    reason: str
    reference: str | None = None
    actor: str = ""
    """The name the client gave itself."""
    note: str | None = None
    occurred_at: datetime | None = None
    """When it happened according to the caller; the order is by `seq` alone."""


Subject: TypeAlias = Item | Location | Reservation | Count | LowStock


def _still_available(line: ChangeLine) -> int:
    return line.on_hand - line.reserved - line.committed


@frozen
class ChangeLine:
    """A level that changed, as the change left it."""

    sku: str
    location: str
    delta: int
    """Of on_hand; 0 when units were only set aside, or returned."""
    on_hand: int
    reserved: int = 0
    committed: int = 0
    available: int = field(init=False, default=Factory(_still_available, takes_self=True))


@frozen
class Change:
    """What one command changed, or what expired, or that an item crossed a threshold."""

    token: str
    """Pass it as `after`, to any server, to go on behind this change."""
    seq: int
    """Of the command; what expires bears the last seq before it."""
    at: datetime
    kind: str
    """A command's name (receive, ship, reserve, put_item, …), `execute` for one of several kinds,
    `expire`, or a threshold's signal: `low_stock`, `out_of_stock`, `back_in_stock`."""
    reason: str = ""
    reference: str | None = None
    """Like `reason`, it is empty where the operations of one `execute` differ: see `entries`."""
    lines: tuple[ChangeLine, ...] = ()
    subjects: tuple[Subject, ...] = ()
    """What else it is about: the items that were put, the reservations that were made, …"""
    entries: tuple[LedgerEntry, ...] = ()
    """Its ledger entries: one for each line of each operation, with that operation's reference."""

    @property
    def subject(self) -> Subject | None:
        """The only one, if it is about one thing."""
        return self.subjects[0] if len(self.subjects) == 1 else None


@frozen
class Progress:
    """Nothing for this watch has happened up to `seq`: a later watch may begin at `token`."""

    token: str
    seq: int


@frozen
class LineError:
    """Why a line of a file was left out."""

    line: int
    """Where it begins in the file, from 1."""
    code: str
    """That of an error class, such as `unknown_item`."""
    message: str


@frozen
class LevelChange:
    """What an import does to a level, as the stock was when it began."""

    sku: str
    location: str
    before: int
    after: int
    """Both in units on hand."""


@frozen
class ImportReport:
    """What became of a file. It is all there when there are no `errors`.

    `lines` are as many as `applied`, `replayed`, `refused` and `without_effect` together, unless
    the import was stopped or only tried.
    """

    import_id: str
    """The same file with the same id takes effect once, however often it is imported."""
    lines: int
    """Lines with something in them, the header aside."""
    applied: int
    """Lines that took effect now."""
    replayed: int
    """Lines that had taken effect before, in an earlier run."""
    refused: int
    """Lines that were left out."""
    errors: tuple[LineError, ...]
    """Why, for the first thousand of them, in the order of the file."""
    seq: int
    """Of the last command that was sent; 0 when none was."""
    dry_run: bool = False
    without_effect: int = 0
    """Lines that ask for nothing: without a quantity, of 0, a total."""
    notes: tuple[str, ...] = ()
    """How the file was read, for people: what was recognised, and what was taken for granted."""
    unused_columns: tuple[str, ...] = ()
    """Headings of what is not needed."""
    new_item_count: int = 0
    new_items: tuple[str, ...] = ()
    """The first thousand of them."""
    new_locations: tuple[str, ...] = ()
    level_change_count: int = 0
    """How many levels change, as the stock was when the import began."""
    largest_changes: tuple[LevelChange, ...] = ()


@frozen
class ExportReport:
    """What was written: one consistent cut of the inventory."""

    path: str
    rows: int
    seq: int
    """Everything up to here is in it, and nothing later."""
    digest: str
    """The inventory's at that seq; empty for what is not about stock."""


Cursor: TypeAlias = str | int | tuple[str, str] | tuple[int, int]


@frozen
class Page(Generic[T]):
    """A part of a list. Pass `next` as `after` for the following part; None: there is none.

    A page may hold fewer rows than `limit` and still have a `next`.
    """

    items: tuple[T, ...]
    next: Cursor | None = None
    as_of: int = field(default=0, eq=False)

    def __iter__(self) -> Iterator[T]:
        return iter(self.items)

    def __len__(self) -> int:
        return len(self.items)


@frozen
class Digest:
    """The fingerprint of all stock at `seq`: 16 hex digits, equal wherever the stock is equal."""

    seq: int
    value: str
