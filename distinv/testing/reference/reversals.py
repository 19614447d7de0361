"""The command `reverse` in the reference model.

`reversal_plan` interprets its arguments. A *return* is then booked like any movement, and a
*correction* by `corrections`. `allowances` limits how much of a command can be reversed, and
`undoing` restores an allowance if a reversal is itself reversed.
"""

from collections import Counter

from distinv.testing.reference import allowances
from distinv.testing.reference.corrections import book_correction, events_of, reverses_counts
from distinv.testing.reference.counting import book, uncounted
from distinv.testing.reference.declarations import (
    Draw,
    Operation,
    command,
    is_movement_kind,
)
from distinv.testing.reference.incoming import add_to
from distinv.testing.reference.overwrites import check_not_overwritten
from distinv.testing.reference.quantities import Lines, Part, Quantities, by_sku, negated, nonzero
from distinv.testing.reference.rejections import Rejection, find
from distinv.testing.reference.reversal_plan import Reversal, plan_reversal
from distinv.testing.reference.rows import Row
from distinv.testing.reference.shelf import is_seen_by_any_count
from distinv.testing.reference.shortfalls import cover_or_check
from distinv.testing.reference.state import Effects, NominalUnits, Origin, State
from distinv.testing.reference.undoing import give_back
from distinv.wire.versions import Since

_CLEAR_REASONS = ("returned", "correction", "cancelled", "canceled")


def _draw_reversal(draw: Draw, state: State) -> Row:
    """Draw the arguments of `reverse`. Recent sales, counts and reversals have the most rules."""
    moving = [seq for seq, effects in state.history.items() if effects.entries]
    recent = {seq: state.history[seq] for seq in moving[-30:]}
    sales = [seq for seq, effects in recent.items() if allowances.shipped(effects)]
    counts = [seq for seq, effects in recent.items() if effects.counted]
    reversals = [seq for seq, effects in recent.items() if effects.undone]
    any_seqs = [*moving, max(1, state.seq), state.seq + 1]
    group = draw.one(sales[-3:], sales[-3:], counts[-3:], reversals[-2:], moving[-5:], any_seqs)
    seq = draw.random.choice(group or any_seqs)
    moved = nonzero(state.history[seq].booked) if seq in state.history else {}
    arguments: Row = {"seq": seq}
    arguments |= draw.one({}, {"lines": draw.part(moved)})
    if seq in sales or draw.random.random() < 0.1:  # Only a sale accepts these arguments.
        arguments |= draw.one({}, {}, {"location": draw.location()}, {"restock": False})
    arguments |= draw.one({}, {}, {"reason": "returned"}, {"reason": "correction"})
    return arguments


def draw_exchange(draw: Draw, state: State) -> list[Operation]:
    """Draw a return together with the sale of a replacement."""
    returned = _draw_reversal(draw, state) | {"reason": "returned"}
    return [("reverse", returned), ("purchase", {"lines": draw.lines((1, 1, 2))})]


@command(_draw_reversal, reason="correction", may_have_happened=True)
def reverse(
    state: State,
    seq: int,
    lines: Lines | None = None,
    location: str | None = None,
    restock: bool = True,
) -> None:
    """Undo the movements of an earlier command, or the part of them that `lines` name."""
    original = find(state.history, seq, "not_found")
    given_reason = state.effects.given_reasons[-1] or ""
    if allowances.is_pure_sale(original) and state.about["reason"] == "returned":
        _withdraw_plain_reversal(state, seq, lines)
    reversal = plan_reversal(state, seq, lines, location, restock)
    moves_goods = reversal.is_movement and not reverses_counts(reversal)  # No count is returned.
    if state.protocol >= Since.REASON_AFTER_COUNT:
        if reversal.of_sale:
            is_return = location is not None or not restock or (lines and not given_reason)
            is_clear = is_return or given_reason.lower() in _CLEAR_REASONS
        else:
            is_clear = moves_goods or state.about["reason"] == "correction"
        if not is_clear:
            _check_not_counted(state, reversal, moves_goods)
    if not reversal.of_sale:
        _take_back_from_records(state, reversal, has_lines=bool(lines))
    book_reversal(state, reversal, goes_elsewhere=location is not None or not restock)


def book_reversal(state: State, reversal: Reversal, *, goes_elsewhere: bool) -> None:
    seq = reversal.seq
    if reversal.is_movement and not reverses_counts(reversal):
        cover_or_check(state, uncounted(state, negated(reversal.deltas)))
        book(state, reversal.deltas)
        _unpack_kits(state, reversal)
    else:
        book_correction(state, reversal)
    is_unusual = goes_elsewhere or state.about["reason"] not in ("returned", "correction")
    _note_origin(state, Origin(seq, is_of_any_location=reversal.of_sale and is_unusual))
    _use_allowance(state, reversal)
    give_back(state, seq, reversal.left_before, reversal.left_after)


def unpackable(state: State, seq: int) -> Counter[str]:
    """Return the units that a command shipped, and that can come back even if they are kits now."""
    if seq not in state.history or state.protocol < Since.UNPACKED_RETURNS:
        return Counter()
    return by_sku(allowances.shipped(state.history[seq]))


