"""Shortfalls in the reference model.

Movements and counts act on one signed number for each level, its *net* stock. The stock on hand is
that number, but at least the units that are held or committed. The difference is the *shortfall*.

A request is rejected if it needs a larger shortfall, but a movement that has *happened* is not.
Ledger entries of the kind "shortfall" keep the sum of all entries equal to the stock on hand.
"""

from distinv.testing.reference.quantities import LevelKey, Quantities
from distinv.testing.reference.state import State


def _shortfall_at(state: State, key: LevelKey, net: int) -> int:
    """Return the shortfall that a level has with this net stock."""
    level = state.level(key)
    on_hand: int = max(net, level["reserved"] + level["committed"])
    return on_hand - net


def cover(state: State, leaving: Quantities) -> None:
    """Raise shortfalls before units leave, so that no ledger entry shows too little stock."""
    for key, units in leaving.items():
        shortfall = _shortfall_at(state, key, state.net(key) - units)
        if shortfall > state.shortfall(key):
            _set_shortfall(state, key, shortfall)


def cover_or_check(state: State, leaving: Quantities) -> None:
    """Cover units that have left already. Reject a request for units that are not free."""
    if state.has_happened:
        cover(state, leaving)
    else:
        state.check_free(leaving)


def pay_off(state: State) -> None:
    """Lower the shortfalls after an operation or expiry, in the order in which it reached them."""
    for key in list(state.effects.unsettled):
        shortfall = _shortfall_at(state, key, state.net(key))
        if shortfall < state.shortfall(key):
            _set_shortfall(state, key, shortfall)
    state.effects.unsettled.clear()


def missing_by_count(state: State, key: LevelKey, counted: int, variance: int) -> int:
    """Return the units on hand that a new quantity denies, and that no reservation may rely on.

    At a short level, the sales since a count are no reason to reject it.
    """
    remaining = state.net(key) + variance
    if state.shortfall(key):
        remaining = max(remaining, counted)
    return state.on_hand(key) - remaining


def _set_shortfall(state: State, key: LevelKey, shortfall: int) -> None:
    change = {key: shortfall - state.shortfall(key)}
    state.levels[key] = state.level(key) | {"shortfall": shortfall}
    state.move(
        change, kind="shortfall", reason="shortfall", reference=None, note=None, occurred_at=None
    )
