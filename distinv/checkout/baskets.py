"""Arithmetic on the lines of an order. A line without a location matches every location."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from attrs import evolve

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


class Demand:
    """The units of a basket that have not been matched yet."""

    def __init__(self, lines: Iterable[Line]) -> None:
        self._units: Counter[tuple[str, str | None]] = Counter()
        for line in lines:
            self._units[line.sku, line.location] += line.quantity

    def take(self, lines: Basket) -> Basket:
        """Match as much of these lines as is still wanted, and return that part."""
        part = []
        for line in lines:
            taken = 0
            for location in self._locations_for(line):
                share = min(line.quantity - taken, self._units[line.sku, location])
                self._units[line.sku, location] -= share
                taken += share
            if taken:
                part.append(Line(line.sku, taken, line.location))
        return tuple(part)

    def _locations_for(self, line: Line) -> list[str | None]:
        if line.location is None:
            return [location for sku, location in self._units if sku == line.sku]
        return [line.location, None]

    def rest(self) -> Basket:
        return tuple(
            Line(sku, quantity, location)
            for (sku, location), quantity in self._units.items()
            if quantity
        )


def without(basket: Basket, lines: Basket) -> Basket:
    demand = Demand(basket)
    demand.take(lines)
    return demand.rest()


def includes(basket: Basket, lines: Basket) -> bool:
    return Demand(basket).take(lines) == lines


def is_matched_by(basket: Basket, lines: Basket) -> bool:
    """Return whether some lines have all units of a basket, and no others."""
    demand = Demand(basket)
    return demand.take(lines) == lines and not demand.rest()


def unlocated(lines: Basket) -> Basket:
    return tuple(Line(line.sku, line.quantity) for line in lines)


def negated(lines: Iterable[Line]) -> Basket:
    return tuple(evolve(line, quantity=-line.quantity) for line in lines)


def summed(lines: Iterable[Line]) -> Basket:
    """Add up signed lines. Those without a location come last, so that they are matched last."""
    totals = Demand(lines).rest()
    return tuple(sorted(totals, key=lambda line: (not line.location, line.sku, line.location)))


def netted(lines: Iterable[Line]) -> Basket:
    """Add up signed lines, and subtract a negative total from the SKU's other locations."""
    totals = summed(lines)
    positive = tuple(line for line in totals if line.quantity > 0)
    negative = tuple(Line(line.sku, -line.quantity) for line in totals if line.quantity < 0)
    return without(positive, negative)
