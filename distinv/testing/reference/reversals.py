"""Returns and corrections in the reference model."""

from __future__ import annotations

from attrs import evolve

from distinv.testing.reference import allowances
from distinv.testing.reference.allowances import is_sale, sale_kinds, shipped
from distinv.testing.reference.counting import (
    BEFORE_ALL,
    book,
    move,
    movement_instant,
    movement_moment,
    uncounted,
    withdraw_count,
)
from distinv.testing.reference.declarations import COMMANDS, Draw, command
from distinv.testing.reference.shelf import outcome, readable, settle
from distinv.testing.reference.state import (
    Effects,
    Event,
    LevelKey,
    Lines,
    Moment,
    Parts,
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


def _draw_reversal(draw: Draw, state: State) -> Row:
    moving = [seq for seq, effects in state.history.items() if effects.entries]
    recent = {seq: state.history[seq] for seq in moving[-30:]}
    sales = [seq for seq, effects in recent.items() if shipped(effects)]
    counts = [seq for seq, effects in recent.items() if effects.counted]
    reversals = [seq for seq, effects in recent.items() if effects.undone]
    others = [*moving, max(1, state.seq), state.seq + 1]
    groups = sales[-3:], sales[-3:], counts[-3:], reversals[-2:], moving[-5:], others
    seq = draw.one(*draw.one(*groups) or others)
    moved = added({}, state.history[seq].booked) if seq in state.history else {}
    arguments: Row = {"seq": seq} | draw.one({}, {"lines": draw.part(moved)})
    if seq in sales or draw.random.random() < 0.1:
        arguments |= draw.one({}, {}, {"location": draw.location()}, {"restock": False})
    return arguments | draw.one({}, {}, {"reason": "returned"}, {"reason": "correction"})


def draw_exchange(draw: Draw, state: State) -> list[tuple[str, Row]]:
    """Draw a return together with the sale of a replacement."""
    returned = _draw_reversal(draw, state) | {"reason": "returned"}
    return [("reverse", returned), ("purchase", {"lines": draw.lines((1, 1, 2))})]


@command(_draw_reversal, reason="correction")
def reverse(
    state: State,
    seq: int,
    lines: Lines | None = None,
    location: str | None = None,
    restock: bool = True,
) -> None:
    original = find(state.history, seq, "not_found")
    is_new, is_elsewhere = (
        state.protocol >= Since.ONE_COUNT_RULE,
        location is not None or not restock,
    )
    asked, moved = sums(lines or (), ""), allowances.parts(state, seq)
    of_sale = is_sale(original) or (is_new and _takes_back(state, original, asked, is_elsewhere))
    if is_new and is_sale(original) and state.about["reason"] == "returned":
        _replace_correction(state, seq, lines)
    left = allowances.left(state, seq)
    if moved and not any(left.values()) and allowances.completed_by(state, seq):
        raise Rejection("already_exists")
    if not moved or (is_elsewhere and not of_sale):
        raise Rejection("invalid_request")
    wanted = _wanted(original, asked, moved, left, of_sale)
    deltas = _deltas(state, seq, wanted, location, restock)
    is_in_parts = bool(asked) or left != allowances.sizes(state, seq)
    is_return = _describe(state, original, of_sale, is_elsewhere, is_in_parts)
    is_movement = is_return or state.about["late"] == "apply"
    rest = {part: units - wanted.get(part, 0) for part, units in left.items()}
    has_counts = is_new and not of_sale and _has_counts(original)
    is_last = not any(rest.values()) and not allowances.completed_by(state, seq)
    events = {
        key: _undoing(state, seq, key, deltas[key], is_last, has_counts)
        for key in (deltas if has_counts or not is_movement else ())
    }
    if is_new and events:
        _check_parts(state, seq, wanted, deltas)
        _correct(state, deltas, events, has_counts)
    else:
        moments = _when(original) if events else None
        is_unclear = state.effects.given_reasons[-1] not in (None, "returned")
        if not is_new and of_sale and is_unclear and state.about["late"] != "apply":
            moments = moments or dict.fromkeys(deltas, movement_moment(state))
            events = {key: [_unmarked(state, seq, key, deltas[key])] for key in deltas}
        for key, each in events.items():
            state.remember(key, *each)
        for key in () if is_new else deltas:
            withdraw_count(state, key, seq)
        state.check_free(uncounted(state, negated(deltas), moments))
        book(state, deltas, moments)
    unmoved = {key: 1 if any(deltas.values()) else wanted.get((key, True), 1) for key in deltas}
    state.effects.unmoved.append((seq, unmoved))
    allowances.leave(state, seq, rest)
    if is_new:
        allowances.give_back(state, seq, left, rest)


def _check_parts(state: State, seq: int, wanted: Parts, deltas: Quantities) -> None:
    """Reject a part of a mixed level that the ledger could not tell from the whole."""
    sizes = allowances.sizes(state, seq)
    for key, delta in deltas.items():
        both = {(key, True), (key, False)}
        if both <= sizes.keys() and any(wanted.get(at) != sizes[at] for at in both):
            booking = next(each for each in state.bookings[key] if each.seq == seq)
            events = [readable(state, each) for each in booking.events]
            times = {at.time_us for each in events if each.delta for at in each.instants}
            is_mixed = len(times) > 1 or any(each.overwrites for each in events)
            if is_mixed and delta == -sum(each.delta for each in events):
                raise Rejection("rejected")


def _has_counts(effects: Effects) -> bool:
    return bool(effects.counted or matching(effects.operations, kind="apply_count"))


def _deltas(
    state: State, seq: int, wanted: Parts, location: str | None, restock: bool
) -> Quantities:
    moved = allowances.parts(state, seq)
    deltas: Quantities = {}
    for part, units in wanted.items():
        (sku, source), sign = part[0], (moved[part] < 0) - (moved[part] > 0)
        if sign or (source in state.locations and state.has_kept_unit(sku, seq)):
            key = sku, location or source
            deltas[key] = deltas.get(key, 0) + restock * units * sign
    state.check_known(deltas)
    for sku, _ in deltas:
        since = state.former_units.get(sku, ())[state.history[seq].former_units[sku] :]
        if any(unit != state.unit(sku) for _, unit in since):
            raise Rejection("stale_version", current=state.items[sku]["version"])
    return deltas


def _undoing(
    state: State, seq: int, key: LevelKey, delta: int, is_last: bool, has_counts: bool
) -> list[Event]:
    """Return the events that correct a command by `delta` at one level."""
    events = next(each.events for each in state.bookings[key] if each.seq == seq)
    events = tuple(readable(state, each) for each in reversed(events))
    link = seq, state.instant(), has_counts
    whole = [
        Event(-each.delta, each.instants, -each.overwrites, each.count, (link, *each.corrects))
        for each in events
    ]
    counts = [each.count for each in events if each.count]
    outranked = [a for a in counts for b in counts if a[:2] == b[:2] and a.step < b.step]
    instants = tuple({at for each in events if each.count not in outranked for at in each.instants})
    part = Event(delta, instants, corrects=(link, *[at for each in events for at in each.corrects]))
    if not (rest := delta + sum(each.delta for each in events)):
        return whole
    is_withdrawn = is_last and any(each.count for each in events)
    return [*whole, evolve(part, delta=rest)] if is_withdrawn else [part]


def _unmarked(state: State, seq: int, key: LevelKey, delta: int) -> Event:
    """Return the event for an old reversal of a sale, whose record may not say if goods moved."""
    own, may_correct = movement_instant(state), delta and state.about["reason"] == "correction"
    sales = [each for each in state.bookings.get(key, ()) if may_correct and each.seq == seq]
    sold = [at for each in sales for event in each.events for at in event.instants]
    return Event(delta, (own, *sold), corrects=((seq, state.instant(), False),))


def _correct(
    state: State, deltas: Quantities, events: dict[LevelKey, list[Event]], has_counts: bool
) -> None:
    outcomes = {key: outcome(state, key, each) for key, each in events.items()}
    if any(each.is_overwritten and each.delta for each in outcomes.values()):
        raise Rejection("rejected")
    actual = {key: each.delta for key, each in outcomes.items()}
    state.check_free(negated(actual))
    for key, each in events.items():
        state.remember(key, *each)
        if has_counts or any(event.count for event in each):
            state.effects.counted |= deltas.keys()
    move(state, deltas, actual)
    settle(state, outcomes)


def _replace_correction(state: State, seq: int, lines: Lines | None) -> None:
    """Before a return, undo a plain reversal of the sale that a count has absorbed."""
    by_seq = allowances.completed_by(state, seq)
    if not by_seq or by_seq == state.seq or any(allowances.left(state, seq).values()):
        return
    plain = state.history[by_seq]
    steps = zip(plain.operations, plain.given_reasons, strict=True)
    (about, reason), *others = [each for each in steps if COMMANDS[each[0]["kind"]].reason]
    if others or reason or about["reason"] != "correction" or plain.undone != [seq]:
        return
    if plain.entries[-1]["kind"] == "already_counted" and not allowances.completed_by(
        state, by_seq
    ):
        own = state.about
        state.effects.operations[-1] = about | dict.fromkeys(("note", "occurred_at", "late"))
        reverse(state, by_seq, lines)
        state.effects.implied.append(state.about)
        state.effects.operations[-1] = own


def _takes_back(state: State, original: Effects, asked: Quantities, is_elsewhere: bool) -> bool:
    """Return whether a reversal concerns only the shipped goods of a mixed command."""
    sold, is_returned = shipped(original), state.about["reason"] == "returned"
    is_exchange = bool(original.undone) or "returned" in original.given_reasons
    if is_elsewhere or not asked:
        return bool(sold) and (is_elsewhere or (is_exchange and is_returned))
    gains = [sum(each for at, each in original.booked.items() if at[0] == sku) for sku, _ in asked]
    were_sold = all(key in sold or _is_loose(key, sold) for key in asked)
    return were_sold and (is_exchange or is_returned or max(gains) <= 0)


def _when(mistake: Effects) -> dict[LevelKey, Moment]:
    """Return the moments of a correction, which are those of the mistake.

    Where the mistake did not change `on_hand`, neither does the correction.
    """
    unmoved = matching(mistake.entries, kind="already_counted")
    return mistake.moments | {(each["sku"], each["location"]): BEFORE_ALL for each in unmoved}


def _wanted(
    original: Effects, lines: Quantities, moved: Parts, left: Parts, of_sale: bool
) -> Parts:
    parts = [part for part in left if part[1] or not of_sale]
    if not lines:
        if not any(left[part] for part in parts):
            raise Rejection("quantity_exceeded", shortages=[])
        return {part: left[part] for part in parts if left[part]}
    is_transfer = not of_sale and matching(original.operations, kind="transfer")
    if is_transfer and any(location for _, location in lines):
        raise Rejection("invalid_location")
    meant = dict(parts)  # Of a level's two parts, a line means the one that was not shipped.
    by_level = [{part[0]: each[part] for part in meant.items()} for each in (moved, left)]
    return {(key, meant[key]): units for key, units in _matched(lines, *by_level).items()}


def _matched(lines: Quantities, moved: Quantities, left: Quantities) -> Quantities:
    """Match lines with the units that left, and also with those that arrived, as in a transfer."""
    wanted: Quantities = {}
    unmatched, default = lines, next(iter(moved))[1]
    for has_arrived in (False, True):
        side = {key: quantity for key, quantity in left.items() if (moved[key] >= 0) == has_arrived}
        own = {key: each for key, each in lines.items() if key in side or _is_loose(key, side)}
        unmatched = {key: each for key, each in unmatched.items() if key not in own}
        wanted |= placed(own, side, default)
    wanted |= placed(unmatched, {}, default)
    check_within(wanted, left)
    return wanted


def _is_loose(key: LevelKey, among: Quantities) -> bool:
    """Return whether a line has no location, and its SKU occurs in `among`."""
    return not key[1] and any(sku == key[0] for sku, _ in among)


def _describe(
    state: State, original: Effects, of_sale: bool, is_elsewhere: bool, is_in_parts: bool
) -> bool:
    """Fill in the default reason and reference, and return whether goods really come back."""
    about = state.about
    if of_sale and (is_in_parts or is_elsewhere):
        about["reason"] = state.effects.given_reasons[-1] or "returned"
    references = {each["reference"] for each in original.operations if each["kind"] in sale_kinds()}
    if of_sale and len(references) == 1 and state.protocol >= Since.ORDERS:
        about["reference"] = about["reference"] or references.pop()
    if of_sale:
        return is_elsewhere or bool(about["reason"] != "correction")
    return bool(about["reason"] == "returned")
