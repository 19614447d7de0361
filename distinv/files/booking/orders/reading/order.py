"""An order as a file lists it."""

import re
from collections import Counter
from collections.abc import Iterable, Sequence, Set
from typing import NamedTuple

from attrs import Factory, define
from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.files.booking.history.quantities import by_sku, units_of
from distinv.files.booking.orders.reading.line_roles import Role, Status
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.files.reading.rows.spans import Span
from distinv.files.words import words_for
from distinv.inventory.protocol import causes
from distinv.inventory.protocol.level_key import LevelKey

ORDERED: tuple[Role, ...] = ("sold", "cancelled", "returned", "skip")
"""The roles of the lines that the customer ordered, whatever has become of them."""
UNSOLD = Message("belonging to cancelled or unsold orders")
"""The reason for ignoring lines whose goods never left the stock."""
_RETURN_TAG = words_for("fixed_return_tag").regex
_RETURN_REFERENCE = re.compile(
    rf"{_RETURN_TAG}[-_/ ]?(?P<after_tag>\W?\d.*)"
    rf"|(?P<before_tag>.*\d)[-_/ ]?{_RETURN_TAG}[-_/ ]?\d{{0,2}}",
    re.IGNORECASE,
)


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

    def may_have_left_at(self, time_us: int) -> bool:
        """Return whether the order is shipped after its own time, and a time is late enough."""
        return self.is_placed and (self.occurred_us or 0) <= time_us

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
