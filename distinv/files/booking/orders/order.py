"""An order as a file lists it, and the plan that makes the ledger agree with it."""

import re
from collections import Counter
from collections.abc import Iterable, Sequence, Set
from typing import Literal, NamedTuple, TypeAlias

from attrs import Factory, define
from msgspec import Struct
from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.api.arguments import with_defaults
from distinv.files.booking.history.backorders import WaitingMemo, WaitingOrder
from distinv.files.booking.history.quantities import are_equal, by_sku, units_of
from distinv.files.booking.orders.reversals import BookedOperation
from distinv.files.booking.orders.verdicts import Role, Status
from distinv.files.reading.rows.import_rows import NO_LINE, ImportRow
from distinv.files.reading.rows.spans import Span
from distinv.files.words import words_for
from distinv.inventory.protocol import causes
from distinv.inventory.protocol.commands import Metadata
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.outcomes import MEMO_BYTES_PER_LINE
from distinv.inventory.protocol.reasons import CANCELLED, CORRECTION, RETURNED
from distinv.model import Question

ORDERED: tuple[Role, ...] = ("sold", "cancelled", "returned", "skip")
"""The roles of the lines that the customer ordered, whatever has become of them."""
UNSOLD = Message("belonging to cancelled or unsold orders")
"""The reason for ignoring lines whose goods never left the stock."""
PLANNED_SEQ = 0
"""Stands for the seq of a sale that has not been sent yet."""
_RETURN_TAG = words_for("fixed_return_tag").regex
_RETURN_REFERENCE = re.compile(
    rf"{_RETURN_TAG}[-_/ ]?(?P<after_tag>\W?\d.*)"
    rf"|(?P<before_tag>.*\d)[-_/ ]?{_RETURN_TAG}[-_/ ]?\d{{0,2}}",
    re.IGNORECASE,
)

Cause: TypeAlias = Role | Literal["amended", "unshipped"]
"""The role of the line that takes units back, `amended` if the order no longer lists them, or
`unshipped` if they were sold before they left.
"""


class EmptiedLine(NamedTuple):
    """A line without units. If it has no SKU either, it stands for the whole order."""

    role: Role | None
    row: ImportRow