def _unpack_kits(state: State, reversal: Reversal) -> None:
    """Turn the returned units of items that have become kits into their parts."""
    deltas: Quantities = {}
    for sku, location in reversal.deltas:
        units = state.on_hand((sku, location))
        if units and state.components(sku):
            deltas[sku, location] = -units
            for part, each in sorted(state.components(sku).items()):
                deltas[part, location] = deltas.get((part, location), 0) + each * units
    if deltas:
        own_about = state.about
        state.effects.operations[-1] = own_about | {"kind": "adjust", "reason": "unpacked"}
        book(state, deltas)
        state.effects.implied.append(state.about)
        state.effects.operations[-1] = own_about


def _check_not_counted(state: State, reversal: Reversal, moves_goods: bool) -> None:
    """Reject if a count has seen one of the movements, or an overwrite absorbs its correction."""
    for key in reversal.deltas:
        events = events_of(state, reversal.seq, key)
        movements = [event for event in events if event.delta and not event.overwrites]
        if any(is_seen_by_any_count(state, key, event) for event in movements):
            raise Rejection("rejected")
        if movements and not moves_goods:
            check_not_overwritten(state, key, reversal.seq)


def _take_back_from_records(state: State, reversal: Reversal, *, has_lines: bool) -> None:
    """Undo the changes of records that belong to the reversed units, the last one first."""
    is_return = state.about["reason"] == "returned"
    changes = []
    for changed, units in reversal.original.record_changes.items():
        if is_return and not changed.is_shipment:  # Goods that go to a supplier stay received.
            changes.append((changed, {sku: delta for sku, delta in units.items() if delta < 0}))
        else:
            changes.append((changed, dict(units)))
    undoing = []
    for changed, deltas in changes:
        opposite = {}
        for sku, delta in deltas.items():
            times = sum(sku in others for _, others in changes)
            taken = _taken_of(state, reversal, sku, abs(delta), times, has_lines=has_lines)
            if taken:
                opposite[sku] = -taken if delta > 0 else taken
        if opposite:
            undoing.append((changed, opposite))
    for changed, opposite in reversed(undoing):
        record = state.records.get(changed.reference)
        if record is None or record.created_seq != changed.created_seq:
            raise Rejection("rejected")
        add_to(state, record, changed.figure, opposite, booked=reversal.deltas)


def _taken_of(
    state: State, reversal: Reversal, sku: str, units: int, times: int, *, has_lines: bool
) -> int:
    """Return how many `units` of one of an item's changes of records a reversal takes back.

    A part is clear only if the item moved once, and the reversal takes as much at both ends.
    """
    sizes = allowances.sizes(state, reversal.seq)
    parts = [part for part in sizes if part.level[0] == sku and not part.is_shipped]
    if not parts:  # Movements that cancel out go only with the whole command.
        return 0 if has_lines else units
    taken = {reversal.wanted.get(part, 0) for part in parts}
    has_moved_once = times == 1 and all(sizes[part] == units for part in parts)
    if taken == {0} or (has_moved_once and len(taken) == 1):
        return taken.pop()
    if any(reversal.wanted.get(part) != sizes[part] for part in parts):
        raise Rejection("rejected")
    return units


def _note_origin(state: State, origin: Origin) -> None:
    """Record the origin of the entries that the current reversal has made."""
    for index, entry in enumerate(state.effects.entries):
        if entry["kind"] == "reverse":
            state.effects.origins.setdefault(index, origin)


def _use_allowance(state: State, reversal: Reversal) -> None:
    """Take the units from the original's allowance, and give the reversal a size of its own."""
    nominal_units = dict.fromkeys(reversal.deltas, 1)
    if not any(reversal.deltas.values()):
        # A return without restocking is as large as the units that it refunds.
        for key in reversal.deltas:
            nominal_units[key] = reversal.wanted.get(Part(key, is_shipped=True), 1)
    state.effects.nominal.append(NominalUnits(reversal.seq, nominal_units))
    allowances.leave(state, reversal.seq, reversal.left_after)


def _withdraw_plain_reversal(state: State, sale_seq: int, lines: Lines | None) -> None:
    """Before a return, undo a plain `reverse(seq)` of the sale that restocked nothing.

    A clerk who forgets `reason="returned"` books a correction, which a later count absorbs. The
    remedy is to repeat the call with that reason, although the sale's allowance is used up.
    """
    plain_seq = allowances.completed_by(state, sale_seq)
    if plain_seq is None or plain_seq == state.seq:
        return
    if not allowances.is_used_up(state, sale_seq) or allowances.completed_by(state, plain_seq):
        return  # The earlier reversal has been undone already, at least in part.
    plain = _absorbed_plain_reversal(state.history[plain_seq], sale_seq)
    if plain is None:
        return
    # The undo is an extra operation with the plain reversal's reason and reference.
    own_about = state.about
    undated = plain | {"note": None, "occurred_at": None, "late": None}
    state.effects.operations[-1] = undated | {"happened": state.has_happened}
    reverse(state, plain_seq, lines)
    state.effects.implied.append(state.about)
    state.effects.operations[-1] = own_about


def _absorbed_plain_reversal(effects: Effects, sale_seq: int) -> Row | None:
    """Return a command's only movement, if it corrected a sale by default and a count hid that."""
    movements = [
        (operation, given_reason)
        for operation, given_reason in zip(effects.operations, effects.given_reasons, strict=True)
        if is_movement_kind(operation["kind"])
    ]
    if len(movements) != 1 or effects.undone != [sale_seq]:
        return None
    operation, given_reason = movements[0]
    if given_reason or operation["reason"] != "correction":
        return None
    kinds = [entry["kind"] for entry in effects.entries if entry["kind"] != "shortfall"]
    if kinds[-1] != "already_counted":
        return None
    return operation
