"""Operations on stocktakes."""

from collections.abc import Sequence
from typing import TypeAlias

from distinv.config import Limits
from distinv.inventory.protocol.declarations import (
    NO_METADATA,
    Across,
    BaseOperation,
    Metadata,
    NewStocktake,
    OfStocktake,
    Target,
    operation,
)
from distinv.inventory.protocol.kinds import Kind
from distinv.inventory.protocol.operations.lines import LineRow, check_lines
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.protocol.rules import (
    check_for_sku,
    check_level,
    check_location,
    check_number,
    check_quantity,
    check_version,
)


@operation(since=1, right="count", kind=Kind.OPEN_COUNT, reason=None, across=Across.REJECTED)
class OpenCount(BaseOperation, frozen=True, tag=15):
    location: str
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_location(self.location, limits)

    def touches(self) -> Sequence[Target]:
        return [NewStocktake(self.location)]


@operation(
    since=1,
    right="count",
    kind=Kind.RECORD_COUNT,
    reason=None,
    across=Across.REJECTED,
    bounded=True,
)
class RecordCount(BaseOperation, frozen=True, tag=16):
    """Record counted quantities, which may be 0. The lines must not specify a location."""

    count: int
    lines: tuple[LineRow, ...]
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.COUNT_NUMBER, self.count)
        check_lines(self.lines, limits, check_level, Reason.COUNT_LINE)
        sums: dict[str, int] = {}
        for line in self.lines:
            sums[line.sku] = sums.get(line.sku, 0) + line.quantity
            check_for_sku(line.sku, check_level, sums[line.sku], limits)

    def touches(self) -> Sequence[Target]:
        return [OfStocktake(self.count)]


@operation(since=3, right="count", kind=Kind.RECORD_COUNT, reason=None, across=Across.REJECTED)
class AddToCount(BaseOperation, frozen=True, tag=30):
    """`RecordCount`, but adding to the quantities that were already recorded."""

    count: int
    lines: tuple[LineRow, ...]
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        RecordCount(self.count, self.lines).check(limits)

    def touches(self) -> Sequence[Target]:
        return [OfStocktake(self.count)]


@operation(since=3, right="count", kind=Kind.REMOVE_FROM_COUNT, reason=None, across=Across.REJECTED)
class RemoveFromCount(BaseOperation, frozen=True, tag=31):
    count: int
    skus: tuple[str, ...]
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.COUNT_NUMBER, self.count)
        check_lines(tuple([LineRow(sku, 1) for sku in self.skus]), limits, check_quantity)

    def touches(self) -> Sequence[Target]:
        return [OfStocktake(self.count)]


@operation(
    since=10, right="count", kind=Kind.REMOVE_FROM_COUNT, reason=None, across=Across.REJECTED
)
class SubtractFromCount(BaseOperation, frozen=True, tag=39):
    """Lower some lines by `quantity`. A line keeps its times, and is removed with its last unit."""

    count: int
    skus: tuple[str, ...]
    quantity: int
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.COUNT_NUMBER, self.count)
        lines = tuple([LineRow(sku, self.quantity) for sku in self.skus])
        check_lines(lines, limits, check_quantity)

    def touches(self) -> Sequence[Target]:
        return [OfStocktake(self.count)]


@operation(
    since=1,
    right="count",
    kind=Kind.APPLY_COUNT,
    reason="count",
    across=Across.REJECTED,
    may_be_late=False,
)
class ApplyCount(BaseOperation, frozen=True, tag=17):
    count: int
    release_held: bool = False
    """Whether to release held reservations if the counted stock cannot cover them.

    The newest reservations are released first.
    """
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.COUNT_NUMBER, self.count)

    def touches(self) -> Sequence[Target]:
        return [OfStocktake(self.count)]


@operation(
    since=3,
    right="count",
    kind=Kind.APPLY_COUNT,
    reason="count",
    across=Across.REJECTED,
    may_be_late=False,
)
class ApplyCountIfUnchanged(BaseOperation, frozen=True, tag=33):
    """`ApplyCount`, but only if the stocktake still has the version that was reviewed."""

    count: int
    release_held: bool
    if_version: int
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.COUNT_NUMBER, self.count)
        check_version(self.if_version)

    def touches(self) -> Sequence[Target]:
        return [OfStocktake(self.count)]


@operation(
    since=10,
    right="count",
    kind=Kind.APPLY_COUNT,
    reason="count",
    across=Across.REJECTED,
    may_be_late=False,
)
class ApplyCountWithSides(BaseOperation, frozen=True, tag=36):
    """`ApplyCount`, stating where the goods of uncertain lines moved."""

    count: int
    release_held: bool
    if_version: int | None
    counted: tuple[str, ...]
    """The SKUs whose goods moved among the parts that had already been counted."""
    uncounted: tuple[str, ...]
    """The SKUs whose goods moved among the parts that were counted afterwards."""
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        RemoveFromCount(self.count, self.counted + self.uncounted).check(limits)
        if self.if_version is not None:
            check_version(self.if_version)

    def touches(self) -> Sequence[Target]:
        return [OfStocktake(self.count)]


AnyApplyCount: TypeAlias = ApplyCount | ApplyCountIfUnchanged | ApplyCountWithSides


@operation(since=1, right="count", kind=Kind.DISCARD_COUNT, reason=None, across=Across.REJECTED)
class DiscardCount(BaseOperation, frozen=True, tag=18):
    count: int
    about: Metadata = NO_METADATA

    def check(self, limits: Limits) -> None:
        check_number(Reason.COUNT_NUMBER, self.count)

    def touches(self) -> Sequence[Target]:
        return [OfStocktake(self.count)]