@define
class FileOrder:
    """The lines of a file that have one reference."""

    reference: str
    rows: dict[Role, list[ImportRow]]
    """The rows by role. No quantity is negative, and no list is empty."""
    prefix: str = ""
    """The `reference_prefix`, with which `reference` starts."""
    occurred_us: int | None = None
    causes: dict[Role, Status] = Factory(dict)
    """The statuses, such as "failed", that contradict an earlier sale or return."""
    applied: set[int] = Factory(set)
    """The lines for which this import has applied a command."""
    emptied: list[EmptiedLine] = Factory(list)
    """The lines without units, which matter only if the order was sold before."""
    dating_lines: Sequence[int] = ()
    """The lines that sell nothing, but may have the date of the sale."""
    voided_lines: Set[int] = frozenset()
    """The cancelled lines that were entered by mistake, as at a till, or removed from the order."""
    cancelled_us: int | None = None
    """The latest time at which the order can have been cancelled, if the file has such a time."""
    is_placed: bool = False
    """Whether its goods leave some time after `occurred_us`; see `shipping`."""
    ordered: Span | None = None
    """The date of the order, once `shipping` has needed it."""

    def of(self, *roles: Role) -> list[ImportRow]:
        """Return the rows with any of these roles."""
        rows: list[ImportRow] = []
        for role in roles:
            if role in self.rows:
                rows += self.rows[role]
        return rows

    def units(self, *roles: Role) -> Counter[LevelKey]:
        """Return the units of the rows with any of these roles, by level."""
        return units_of(self.of(*roles))

    def add(self, role: Role, row: ImportRow) -> None:
        """Add a row. A role gets its list only now, so that `rows` has no empty roles."""
        self.rows.setdefault(role, []).append(row)

    def rename(self, reference: str) -> None:
        """Book the order under another reference."""
        if reference == self.reference:
            return
        self.reference = reference
        for rows in self.rows.values():
            rows[:] = [replace(row, about=replace(row.about, reference=reference)) for row in rows]

    def drop(self, dropped: Set[ImportRow]) -> None:
        """Remove rows, and any emptied role, because `role in rows` must mean that it has rows."""
        for role, rows in list(self.rows.items()):
            self.rows[role] = [row for row in rows if row not in dropped]
            if not self.rows[role]:
                del self.rows[role]

    def drop_reasons_of_returns(self) -> None:
        """Keep a reason for goods that came back, such as `damaged`, from writing off the sale."""
        reasons = {row.about.reason for row in self.of("cancelled", "returned", "return")}
        for index, row in enumerate(self.of("sold")):
            reason = row.about.reason
            if reason in reasons and causes.evident_cause("ship", reason) != causes.SOLD:
                self.rows["sold"][index] = replace(row, about=replace(row.about, reason=""))

    @property
    def roles(self) -> set[Role | None]:
        """The roles of all lines, including those without units."""
        return set(self.rows) | {line.role for line in self.emptied}

    @property
    def is_plain_sale(self) -> bool:
        """Whether every row is sold. Such an order takes nothing back, so it is quick to plan."""
        return self.rows.keys() == {"sold"}

    @property
    def is_cancelled(self) -> bool:
        """Whether the order has cancelled or returned lines, and no sold ones."""
        return "sold" not in self.rows and not self.roles.isdisjoint(("cancelled", "returned"))

    @property
    def lines(self) -> list[int]:
        """The line numbers of the rows. One line can have rows in several roles."""
        return sorted({row.line for rows in self.rows.values() for row in rows})

    @property
    def back(self) -> Counter[str]:
        """The units of all cancelled and returned lines, and of all returns."""
        return by_sku(self.units("cancelled", "returned", "return"))

    @property
    def returned_in_total(self) -> Counter[str]:
        """The units that the order reports as a running total, which includes separate returns.

        Such a total is an item that is cancelled or returned in full, or the column with the
        returned quantity of a sale.
        """
        sold_skus = {row.sku for row in self.of("sold")}
        rows = [row for row in self.of("cancelled", "returned") if row.sku not in sold_skus]
        if sold_skus:
            rows += [row for row in self.of("return") if row.column]
        return by_sku(units_of(rows))

    def was_cancelled_by(self, time_us: int) -> bool:
        """Return whether the file shows that the whole order was already cancelled at a time."""
        return self.is_cancelled and self.cancelled_us is not None and self.cancelled_us <= time_us

    def may_have_left_in(self, sale: BookedOperation) -> bool:
        """Return whether the order is shipped after its own time, and a sale is late enough."""
        return self.is_placed and (self.occurred_us or 0) <= (sale.occurred_us or sale.time_us)

    def is_void(self, back: TakeBack) -> bool:
        """Return whether goods come back only because their lines were voided."""
        if back.cause != "cancelled" or not self.voided_lines:
            return False
        lines = {row.line for row in self.of("cancelled") if row.sku == back.sku}
        # If one mug was voided and another was cancelled, neither counts as voided.
        return lines <= self.voided_lines

    def sale_of(self, row: ImportRow) -> str:
        """Return the reference of another order whose goods this row would return, or ""."""
        return sale_named(self.reference, row.sale, self.prefix)

    def sales_named(self) -> list[str]:
        """Return the references of the other orders to which the returns may belong."""
        return sorted({self.sale_of(row) for row in self.of("return")} - {""})


def sale_named(reference: str, stated: str | None, prefix: str) -> str:
    """Return the other order to which a return belongs, or "".

    That is the one which the file has `stated`, or else 17 for a reference like `17-R` or `C17`.
    """
    if stated:
        return "" if stated == reference else stated
    found = _RETURN_REFERENCE.fullmatch(reference.removeprefix(prefix))
    if found is None:
        return ""
    return prefix + (found["after_tag"] or found["before_tag"])


def earliest_time(rows: Iterable[ImportRow]) -> int | None:
    """Return the earliest time that the rows state, which counts as the time of their order."""
    times_us = [row.about.occurred_at_us for row in rows]
    return min(filter(None, times_us), default=None)


def undated(row: ImportRow) -> ImportRow:
    """Remove the order's time from a row whose goods moved later, possibly after a count."""
    return replace(row, about=replace(row.about, occurred=None))


def as_returned_units(row: ImportRow) -> ImportRow:
    """Turn a row that has the time of its sale into units that have come back since."""
    return replace(undated(row), column="returned_quantity")


