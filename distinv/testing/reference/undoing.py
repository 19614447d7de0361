"""The reversal of a reversal, which gives back the allowances that the first one used.

If a mistaken return is undone, the customer can return those units again. If that undo is reversed
in turn, they are used up again, and so on. In this module, `seq` is the command that is being
reversed, and its *targets* are the earlier commands whose allowances it changed.
"""

from collections import Counter, defaultdict

from distinv.testing.reference import allowances
from distinv.testing.reference.quantities import LevelKey, Part, Parts, Quantities
from distinv.testing.reference.rejections import Rejection
from distinv.testing.reference.state import DERIVED_KINDS, Effects, State


def give_back(state: State, seq: int, before: Parts, after: Parts) -> None:
    """Restore the allowances that a command used, as far as it has now been reversed itself.

    `before` and `after` are the command's own allowance before and after the current reversal.
    """
    if _unshipped(before) != _unshipped(after):
        _check_traceable(state, seq, is_whole=not any(_unshipped(after).values()))
    restored_before = _restored_units(state, seq, before)
    restored_after = _restored_units(state, seq, after)
    for target in _targets(state, seq):
        sizes = allowances.sizes(state, target)
        left = allowances.left(state, target)
        new_left: Parts = {}
        for part, units in left.items():
            gain = restored_after[target][part] - restored_before[target][part]
            if units + gain < 0:  # A return cannot be redone if another has taken its units.
                raise Rejection("quantity_exceeded", shortages=[])
            new_left[part] = min(sizes[part], units + gain)
        if new_left != left:
            allowances.leave(state, target, new_left)


def _unshipped(parts: Parts) -> Quantities:
    """Return the units of the parts that were not shipped. A command's reversals are in these."""
    return {part.level: units for part, units in parts.items() if not part.is_shipped}


def _targets(state: State, seq: int) -> list[int]:
    """Return the commands whose allowances a command changed, except for archived ones."""
    changed = dict.fromkeys(state.history[seq].undone)
    return [target for target in changed if target in state.history]


# --- rejections -------------------------------------------------------------------------------


def _check_traceable(state: State, seq: int, *, is_whole: bool) -> None:
    """Reject the reversal of a command if its effect on other allowances cannot be traced.

    Which units of a mixed reversal count as undone depends on the order of its undos. These can
    therefore only be reversed as a whole, and newest first.
    """
    effects = state.history[seq]
    # An undo also changes allowances that it does not name, through `give_back`.
    indirect_targets = Counter(effects.undone) - Counter(_reversed_seqs(effects))
    if any(target not in state.history for target in indirect_targets):
        raise Rejection("rejected")  # The target is archived, and may have been used up since.
    if indirect_targets and not is_whole and _is_mixed_reversal(effects):
        raise Rejection("rejected")
    for target in _targets(state, seq):
        if not _is_mixed_reversal(state.history[target]):
            continue
        left_before = _unshipped(allowances.left(state, target, until=seq - 1))
        left_after = _unshipped(allowances.left(state, target, until=seq))
        if left_before == left_after:
            continue  # The command took back only goods that the target shipped.
        is_newest_undo = left_after == _unshipped(allowances.left(state, target))
        if not (is_whole and is_newest_undo):
            raise Rejection("rejected")


def _reversed_seqs(effects: Effects) -> list[int]:
    """Return the seq that each `reverse` of a command named, if it had an effect on any level."""
    return [
        nominal.reversed_seq
        for nominal in effects.nominal
        if nominal.reversed_seq is not None and nominal.units
    ]


def _is_mixed_reversal(effects: Effects) -> bool:
    """Return whether a command has a reversal and another movement, as an exchange does."""
    kinds = {entry["kind"] for entry in effects.entries} - set(DERIVED_KINDS)
    if "reverse" not in kinds:
        return False
    return len(kinds) > 1 or len(_reversed_seqs(effects)) > 1


# --- the units that go back -------------------------------------------------------------------


def _used_units(state: State, seq: int, target: int) -> Parts:
    """Return the units that a command took from a target's allowance, negative if it gave some."""
    before = allowances.left(state, target, until=seq - 1)
    after = allowances.left(state, target, until=seq)
    return {part: before[part] - after[part] for part in before}


def _restored_units(state: State, seq: int, left: Parts) -> dict[int, Parts]:
    """Return the total that each target has got back once only `left` of a command remains."""
    targets = _targets(state, seq)
    if not any(_unshipped(left).values()):
        return {target: _used_units(state, seq, target) for target in targets}
    sizes = _unshipped(allowances.sizes(state, seq))
    undone = {level: sizes[level] - units for level, units in _unshipped(left).items()}
    # The undone units are shared out among the targets, in order. In a series of reversals of
    # reversals, they count once at each depth, and once in each direction.
    pools: dict[tuple[int, int], Counter[LevelKey]] = defaultdict(lambda: Counter(undone))
    restored: dict[int, Parts] = {}
    for target in targets:
        depth = len(set(state.history[target].undone) & set(state.history[seq].undone))
        restored[target] = {}
        for part, used in _used_units(state, seq, target).items():
            level = _level_of_return(part.level, undone)
            if _needs_whole_undo(state, seq, target, part, level):
                restored[target][part] = 0
                continue
            direction = 1 if used > 0 else -1
            pool = pools[depth, direction]
            share = min(abs(used), pool[level])
            pool[level] -= share
            restored[target][part] = direction * share
    return restored


def _level_of_return(source: LevelKey, levels: Quantities) -> LevelKey:
    """Return the one of a reversal's `levels` that took back the units from `source`.

    A return may have put the goods at another location than they came from.
    """
    if source in levels:
        return source
    source_sku, _ = source
    for sku, location in reversed(levels):
        if sku == source_sku:
            return sku, location
    return source


def _needs_whole_undo(state: State, seq: int, target: int, part: Part, level: LevelKey) -> bool:
    """Return whether a target's part gets its units back only when all of `seq` is reversed.

    A partial undo takes a share of the command's net change at `level`. That share cannot stand
    for units that the command moved in the opposite direction.
    """
    used = _used_units(state, seq, target)
    net_change = allowances.part_deltas(state, seq).get(Part(level, is_shipped=False), 0)
    if net_change == 0:
        return used.get(part.twin, 0) != 0  # The reversals of the two parts cancelled out.
    # Using up an allowance moves goods against the direction in which the target moved them.
    direction_moved = -used[part] * allowances.part_deltas(state, target)[part]
    return direction_moved * net_change < 0
