"""Units of a sale that return to the stock, and the reason why they do."""

from typing import Literal, NamedTuple, TypeAlias

from distinv.files.booking.orders.reading.line_roles import Role
from distinv.files.booking.orders.reading.order import FileOrder
from distinv.files.reading.rows.import_rows import NO_LINE, ImportRow
from distinv.files.reading.rows.spans import Span
from distinv.inventory.protocol.commands import Metadata
from distinv.inventory.protocol.reasons import CANCELLED, CORRECTION, RETURNED

PLANNED_SEQ = 0
"""Stands for the seq of a sale that has not been sent yet."""

Cause: TypeAlias = Role | Literal["amended", "unshipped"]
"""The role of the line that takes units back, `amended` if the order no longer lists them, or
`unshipped` if they were sold before they left.
"""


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
    """For a return whose row has no time of its own, the period in which it has happened."""
    moved_us: int | None = None
    """The time at which such a return is booked, or None for the present."""
    adds_stock: bool = True
    """False if the goods are only recorded, being lost or in the stock; see `returned_goods`."""

    @property
    def returned_us(self) -> int:
        """The time in the return's column `returned_at`, or 0."""
        return self.row.returned_us if self.row else 0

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

    def is_void_in(self, order: FileOrder) -> bool:
        """Return whether the goods come back only because their lines were voided."""
        if self.cause != "cancelled" or not order.voided_lines:
            return False
        lines = {row.line for row in order.of("cancelled") if row.sku == self.sku}
        # If one mug was voided and another was cancelled, neither counts as voided.
        return lines <= order.voided_lines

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
