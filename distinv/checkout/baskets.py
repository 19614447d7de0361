"""Arithmetic on the lines of an order. A line without a location matches every location."""

from collections import defaultdict
from collections.abc import Iterable

from distinv.api.arguments import rows_of
from distinv.errors import InvalidRequest
from distinv.model import Line, Lines

Basket = tuple[Line, ...]


def basket_of(lines: Lines) -> Basket:
    """Validate the quantities, which the servers see only as differences, and drop the zeros."""
    basket = []
    for row in rows_of(lines):
        if type(row.quantity) is not int or row.quantity < 0:
            raise InvalidRequest(
                f"The quantity of {row.sku!r} must be an integer of at least 0, "
                f"not {row.quantity!r:.60}. Give a weighed item in its smallest unit."
            )
        if row.quantity:
            basket.append(Line(row.sku, row.quantity, row.location))
    return tuple(basket)


class _Pool:
    """Units from which matching lines are removed."""

    def __init__(self, lines: Iterable[Line]) -> None:
        self._units: dict[str, dict[str | None, int]] = defaultdict(dict)
        for line in lines:
            units = self._units[line.sku]
            units[line.location] = units.get(line.location, 0) + line.quantity

    def remove(self, lines: Basket) -> Basket:
        """Remove as much of these lines as there is, and return that part of them."""
        removed = [0] * len(lines)
        # A line without a location must not take the units that another line needs.
        for index in sorted(range(len(lines)), key=lambda index: not lines[index].location):
            removed[index] = self._remove_line(lines[index])
        pairs = zip(lines, removed, strict=True)
        return tuple(Line(line.sku, units, line.location) for line, units in pairs if units)

    def _remove_line(self, line: Line) -> int:
        units = self._units.get(line.sku, {})
        locations = [line.location, None] if line.location else [None, *units]
        removed = 0
        for location in locations:
            share = min(line.quantity - removed, units.get(location, 0))
            if share:
                units[location] -= share
                removed += share
        return removed

    def lines(self) -> Basket:
        return tuple(
            Line(sku, quantity, location)
            for sku, units in self._units.items()
            for location, quantity in units.items()
            if quantity
        )


def shares_of(baskets: Iterable[Basket], units: Basket) -> list[Basket]:
    """Deal units out to baskets in their order, and return the part of each that is filled."""
    pool = _Pool(units)
    shares = []
    for basket in baskets:
        share = pool.remove(basket)
        shares.append(share)
    return shares


def common(basket: Basket, lines: Basket) -> Basket:
    """Return the part of a basket that some lines match, with the basket's locations."""
    (share,) = shares_of([basket], lines)
    return share


def without(basket: Basket, lines: Basket) -> Basket:
    """Return the part of a basket that some lines do not match."""
    pool = _Pool(basket)
    pool.remove(lines)
    return pool.lines()


def outstanding(basket: Basket, shipped: Basket) -> Basket:
    """Like `without`, but units from another location also count, after those that match."""
    from_elsewhere = without(shipped, basket)
    return without(without(basket, shipped), unlocated(from_elsewhere))


def includes(basket: Basket, lines: Basket) -> bool:
    return not without(lines, basket)


def is_matched_by(basket: Basket, lines: Basket) -> bool:
    """Return whether some lines have all units of a basket, and no others."""
    return includes(basket, lines) and includes(lines, basket)


def joined(baskets: Iterable[Basket]) -> Basket:
    return tuple(line for basket in baskets for line in basket)


def skus_of(lines: Iterable[Line]) -> set[str]:
    return {line.sku for line in lines}


def of_items(lines: Basket, skus: set[str]) -> Basket:
    return tuple(line for line in lines if line.sku in skus)


def located(lines: Basket) -> Basket:
    """Return the lines that name a location."""
    return tuple(line for line in lines if line.location)


def unlocated(lines: Basket) -> Basket:
    """Return all lines, without their locations."""
    return tuple(Line(line.sku, line.quantity) for line in lines)


def negated(lines: Iterable[Line]) -> Basket:
    return tuple(Line(line.sku, -line.quantity, line.location) for line in lines)


def summed(lines: Iterable[Line]) -> Basket:
    """Add up signed lines. Memos are compared, so every release must sort them in this way."""
    totals = _Pool(lines).lines()
    return tuple(sorted(totals, key=lambda line: (not line.location, line.sku, line.location)))


def netted(lines: Iterable[Line]) -> Basket:
    """Add up signed lines, and subtract a negative total from the SKU's other locations."""
    totals = summed(lines)
    positive = tuple(line for line in totals if line.quantity > 0)
    negative = tuple(Line(line.sku, -line.quantity) for line in totals if line.quantity < 0)
    return without(positive, negative)
