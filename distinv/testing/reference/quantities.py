"""Quantities by stock level, and their conversion to and from order lines."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple, TypeAlias

from distinv.model import Line
from distinv.testing.reference.rows import Row

LevelKey: TypeAlias = tuple[str, str]
"""The key of a stock level: its SKU and its location."""
Quantities: TypeAlias = dict[LevelKey, int]
Lines: TypeAlias = Mapping[str, int] | Sequence[Line]
"""The lines of an order, as a caller passes them."""

NO_LOCATION = ""
"""The location of a *loose* line, for which the command has yet to choose one."""


class Part(NamedTuple):
    """The units that a command shipped from a level, or the sum of its other movements there.

    A customer can return only shipped units, so the two are reversed separately.
    """

    level: LevelKey
    is_shipped: bool

    @property
    def twin(self) -> Part:
        """The other part of the same level."""
        return Part(self.level, not self.is_shipped)


Parts: TypeAlias = dict[Part, int]


def sums(lines: Lines, location: str) -> Quantities:
    """Sum lines by level. `location` is the default for lines without one."""
    if isinstance(lines, Mapping):
        return {(sku, location): quantity for sku, quantity in lines.items()}
    quantities: Quantities = {}
    for line in lines:
        key = line.sku, line.location or location
        quantities[key] = quantities.get(key, 0) + line.quantity
    return quantities


def by_sku(quantities: Quantities) -> Counter[str]:
    units: Counter[str] = Counter()
    for (sku, _), quantity in quantities.items():
        units[sku] += quantity
    return units


def negated(quantities: Quantities) -> Quantities:
    return {key: -quantity for key, quantity in quantities.items()}


def nonzero(quantities: Quantities) -> Quantities:
    return {key: quantity for key, quantity in quantities.items() if quantity}


def added(quantities: Quantities, more: Quantities) -> Quantities:
    """Return the sum of two sets of quantities, without the levels at which it is 0."""
    total = dict(quantities)
    for key, quantity in more.items():
        total[key] = total.get(key, 0) + quantity
    return nonzero(total)


def quantities_of(lines: Iterable[Row]) -> Quantities:
    return {(line["sku"], line["location"]): line["quantity"] for line in lines}


def lines_of(quantities: Quantities) -> list[Row]:
    return [
        {"sku": sku, "quantity": quantity, "location": location}
        for (sku, location), quantity in quantities.items()
    ]


def split_lines(lines: Quantities) -> tuple[Quantities, Counter[str]]:
    """Return the lines that name a location, and the units of the loose lines by SKU."""
    fixed: Quantities = {}
    loose: Counter[str] = Counter()
    for (sku, location), quantity in lines.items():
        if location == NO_LOCATION:
            loose[sku] = quantity
        else:
            fixed[sku, location] = quantity
    return fixed, loose


def placed(lines: Quantities, earlier: Quantities, default: str) -> Quantities:
    """Give the loose lines the locations of an earlier order, filling these up in turn.

    A caller can thus amend, ship or return an order without knowing where its units came from. Any
    excess goes to the SKU's last location in that order, or to `default` if it has none.
    """
    result, loose = split_lines(lines)
    last_locations: dict[str, str] = {}
    for (sku, location), quantity in earlier.items():
        last_locations[sku] = location
        already_placed = result.get((sku, location), 0)
        share = min(loose[sku], quantity - already_placed)
        if share > 0:
            result[sku, location] = already_placed + share
            loose[sku] -= share
    for sku, excess in loose.items():
        if excess > 0:
            key = sku, last_locations.get(sku, default)
            result[key] = result.get(key, 0) + excess
    return result