class TakeBack(NamedTuple):
    """Units that return to the stock."""

    seq: int | None
    """The command to reverse, `PLANNED_SEQ`, or None if the units are received instead."""
    sku: str
    sold_at: str
    """The location that the units left."""
    quantity: int
    location: str
    """The location that the units return to."""
    cause: Cause
    row: ImportRow | None = None
    """The line of a return."""
    sold_us: int | None = None
    """The time at which the sale happened, if `seq` is that of a booked sale."""
    is_put_back: bool = False
    """Whether cancelled goods come back as of now; see `restocking`."""
    span: Span | None = None
    """For a return without a time of its own, the period since its sale."""
    moved_us: int | None = None
    """The time at which such a return is booked, or None for the present."""
    adds_stock: bool = True
    """False if the goods are lost or already in the stock, and only recorded; see `came_back`."""

    @property
    def changes_location(self) -> bool:
        """Whether the goods come back elsewhere, so that their reversal must name a destination."""
        return self.location != self.sold_at

    @property
    def is_correction(self) -> bool:
        """Whether the goods never left, so that they come back at the time of their sale."""
        return not self.is_put_back and self.cause not in ("return", "returned")

    @property
    def corrects_booked_sale(self) -> bool:
        return self.is_correction and self.seq != PLANNED_SEQ

    @property
    def reason(self) -> str:
        """The reason in the ledger. A receipt cancels a sale only if it is a correction."""
        if self.is_put_back:
            return CORRECTION if self.seq is None else CANCELLED
        return CORRECTION if self.is_correction else RETURNED

    def as_negative_sale(self) -> ImportRow:
        """Return the units as a row of an order, with the time at which they come back."""
        about = Metadata()
        if self.moved_us:
            about = Metadata(occurred=self.moved_us)
        elif self.row is not None:
            about = self.row.about
        elif self.is_correction:
            about = Metadata(occurred=self.sold_us)
        quantity = -self.quantity if self.adds_stock else 0
        return ImportRow(NO_LINE, self.sku, self.location, quantity, about=about)


class Reserving(Struct, frozen=True):
    """An order's backorder before and after a plan."""

    reference: str
    before: WaitingOrder | None
    units: Counter[LevelKey]
    """The units that wait afterwards."""
    memo: WaitingMemo

    @property
    def units_before(self) -> Counter[LevelKey]:
        return self.before.units if self.before else Counter()

    @property
    def growth(self) -> int:
        """The change of size, as `Limits.reservations_max` counts it."""
        size = _size_of(self.units, self.memo)
        return size - _size_of(self.before.units, self.before.memo) if self.before else size


def _size_of(units: Counter[LevelKey], memo: WaitingMemo) -> int:
    return len(units) + len(memo.encode()) // MEMO_BYTES_PER_LINE if units else 0


@define
class OrderPlan:
    """The commands that an order still needs. `next_step` has their sequence."""

    sale: Sequence[ImportRow] = ()
    is_amendment: bool = False
    """Whether the sale adds to an earlier sale or reservation of the order."""
    back: list[TakeBack] = Factory(list)
    question: Question | None = None
    ignored: dict[int, str] = Factory(dict)
    """The lines that need no command and never had one, each with the reason."""
    exhausted: Set[int] = frozenset()
    """Seqs of the sales of which the plan leaves nothing."""
    leaving_now: Set[int] = frozenset()
    """The lines whose units are subtracted as of now, whatever their dates; see `restocking`."""
    stays_back: bool = False
    """Whether the file lists the order as sold, although all of it has been taken back."""
    reserving: Reserving | None = None

    @classmethod
    def ignoring(cls, order: FileOrder, reason: str) -> OrderPlan:
        """Return a plan that books nothing, and reports all lines of the order as ignored."""
        return cls(ignored=dict.fromkeys(order.lines, reason))

    @property
    def is_settled(self) -> bool:
        """Whether the order needs neither a command nor an answer."""
        return not self.sells_or_reserves and not self.back and self.question is None

    @property
    def sells_or_reserves(self) -> bool:
        if self.reserving and not are_equal(self.reserving.units, self.reserving.units_before):
            return True
        return bool(self.sale)

    @property
    def conversions(self) -> list[TakeBack]:
        """The units that were sold before they left, and are to be reserved instead."""
        return [back for back in self.back if back.cause == "unshipped"]

    @property
    def fulfills(self) -> bool:
        """Whether the sale ships a reservation, and so needs no stock."""
        return bool(self.reserving and (self.reserving.before or self.conversions))

    def next_step(self) -> OrderPlan:
        """Return the part of the plan for one command.

        A conversion comes first, then the sale with the reservation, and then the other goods that
        come back, which may need the seq of that sale.
        """
        if self.reserving and self.conversions:
            units = self.reserving.units + units_of(self.sale)
            return OrderPlan(back=self.conversions, reserving=replace(self.reserving, units=units))
        if self.sells_or_reserves:
            return OrderPlan(self.sale, self.is_amendment, reserving=self.reserving)
        return self

    def dated_sale(self) -> Sequence[ImportRow]:
        """Return the sale as it is booked: a row without a time has the earliest of the others."""
        undated = [row for row in self.sale if row.about.occurred is None]
        if len(undated) in (0, len(self.sale)):
            return self.sale
        common = Metadata(occurred=earliest_time(self.sale))
        return [
            row if row.is_placed else replace(row, about=with_defaults(row.about, common))
            for row in self.sale
        ]

    def moved_back(self) -> list[ImportRow]:
        return [back.as_negative_sale() for back in self.back]
