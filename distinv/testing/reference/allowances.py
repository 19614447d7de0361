"""The *allowance* of a command: its units that can still be reversed.

The allowance is kept for each `Part`, so that nobody can take back more than was sold. Each
reversal appends a new total, and so the allowance at any earlier seq can be looked up.
"""

from collections import Counter
from math import inf

from distinv.testing.reference.declarations import is_movement_kind, is_sale_kind
from distinv.testing.reference.quantities import LevelKey, Part, Parts
from distinv.testing.reference.rejections import Rejection
from distinv.testing.reference.state import Effects, ReversedTotal, State


def is_pure_sale(effects: Effects) -> bool:
    """Return whether a command shipped goods, and had no other kind of movement."""
    kinds = [operation["kind"] for operation in effects.operations]
    movements = [kind for kind in kinds if is_movement_kind(kind)]
    if not movements:
        return False
    return all(is_sale_kind(kind) for kind in movements)


def shipped(effects: Effects) -> Counter[LevelKey]:
    """Return the units that a command shipped from the levels that it did not also count."""
    units: Counter[LevelKey] = Counter()
    for entry in effects.entries:
        key = entry["sku"], entry["location"]
        if is_sale_kind(entry["kind"]) and key not in effects.counted:
            units[key] -= entry["delta"]
    return units


def part_deltas(state: State, seq: int) -> Parts:
    """Return the change of stock that each part of a command booked.

    A level's shipped part comes before its other part.
    """
    effects = state.history[seq]
    sold = shipped(effects)
    deltas: Parts = {}
    for key, net_delta in effects.booked.items():
        if key in sold:
            deltas[Part(key, is_shipped=True)] = -sold[key]
        other_delta = net_delta + sold[key]
        has_nominal_units = any(key in nominal.units for nominal in effects.nominal)
        if other_delta or has_nominal_units:
            deltas[Part(key, is_shipped=False)] = other_delta
    return deltas


def sizes(state: State, seq: int) -> Parts:
    """Return the whole allowance of a command, as it was before any reversal."""
    nominal_units = _nominal_units(state, seq)
    found: Parts = {}
    for part, delta in part_deltas(state, seq).items():
        if delta:
            found[part] = abs(delta)
        else:
            found[part] = nominal_units[part.level]
    return found


def _nominal_units(state: State, seq: int) -> Counter[LevelKey]:
    """Return the size of a command at the levels where it may have changed no stock."""
    total: Counter[LevelKey] = Counter()
    for nominal in state.history[seq].nominal:
        for key, units in nominal.units.items():
            if nominal.reversed_seq in state.history:
                total[key] += units
            else:  # A count has size 1, and so has a return whose sale is archived.
                total[key] += 1
    return total


def left(state: State, seq: int, until: float = inf) -> Parts:
    """Return the allowance of a command, now or just after the command at `until`."""
    whole = sizes(state, seq)
    totals = [total for total in state.reversed_totals.get(seq, ()) if total.by_seq <= until]
    if not totals:
        return whole
    reversed_units = totals[-1].units
    if reversed_units is None:
        return dict.fromkeys(whole, 0)
    balances = {part: size - reversed_units.get(part, 0) for part, size in whole.items()}
    allowance: Parts = {}
    for part, balance in balances.items():
        # Protocol 3 booked the reversals of both parts of a level against the shipped one. Any
        # excess there belongs to the other part.
        excess = max(0, -balances.get(Part(part.level, is_shipped=True), 0))
        allowance[part] = max(0, balance - excess)
    return allowance


def is_used_up(state: State, seq: int) -> bool:
    return not any(left(state, seq).values())


def completed_by(state: State, seq: int) -> int | None:
    """Return the first command that left nothing of `seq` to reverse.

    That command keeps this role even if it is reversed later, which restores the allowance.
    """
    for total in state.reversed_totals.get(seq, ()):
        if total.units is None:
            return total.by_seq
    return None


def leave(state: State, seq: int, rest: Parts) -> None:
    """Record that only `rest` of a command can still be reversed."""
    completing_seq = completed_by(state, seq)
    if completing_seq == state.seq:
        raise Rejection("already_exists")  # An earlier operation of this command used it up.
    if completing_seq is None and not any(rest.values()):
        total = ReversedTotal(state.seq, None, state.about["reference"])
    else:
        units = {part: size - rest[part] for part, size in sizes(state, seq).items()}
        total = ReversedTotal(state.seq, units, state.about["reference"])
    state.reversed_totals[seq] = (*state.reversed_totals.get(seq, ()), total)
    state.effects.undone.append(seq)
