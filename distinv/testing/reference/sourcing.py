"""The choice of locations for an order in the reference model."""

from __future__ import annotations

from collections.abc import Sequence

from distinv.model import Line
from distinv.testing.reference.counting import NOW, is_counted
from distinv.testing.reference.declarations import Draw
from distinv.testing.reference.state import (
    LevelKey,
    Lines,
    Moment,
    Quantities,
    Rejection,
    Row,
    State,
    added,
    find,
    shortages,
    split_lines,
    sums,
)
from distinv.wire.versions import Since

_PLENTY = 10**18
"""The supply for a late sale that a count has seen. Such a sale needs no stock."""


def draw_sourced_order(draw: Draw, state: State) -> Row:
    """Draw an order that may have a safety stock or a choice of locations."""
    if draw.one(True, False):
        return draw.order() | draw.one({}, {}, {}, {"keep": draw.one(1, 2)})
    names = [draw.location(), *draw.random.sample(sorted({*draw.locations}), 2)]
    lines = draw.one(draw.lines(), draw.lines(located=True))
    for sku in draw.sku(), draw.sku():
        stock = [state.level((sku, name))["available"] for name in names[1:]]
        if all(stock) and draw.one(True, False):  # Neither location has enough on its own.
            lines = [Line(sku, draw.one(max(stock) + 1, sum(stock)))]
    return {
        "lines": lines,
        "locations": names[draw.one(0, 0, 1) :],
        "split": draw.one(True, True, False),
        "keep": draw.one(0, 0, 0, 1),
    }


def allocate(
    state: State,
    lines: Lines,
    location: str,
    locations: Sequence[str] | None,
    split: bool,
    keep: int,
    moment: Moment = NOW,
) -> Quantities:
    """Return the units that an order takes from each level."""
    fixed, loose = split_lines(sums(lines, location if locations is None else ""))
    state.check_known(fixed)
    state.check_sellable(key for key in fixed if not is_counted(state, key, moment))
    for sku in loose:
        find(state.items, sku, "unknown_item")
    listed = [*dict.fromkeys(locations or ())]
    names = [name for name in listed if find(state.locations, name, "unknown_location")["sellable"]]

    candidates = {(sku, name) for sku in loose for name in names}
    is_checked = state.protocol >= Since.ONE_COUNT_RULE
    counted = {key for key in candidates if is_checked and is_counted(state, key, moment)}
    stocked = {key for key in candidates if counted and _was_stocked(state, key)}
    passed_over = {key for key in counted - stocked if key[0] in dict(counted & stocked)}

    def supply(key: LevelKey) -> int:
        return _PLENTY if is_counted(state, key, moment) else state.for_sale(key, keep)

    def plan(names: list[str]) -> tuple[Quantities, list[Row]]:
        """Take each line from these locations in turn. Return the units and the shortages."""
        taken, short = fixed, []
        for sku, quantity in loose.items():
            found = 0
            for key in [(sku, name) for name in names if (sku, name) not in passed_over]:
                share = max(0, min(quantity - found, supply(key) - fixed.get(key, 0)))
                taken, found = added(taken, {key: share}), found + share
            if found < quantity:
                label = ", ".join(names or listed)
                short += shortages({(sku, label): quantity}, {(sku, label): found}.__getitem__)
        return taken, short

    # Of the single locations, this is the first that lacks the fewest units.
    plans = [plan([name]) for name in names] or [plan([])]
    taken, short = min(plans, key=lambda each: sum(map(_lack, each[1])))
    if short and split:
        taken, short = plan(names)
    for key in [each for each in counted if taken.get(each) != fixed.get(each)]:
        rivals = [each for each in stocked - counted if each[0] == key[0]]
        if any(key not in stocked or state.level(each)["on_hand"] for each in rivals):
            raise Rejection("rejected")
    if short := shortages(fixed, supply) + short:
        raise Rejection("insufficient_stock", shortages=short)
    return taken


def _was_stocked(state: State, key: LevelKey) -> bool:
    return any(
        each.seq <= state.archived_to or each.on_hand or any(event.delta for event in each.events)
        for each in state.bookings.get(key, ())
    ) or bool(state.level(key)["on_hand"])


def _lack(shortage: Row) -> int:
    return int(shortage["requested"] - shortage["available"])
