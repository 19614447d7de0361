"""Operations on purchase orders, goods in transit and reorder rules."""

from collections.abc import Sequence
from datetime import date

from distinv.config import Limits
from distinv.inventory.protocol.declarations import (
    NO_METADATA,
    Across,
    BaseOperation,
    ItemEntry,
    Metadata,
    OfIncoming,
    Target,
    operation,
)
from distinv.inventory.protocol.kinds import Kind
from distinv.inventory.protocol.operations.lines import LineRow, check_lines, stock_of
from distinv.inventory.protocol.operations.stock import Transfer
from distinv.inventory.protocol.rejections import Reason, error_of
from distinv.inventory.protocol.rules import (
    check_bound,
    check_field,
    check_for_sku,
    check_location,
    check_quantity,
    check_sku,
    check_version,
)
from distinv.model import MAIN


@operation(since=11, right="receive", kind=Kind.EXPECT, reason=None, across=Across.REJECTED)
class Expect(BaseOperation, frozen=True, tag=40):
    """Create the purchase order `about.reference`. In an update, None keeps a field's value."""

    lines: tuple[LineRow, ...]
    location: str | None
    supplier: str | None
    due: int | None
    update: bool
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_lines(self.lines, limits, check_quantity, Reason.INCOMING_LINE)
        _check_reference(self.about.reference, limits)
        if self.location is not None:
            check_location(self.location, limits)
        if self.supplier is not None:
            check_field(Reason.NAME_TEXT, self.supplier, limits.name_chars)
        _check_due(self.due)

    def touches(self) -> Sequence[Target]:
        if self.location is None:
            return [OfIncoming(self.about.reference, if_unknown=MAIN)]
        # Moving an order needs both its old and its new location.
        order = OfIncoming(self.about.reference, if_unknown=self.location)
        return [order, *stock_of(self.lines, self.location, 0)]


@operation(since=12, right="receive", kind=Kind.EXPECT, reason=None, across=Across.REJECTED)
class ExpectIfVersion(BaseOperation, frozen=True, tag=49):
    """Update a purchase order if it has this version. One that does not exist has version 0."""

    lines: tuple[LineRow, ...]
    location: str | None
    supplier: str | None
    due: int | None
    if_version: int
    about: Metadata = NO_METADATA

    def without_condition(self) -> Expect:
        return Expect(self.lines, self.location, self.supplier, self.due, True, self.about)

    def check(self, limits: Limits) -> None:
        self.without_condition().check(limits)
        check_version(self.if_version)

    def touches(self) -> Sequence[Target]:
        return self.without_condition().touches()


@operation(
    since=11,
    right="receive",
    kind=Kind.TRANSFER,
    reason="transfer",
    across=Across.REJECTED,
    may_be_late=True,
    happened_since=11,
)
class Dispatch(BaseOperation, frozen=True, tag=41):
    """Move goods into transit, as the record `about.reference`."""

    lines: tuple[LineRow, ...]
    source: str
    destination: str
    due: int | None
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        Transfer(self.lines, self.source, self.destination).check(limits)
        _check_reference(self.about.reference, limits)
        _check_due(self.due)

    def touches(self) -> Sequence[Target]:
        # The stock at the destination does not change, so the sender needs no right there.
        record = OfIncoming(self.about.reference, end="source", if_unknown=self.source)
        return [record, *stock_of(self.lines, self.source, -1)]


@operation(
    since=11,
    right="receive",
    kind=Kind.RECEIVE,
    reason="received",
    across=Across.REJECTED,
    may_be_late=True,
    happened_since=11,
)
class ReceiveAgainst(BaseOperation, frozen=True, tag=42):
    lines: tuple[LineRow, ...]
    location: str | None
    """None means the location of the record."""
    against: str
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_lines(self.lines, limits, check_quantity)
        _check_reference(self.against, limits)
        if self.location is not None:
            check_location(self.location, limits)

    def touches(self) -> Sequence[Target]:
        if self.location is not None:
            return stock_of(self.lines, self.location, +1)
        located = tuple(line for line in self.lines if line.location)
        return [OfIncoming(self.against), *stock_of(located, MAIN, +1)]


@operation(since=11, right="receive", kind=Kind.CLOSE_INCOMING, reason=None, across=Across.REJECTED)
class CloseOrder(BaseOperation, frozen=True, tag=43):
    incoming: str
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        _check_reference(self.incoming, limits)

    def touches(self) -> Sequence[Target]:
        return [OfIncoming(self.incoming)]


@operation(
    since=11,
    right="count",
    kind=Kind.ADJUST,
    reason="correction",
    across=Across.REJECTED,
    may_be_late=True,
)
class CloseAsLost(BaseOperation, frozen=True, tag=44):
    incoming: str
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        _check_reference(self.incoming, limits)

    def touches(self) -> Sequence[Target]:
        return [OfIncoming(self.incoming)]


@operation(
    since=11,
    right="receive",
    kind=Kind.TRANSFER,
    reason="transfer",
    across=Across.REJECTED,
    may_be_late=True,
)
class CloseAsReturned(BaseOperation, frozen=True, tag=45):
    incoming: str
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        _check_reference(self.incoming, limits)

    def touches(self) -> Sequence[Target]:
        return [OfIncoming(self.incoming, end="source")]


@operation(since=11, right="sell", kind=Kind.BACKORDER, reason=None, across=Across.REJECTED)
class BackorderIncoming(BaseOperation, frozen=True, tag=46):
    """`Backorder`, but only as far as the free and the incoming units cover it."""

    lines: tuple[LineRow, ...]
    location: str
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_lines(self.lines, limits, check_quantity)
        check_location(self.location, limits)

    def touches(self) -> Sequence[Target]:
        return stock_of(self.lines, self.location, 0)


@operation(
    since=11, right="catalogue", kind=Kind.SET_REORDER_RULE, reason=None, across=Across.REJECTED
)
class SetReorderRule(BaseOperation, frozen=True, tag=47):
    """Set or remove a reorder point. If `up_to` or `multiple` is None, it keeps its value."""

    sku: str
    location: str | None
    point: int | None
    up_to: int | None
    multiple: int | None
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_sku(self.sku, limits)
        if self.location is not None:
            check_location(self.location, limits)
        if self.point is not None:
            check_bound("reorder_point", self.point, limits)
        if self.multiple is not None:
            check_for_sku(self.sku, check_quantity, self.multiple, limits)
        if self.up_to is not None:
            check_bound("up_to", self.up_to, limits)
            if self.point is None or self.up_to < self.point:
                raise error_of(Reason.UP_TO)

    def touches(self) -> Sequence[Target]:
        return [ItemEntry(self.sku)]


def _check_reference(reference: str, limits: Limits) -> None:
    check_field(Reason.REFERENCE_TEXT, reference, limits.reference_chars)
    if not reference:
        raise error_of(Reason.INCOMING_REFERENCE)


def _check_due(due: int | None) -> None:
    if due is not None and not 1 <= due <= date.max.toordinal():
        raise error_of(Reason.DUE)
