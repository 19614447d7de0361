"""The lines of an operation, and the rules that choose their locations."""

from collections.abc import Callable, Sequence

from distinv.config import Limits
from distinv.inventory.protocol.declarations import ArrayStruct, Stock, Target
from distinv.inventory.protocol.rejections import Reason, error_of
from distinv.inventory.protocol.rules import (
    check_bound,
    check_for_sku,
    check_location,
    check_quantity,
    check_sku,
)


class LineRow(ArrayStruct, frozen=True):
    sku: str
    quantity: int
    location: str | None = None
    """Location of this line, or None to use the operation's location."""


class Sourcing(ArrayStruct, frozen=True):
    """The rules for choosing the locations from which an order is taken."""

    locations: tuple[str, ...] | None
    """Candidates in order of preference, or None to use the operation's location.

    If there are candidates, the operation's location is empty.
    """
    split: bool
    keep: int
    """Number of available units to leave at each level."""

    def check(self, lines: tuple[LineRow, ...], location: str, limits: Limits) -> None:
        check_lines(lines, limits, check_quantity)
        check_bound("keep", self.keep, limits)
        if self.locations is None:
            check_location(location, limits)
            return
        if not self.locations or location != "":
            raise error_of(Reason.LOCATIONS)
        if len(lines) * len(self.locations) > (most := 4 * limits.lines_per_command):
            raise error_of(Reason.TOO_MANY_CHOICES, most)
        for name in self.locations:
            check_location(name, limits)

    def touches(self, lines: tuple[LineRow, ...], location: str) -> Sequence[Target]:
        if self.locations is None:
            return stock_of(lines, location, -1)
        return [
            Stock(line.sku, name)
            for line in lines
            for name in ((line.location,) if line.location else self.locations)
        ]


def check_lines(
    lines: tuple[LineRow, ...],
    limits: Limits,
    check: Callable[[int, Limits], None],
    with_location: Reason | None = None,
) -> None:
    """Validate the lines, and call `check` on each quantity.

    To forbid lines that have their own location, pass the rejection reason as `with_location`.
    """
    count = len(lines)
    if not count:
        raise error_of(Reason.NO_LINE)
    if count > limits.lines_per_command:
        raise error_of(Reason.TOO_MANY_LINES, limits.lines_per_command, count)
    chars, most = limits.sku_chars, limits.quantity_max
    for line in lines:
        sku, quantity = line.sku, line.quantity
        # Check the common case inline to avoid a function call.
        plain = type(sku) is str and sku.isascii() and 0 < len(sku) <= chars and "\0" not in sku
        if not plain:
            check_sku(sku, limits)
        # Any other quantity is left to `check`, which may accept it, such as -2 in an `adjust`.
        if type(quantity) is not int or not 1 <= quantity <= most:
            check_for_sku(sku, check, quantity, limits)
        if line.location is not None:
            if with_location is not None:
                raise error_of(with_location)
            check_location(line.location, limits)


def stock_of(lines: tuple[LineRow, ...], location: str, sign: int) -> list[Stock]:
    return [Stock(line.sku, line.location or location, sign * line.quantity) for line in lines]
