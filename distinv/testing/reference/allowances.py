"""The units of each command that can still be reversed, in the reference model."""

from __future__ import annotations

from collections import Counter, defaultdict
from math import inf

from distinv.testing.reference.declarations import COMMANDS
from distinv.testing.reference.state import Effects, LevelKey, Parts, Quantities, Rejection, State
from distinv.wire.versions import Since


def is_sale(effects: Effects) -> bool:
    moving = {name for name, each in COMMANDS.items() if each.reason}
    kinds = moving & {each["kind"] for each in effects.operations}
    return bool(kinds) and kinds <= sale_kinds()


def sale_kinds() -> set[str]:
    return {name for name, each in COMMANDS.items() if each.is_sale}


def shipped(effects: Effects) -> Quantities:
    """Return the units that a command shipped from the levels that it did not also count."""
    units: Quantities = Counter()
    for entry in effects.entries:
        key = entry["sku"], entry["location"]
        if entry["kind"] in sale_kinds() and key not in effects.counted:
            units[key] -= entry["delta"]
    return units


def parts(state: State, seq: int) -> Parts:
    """Return the change of stock of each part. Before protocol 4, a level had only one part."""
    effects = state.history[seq]
    sold = shipped(effects)
    found: Parts = {}
    for key, delta in effects.booked.items():
        if state.protocol < Since.ONE_COUNT_RULE:
            found |= {(key, key in sold and delta < 0): delta} if delta else {}
            continue
        if key in sold:
            found[key, True] = -sold[key]
        if delta + sold[key] or any(key in units for _, units in effects.unmoved):
            found[key, False] = delta + sold[key]
    return found


def sizes(state: State, seq: int) -> Parts:
    unmoved: Counter[tuple[str, str]] = Counter()
    for sale, units in state.history[seq].unmoved:
        unmoved.update(units if sale in state.history else units.keys())
    return {part: abs(delta) or unmoved[part[0]] for part, delta in parts(state, seq).items()}


def left(state: State, seq: int, until: float = inf) -> Parts:
    """Return the units of a command that were not reversed after the command at `until`."""
    totals = [done for by_seq, done in state.undone.get(seq, ()) if by_seq <= until]
    done = totals[-1] if totals else {}
    rest = {
        part: 0 if done is None else size - done.get(part, 0)
        for part, size in sizes(state, seq).items()
    }
    # Protocol 3 booked the reversals of both parts of a level against the shipped one.
    return {at: max(0, units + min(0, rest.get((at[0], True), 0))) for at, units in rest.items()}


def completed_by(state: State, seq: int) -> int | None:
    """Return the first command that left nothing of `seq` to reverse."""
    return next((by_seq for by_seq, done in state.undone.get(seq, ()) if done is None), None)


def leave(state: State, seq: int, rest: Parts) -> None:
    """Record that only `rest` of a command can still be reversed."""
    if (by_seq := completed_by(state, seq)) == state.seq:
        raise Rejection("already_exists")
    done = {part: size - rest[part] for part, size in sizes(state, seq).items()}
    total = done if by_seq or any(rest.values()) else None
    state.undone[seq] = (*state.undone.get(seq, ()), (state.seq, total))
    state.effects.undone.append(seq)


def give_back(state: State, seq: int, before: Parts, after: Parts) -> None:
    """Restore the allowances that a command used, as far as it has now been reversed itself."""
    own = [at for at in after if not at[1]]
    is_part = any(after[at] for at in own)
    if any(before[at] != after[at] for at in own) and not _is_traceable(state, seq, is_part):
        raise Rejection("rejected")
    old, new = _given_back(state, seq, before), _given_back(state, seq, after)
    for other in new:
        now, whole = left(state, other), sizes(state, other)
        rest = {at: min(whole[at], now[at] + new[other][at] - old[other][at]) for at in now}
        if any(rest[at] < 0 for at in now):
            raise Rejection("quantity_exceeded", shortages=[])
        if rest != now:
            leave(state, other, rest)


def _is_traceable(state: State, seq: int, is_part: bool) -> bool:
    effects = state.history[seq]
    given = Counter(effects.undone) - Counter(at for at, units in effects.unmoved if units)
    for other in {*effects.undone} & {*state.history}:
        earlier, later, now = [
            [units for at, units in left(state, other, until).items() if not at[1]]
            for until in (seq - 1, seq, inf)
        ]
        is_exact = earlier == later or (later == now and not is_part)
        if _is_mixed_reversal(state.history[other]) and not is_exact:
            return False
    return {*given} <= {*state.history} and not (given and is_part and _is_mixed_reversal(effects))


def _is_mixed_reversal(effects: Effects) -> bool:
    kinds = {each["kind"] for each in effects.entries} - {"already_counted"}
    reversals = [seq for seq, units in effects.unmoved if units]
    return "reverse" in kinds and (len(kinds) > 1 or len(reversals) > 1)


def _given_back(state: State, seq: int, rest: Parts) -> dict[int, Parts]:
    done = {at[0]: size - rest[at] for at, size in sizes(state, seq).items() if not at[1]}
    is_whole = not any(rest[key, False] for key in done)
    pools: dict[tuple[int, int], Counter[LevelKey]] = defaultdict(lambda: Counter(done))
    by_sku = {key[0]: key for key in done}
    result: dict[int, Parts] = {at: {} for at in state.history[seq].undone if at in state.history}
    for other, shares in result.items():
        later, moved, own = left(state, other, seq), parts(state, other), parts(state, seq)
        depth = len({*state.history[other].undone} & {*state.history[seq].undone})
        for part, earlier in (before := left(state, other, seq - 1)).items():
            # A return may have put the goods at another location.
            key = part[0] if part[0] in done else by_sku.get(part[0][0], part[0])
            used, sign = abs(earlier - later[part]), 1 if earlier > later[part] else -1
            twin, net = (part[0], not part[1]), own.get((key, False), 0)
            has_twin = before.get(twin) != later.get(twin)
            is_opposed = sign * moved[part] * net > 0 if net else has_twin
            share = used if is_whole else 0 if is_opposed else min(used, pools[depth, sign][key])
            pools[depth, sign][key] -= share
            shares[part] = sign * share
    return result
