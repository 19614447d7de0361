"""Returns and corrections in the reference model."""

from __future__ import annotations

from itertools import takewhile

from distinv.testing.reference.counting import BEFORE_ALL, NOW, book, uncounted, withdraw_count
from distinv.testing.reference.declarations import Draw, command
from distinv.testing.reference.state import (
    Effects,
    LevelKey,
    Lines,
    Moment,
    Quantities,
    Rejection,
    Row,
    State,
    added,
    check_within,
    find,
    matching,
    negated,
    placed,
    sums,
)
from distinv.wire.versions import Since

_SALES = ("ship", "fulfill")
_OTHER_MOVEMENTS = ("receive", "adjust", "set_on_hand", "transfer", "apply_count", "reverse")


def _draw_reversal(draw: Draw, state: State) -> Row:
    moving = [seq for seq, effects in state.history.items() if any(effects.booked.values())]
    sales = [seq for seq in moving if _is_sale(state.history[seq])]
    others = [*moving, max(1, state.seq), state.seq + 1]
    seq = draw.one(*draw.one(sales[-3:], moving[-5:], others) or others)
    moved = added({}, state.history[seq].booked) if seq in state.history else {}
    arguments: Row = {"seq": seq} | draw.one({}, {"lines": draw.part(moved)})
    if seq in sales or draw.random.random() < 0.1:
        arguments |= draw.one({}, {}, {"location": draw.location()}, {"restock": False})
    return arguments | draw.one({}, {}, {"reason": "returned"}, {"reason": "correction"})


@command(_draw_reversal)
def reverse(
    state: State,
    seq: int,
    lines: Lines | None = None,
    location: str | None = None,
    restock: bool = True,
) -> None:
    original = find(state.history, seq, "not_found")
    moved, is_elsewhere = added({}, original.booked), location is not None or not restock
    left = _left(state, seq, moved)
    if moved and not any(left.values()):
        raise Rejection("already_exists")
    if not moved or (is_elsewhere and not _is_sale(original)):
        raise Rejection("invalid_request")
    wanted = added({}, left) if lines is None else _wanted(original, sums(lines, ""), moved, left)
    deltas: Quantities = {}
    for key, quantity in wanted.items():
        target = key[0], location or key[1]
        deltas[target] = deltas.get(target, 0) + restock * quantity * (1 if moved[key] < 0 else -1)
    state.check_known(deltas)
    for key in deltas:
        _check_unit(state, original, key[0])
        withdraw_count(state, key, seq)
    moments = None
    is_in_parts = lines is not None or any(left[key] < abs(moved[key]) for key in moved)
    if not _describe(state, original, is_elsewhere=is_elsewhere, is_in_parts=is_in_parts):
        moments = dict.fromkeys(deltas, NOW) if state.about["late"] == "apply" else _when(original)
    state.check_free(uncounted(state, negated(deltas), moments))
    state.effects.undone.append((seq, wanted))
    book(state, deltas, moments)


def _when(mistake: Effects) -> dict[LevelKey, Moment]:
    """Return the moments of a correction, which are those of the mistake.

    Where the mistake did not change `on_hand`, neither does the correction.
    """
    unmoved = matching(mistake.entries, kind="already_counted")
    return mistake.moments | {(each["sku"], each["location"]): BEFORE_ALL for each in unmoved}


def _is_sale(effects: Effects) -> bool:
    kinds = {each["kind"] for each in effects.operations}
    return not kinds.isdisjoint(_SALES) and kinds.isdisjoint(_OTHER_MOVEMENTS)


def _left(state: State, seq: int, moved: Quantities) -> Quantities:
    """Return the units of the command at `seq` that no later command has reversed."""
    left = {key: abs(delta) for key, delta in moved.items()}
    later = [state.history[each] for each in takewhile(seq.__lt__, reversed(state.history))]
    for effects in [*later, state.effects]:
        for undone_seq, undone in effects.undone:
            if undone_seq == seq:
                left = {key: quantity - undone.get(key, 0) for key, quantity in left.items()}
    return left


def _wanted(
    original: Effects, lines: Quantities, moved: Quantities, left: Quantities
) -> Quantities:
    """Match lines with the units that left, and also with those that arrived, as in a transfer."""
    is_transfer = any(each["kind"] == "transfer" for each in original.operations)
    if is_transfer and any(location for _, location in lines):
        raise Rejection("invalid_location")
    wanted: Quantities = {}
    unmatched, default = lines, next(iter(moved))[1]
    for sign in (-1, 1):
        side = {key: quantity for key, quantity in left.items() if sign * moved[key] > 0}
        own = {key: each for key, each in lines.items() if key in side or _is_loose(key, side)}
        unmatched = {key: each for key, each in unmatched.items() if key not in own}
        wanted |= placed(own, side, default)
    wanted |= placed(unmatched, {}, default)
    check_within(wanted, left)
    return wanted


def _is_loose(key: LevelKey, among: Quantities) -> bool:
    """Return whether a line has no location, and its SKU occurs in `among`."""
    return not key[1] and any(sku == key[0] for sku, _ in among)


def _check_unit(state: State, original: Effects, sku: str) -> None:
    since = state.former_units.get(sku, ())[original.former_units[sku] :]
    if any(unit != state.unit(sku) for unit in since):
        raise Rejection("stale_version", current=state.items[sku]["version"])


def _describe(state: State, original: Effects, *, is_elsewhere: bool, is_in_parts: bool) -> bool:
    """Fill in the default reason and reference, and return whether goods really come back."""
    about, is_sale = state.about, _is_sale(original)
    default = "returned" if is_sale and (is_in_parts or is_elsewhere) else "correction"
    about["reason"] = about["reason"] or default
    references = {each["reference"] for each in original.operations if each["kind"] in _SALES}
    if is_sale and len(references) == 1 and state.protocol >= Since.ORDERS:
        about["reference"] = about["reference"] or references.pop()
    if is_sale:
        return is_elsewhere or bool(about["reason"] != "correction")
    return bool(about["reason"] == "returned")
