"""The *records* of the reference model: purchase orders, and shipments between locations."""

from collections.abc import Iterable
from datetime import date
from typing import Literal, NamedTuple

from attrs import Factory, frozen

from distinv.testing.reference.quantities import Quantities, nonzero
from distinv.testing.reference.rows import Row

type Figure = Literal["expected", "received", "removed"]


class RecordLine(NamedTuple):
    expected: int = 0
    received: int = 0
    removed: int = 0
    """The units of a shipment that were lost or sent back."""


@frozen
class Record:
    reference: str
    location: str
    created_seq: int
    created_at: int
    source: str | None = None
    """None for a purchase order."""
    lines: dict[str, RecordLine] = Factory(dict)
    supplier: str | None = None
    due: date | None = None
    version: int = 0
    last_delivery: int | None = None
    arrived_in: dict[str, tuple[str, int]] = Factory(dict)
    """The unit and scale of each item's latest delivery."""
    left_at: int | None = None
    """The `occurred_at` of a shipment's dispatch."""
    is_cancelled: bool = False
    """Whether this is an order that was closed before all of its goods had arrived."""

    def line(self, sku: str) -> RecordLine:
        return self.lines.get(sku, RecordLine())

    def outstanding(self, sku: str) -> int:
        line = self.line(sku)
        return 0 if self.is_cancelled else max(0, line.expected - line.received - line.removed)

    @property
    def incoming(self) -> Quantities:
        return nonzero({(sku, self.location): self.outstanding(sku) for sku in self.lines})

    @property
    def state(self) -> str:
        if self.incoming:
            return "open"
        lines = self.lines.values()
        if self.is_cancelled or any(line.removed for line in lines):
            return "closed"
        # A dispatch that was reversed has received nothing.
        return "received" if any(line.received for line in lines) else "closed"

    def row(self, skus: Iterable[str] = ()) -> Row:
        """Return the record as a client sees it, with these lines or else with all."""
        lines = []
        for sku in skus or self.lines:
            expected, received, _ = self.line(sku)
            units = {"expected": expected, "received": received}
            lines.append({"sku": sku, **units, "outstanding": self.outstanding(sku)})
        names = "reference state location source supplier due created_at version last_delivery"
        return {name: getattr(self, name) for name in names.split()} | {"lines": lines}


class RecordFigure(NamedTuple):
    """The figure of a record that a movement changes."""

    reference: str
    created_seq: int
    """This tells the record from a later one with the same reference."""
    is_shipment: bool
    figure: Figure
