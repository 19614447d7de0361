"""The choice of locations for an order in the reference model.

A *fixed* line is taken from the location that it names. The *loose* lines are taken from the
order's `locations`: from the first that has all of them, or else from each in turn.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from attrs import frozen

from distinv.model import Line
from distinv.testing.reference.counting import is_counted
from distinv.testing.reference.declarations import Draw
from distinv.testing.reference.quantities import (
    NO_LOCATION,
    LevelKey,
    Lines,
    Quantities,
    added,
    split_lines,
    sums,
)
from distinv.testing.reference.rejections import Rejection, find, shortage_row, shortages
from distinv.testing.reference.rows import Row
from distinv.testing.reference.state import State
from distinv.testing.reference.timeline import NOW, Occurrence

_PLENTY = 10**18
"""The supply for a late sale that a count has seen. Such a sale needs no stock."""


@frozen
class _Order:
    """An order whose items and locations are known to exist."""

    state: State
    fixed: Quantities
    loose: Mapping[str, int]
    listed: list[str]
    """The locations that the caller offered for the loose lines, in order of preference."""
    keep: int
    occurrence: Occurrence

    @property
    def sellable(self) -> list[str]:
        """The listed locations that can supply the order. The others are skipped."""
        return [name for name in self.listed if self.state.locations[name]["sellable"]]

    def candidates(self, sku: str) -> list[LevelKey]:
        """Return the levels from which a loose line can be taken."""
        return [(sku, name) for name in self.sellable]

    def is_counted(self, key: LevelKey) -> bool:
        """Return whether the order is a late sale that a count of this level has seen."""
        return is_counted(self.state, key, self.occurrence)

    def supply(self, key: LevelKey) -> int:
        if self.is_counted(key):
            return _PLENTY
        return self.state.for_sale(key, self.keep)


class _Plan(NamedTuple):
    """One way to supply an order."""

    taken: Quantities
    """The units from each level, including those of the fixed lines."""
    shortages: list[Row]
    """The loose lines that cannot be supplied."""

    def missing_units(self) -> int:
        return sum(row["requested"] - row["available"] for row in self.shortages)


def draw_sourced_order(draw: Draw, state: State) -> Row:
    """Draw an order that may have a safety stock or a choice of locations."""
    if draw.one(True, False):
        return draw.order() | draw.one({}, {}, {}, {"keep": draw.one(1, 2)})
    extra_location = draw.location()  # This one may repeat one of the pair.
    pair = draw.random.sample(sorted(set(draw.locations)), 2)
    lines = draw.one(draw.lines(), draw.lines(located=True))
    for sku in draw.sku(), draw.sku():
        stock = [state.level((sku, name))["available"] for name in pair]
        if all(stock) and draw.one(True, False):  # Neither location has enough on its own.
            lines = [Line(sku, draw.one(max(stock) + 1, sum(stock)))]
    return {
        "lines": lines,
        "locations": draw.one([extra_location, *pair], [extra_location, *pair], pair),
        "split": draw.one(True, True, False),
        "keep": draw.one(0, 0, 0, 1),
    }


def only_source(location: str, locations: Sequence[str] | None) -> str:
    """Return the location of a shipment that has happened. No client sends one with a choice."""
    if locations is None:
        return location
    (source,) = dict.fromkeys(locations)
    return source


def allocate(
    state: State,
    lines: Lines,
    location: str,
    locations: Sequence[str] | None,
    split: bool,
    keep: int,
    occurrence: Occurrence = NOW,
) -> Quantities:
    """Return the units that an order takes from each level, or reject the order."""
    default_location = location if locations is None else NO_LOCATION
    fixed, loose = split_lines(sums(lines, default_location))
    listed = list(dict.fromkeys(locations or ()))
    order = _Order(state, fixed, loose, listed, keep, occurrence)
    _check_names(order)
    plan = _choose_plan(order, split)
    _check_origin_certain(order, plan)
    if short := shortages(fixed, order.supply) + plan.shortages:
        raise Rejection("insufficient_stock", shortages=short)
    return plan.taken


def _check_names(order: _Order) -> None:
    """Reject unknown items and locations, and fixed lines at a location that does not sell."""
    state = order.state
    state.check_known(order.fixed)
    # A late sale that a count has seen takes nothing now, so its location need not be sellable.
    state.check_sellable(key for key in order.fixed if not order.is_counted(key))
    for sku in order.loose:
        find(state.items, sku, "unknown_item")
    for name in order.listed:
        find(state.locations, name, "unknown_location")


def _choose_plan(order: _Order, split: bool) -> _Plan:
    """Return the plan of the first location that has all loose lines.

    If there is none, use all locations if the order may be split. Otherwise return the plan that
    lacks the fewest units, whose shortages the error will list.
    """
    if not order.sellable:
        return _take_from(order, [])
    single_plans = [_take_from(order, [name]) for name in order.sellable]
    best = min(single_plans, key=_Plan.missing_units)
    if best.shortages and split:
        return _take_from(order, order.sellable)
    return best


def _take_from(order: _Order, locations: list[str]) -> _Plan:
    """Take each loose line from these locations in turn."""
    taken = order.fixed
    short = []
    for sku, quantity in order.loose.items():
        found = 0
        for location in locations:
            key = sku, location
            if _is_implausible_origin(order, key):
                continue
            offer = max(0, order.supply(key) - order.fixed.get(key, 0))
            share = min(quantity - found, offer)
            taken = added(taken, {key: share})
            found += share
        if found < quantity:
            label = ", ".join(locations or order.listed)
            short.append(shortage_row(sku, label, quantity, found))
    return _Plan(taken, short)


# --- late sales -------------------------------------------------------------------------------
# A counted level offers a late sale any quantity, so its stock does not show where the goods were.


def _is_implausible_origin(order: _Order, key: LevelKey) -> bool:
    """Return whether a counted level never had the item, while another counted level had it."""
    state = order.state
    if not order.is_counted(key) or _was_stocked(state, key):
        return False
    sku, _ = key
    return any(
        order.is_counted(other) and _was_stocked(state, other) for other in order.candidates(sku)
    )


def _check_origin_certain(order: _Order, plan: _Plan) -> None:
    """Reject a late sale from a counted level if it may have left from an uncounted one.

    The choice decides whether `on_hand` changes, so it must not be a guess.
    """
    state = order.state
    for sku in order.loose:
        counted = [key for key in order.candidates(sku) if order.is_counted(key)]
        uncounted = [key for key in order.candidates(sku) if key not in counted]
        for key in counted:
            if plan.taken.get(key) == order.fixed.get(key):
                continue  # The loose line takes nothing from this level.
            if any(_is_rival_origin(state, other, key) for other in uncounted):
                raise Rejection("rejected")


def _is_rival_origin(state: State, other: LevelKey, chosen: LevelKey) -> bool:
    """Return whether goods are as likely to have left from `other` as from the chosen level."""
    if state.on_hand(other) or state.shortfall(other):
        return True
    return _was_stocked(state, other) and not _was_stocked(state, chosen)


def _was_stocked(state: State, key: LevelKey) -> bool:
    """Return whether a level may ever have had stock."""
    if state.on_hand(key):
        return True
    for booking in state.bookings.get(key, ()):
        if booking.seq <= state.archived_to:
            return True  # The store cannot read this booking, and so cannot rule it out.
        if booking.net_before or any(event.delta for event in booking.events):
            return True
    return False
