"""The rule for physical counts, which applies from protocol 4 on.

Invariant: a level is its latest valid count, plus the movements that happened after that count. The
order in which they were entered does not matter. The variance of each open stocktake line is the
change that would keep this true if the line were applied.

`resolve` computes the rule for counts and corrections. An ordinary movement needs only the level's
last count; see `late`. A command is rejected if the history does not determine its result.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from distinv.inventory.apply.late import expecting_more, key_of, revise_open_lines
from distinv.inventory.apply.timeline import Booking, Count, Event, Key, Timeline
from distinv.inventory.apply.transaction import OperationRejected, Transaction
from distinv.inventory.apply.units import has_kept_unit
from distinv.inventory.protocol.history import LastCount, Recount
from distinv.inventory.protocol.outcomes import CountLineRow
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.cells import LevelCell

_UNKNOWN = LastCount(-1, -1, -1)


class Change(NamedTuple):
    """The result of adding events to a level."""

    events: Sequence[Event]
    delta: int
    last: LastCount | None
    """The level's latest valid count afterwards."""
    before: LastCount | None
    is_overwritten: bool = False
    """Whether a `set_on_hand` that is not a count has followed, which makes `delta` meaningless."""


def resolve(transaction: Transaction, cell: LevelCell, new: Sequence[Event]) -> Change:
    """Apply the rule to a level with new events, without changing anything.

    The search goes back through the level's history. It ends at the time of the latest valid count,
    or as soon as it reaches a figure in the ledger that is already based on that count.
    """
    timeline, key = Timeline.of(transaction), key_of(cell)
    seq, on_hand, oldest = cell.chain, cell.on_hand, None
    last = before = transaction.tables.last_counts.get(key)
    events: list[Event] = []
    is_valid: dict[int, bool] = {}
    withdrawn: set[Count] = set()
    undone: list[Event] = []
    latest, more, is_newest = None, new, True
    while True:
        events += more
        for event in reversed(more):  # The newest mention of a count says whether it is valid.
            if count := event.count:
                (withdrawn.add if event.overwrites < 0 else withdrawn.discard)(count)
                if is_valid.setdefault(count.applied_seq, event.overwrites > 0):
                    latest = count if not latest or count[:4] > latest[:4] else latest
            elif event.overwrites < 0:
                undone.append(event)
        base = last and count_of(last)
        is_current = last is not _UNKNOWN and (not base or is_valid.get(base.applied_seq, True))
        if is_current and (undone or withdrawn):
            timeline.charge(len(undone) + len(withdrawn))
            is_current = _is_reliable(base, withdrawn, undone, key)
        if is_current and (not latest or (base and base[:4] > latest[:4])):
            break
        if latest and timeline.is_before(seq, latest):
            base, on_hand, last = latest, latest.quantity, mark_of(latest)
            break
        if not seq and not latest:
            base = last = None
            break
        if run := timeline.skip_movements(cell, seq, latest):
            events += [Event(each.row.delta, each.moments) for each in run]
            more, oldest = (), run[-1]
        else:
            booking = timeline.step(cell, seq)
            more, oldest = timeline.events(booking, key), booking.lines[key][0]
            if any(each.count for each in more):
                last, is_newest = _last_before(booking, key, last, is_newest=is_newest), False
        seq, on_hand = oldest.row.previous, oldest.row.on_hand - oldest.row.delta
    if oldest and not has_kept_unit(transaction.tables, cell.item.sku, oldest.moments[0].seq):
        raise OperationRejected(Reason.HISTORY_UNCERTAIN, *key)
    later = movements_after(base, events, key)
    is_overwritten = seq != cell.chain and sum([each.overwrites for each in later]) > 0
    on_hand += sum([each.delta for each in later])
    return Change(new, on_hand - cell.on_hand, last, before, is_overwritten)


def undo_last_count(
    transaction: Transaction, cell: LevelCell, mistake: Booking, new: Sequence[Event]
) -> Change | None:
    """Return what `resolve` would if the events withdraw a level's last booking, and else None.

    That booking has recorded the level's earlier state, so a large stocktake needs no searches.
    """
    seq, tables, lines = mistake.record.seq, transaction.tables, mistake.lines[key_of(cell)]
    if cell.chain != seq or len(lines) != 1 or len(new) != 1 or new[0].overwrites >= 0:
        return None
    if not (recounts := lines[0].effect.recounts) or seq < tables.database.state.salvage.seq:
        return None
    before, after = recounts[lines[0].at].before, recounts[lines[0].at].after
    if not after or after.applied_seq != seq or not has_kept_unit(tables, cell.item.sku, seq):
        return None
    return Change(new, new[0].delta, before, after)


def _is_reliable(base: Count | None, withdrawn: set[Count], undone: list[Event], key: Key) -> bool:
    """Return whether a figure in the ledger is really based on its last count.

    Protocol 3 may have forgotten a later count, and a `set_on_hand` that has since been undone may
    have kept the count from taking effect.
    """
    if not base:
        return not withdrawn
    return all(each[:4] <= base[:4] for each in withdrawn) and all(
        each.moments[0].seq > base.applied_seq for each in movements_after(base, undone, key)
    )


def _last_before(
    booking: Booking, key: Key, after: LastCount | None, *, is_newest: bool
) -> LastCount | None:
    """Return a level's last count as it was before a command that applied or reversed a count."""
    for line in booking.lines[key]:
        if line.effect.recounts:
            return line.effect.recounts[line.at].before
    # Protocol 3 remembered one earlier count, and forgot it when a count was reversed.
    if after and after.applied_seq == booking.record.seq and (after.earlier_seq or is_newest):
        return after.earlier()
    return _UNKNOWN


def movements_after(count: Count | None, events: Iterable[Event], key: Key) -> list[Event]:
    """Return the movements that a count does not contain."""
    movements = [each for each in events if not each.count]
    if count is None:
        return movements
    for event in movements:
        if len(event.moments) > 1 and len({each.is_in(count) for each in event.moments}) > 1:
            raise OperationRejected(Reason.HISTORY_UNCERTAIN, *key)
    return [each for each in movements if each.moments and not each.moments[0].is_in(count)]


def count_of(last: LastCount) -> Count:
    return Count(last.time_us, last.seq, last.step, last.applied_seq)


def mark_of(count: Count) -> LastCount:
    return LastCount(count.seq, count.time_us, count.applied_seq, 0, count.step)


def variance(transaction: Transaction, cell: LevelCell, count: Count) -> int | None:
    """Return the change that a count would make now, or None if it is superseded."""
    if count.seq == transaction.seq:
        if count.time_us == transaction.time_us:
            return count.quantity - cell.on_hand
        count = count._replace(seq=count.seq + 1)  # It follows the command's earlier operations.
    change = resolve(transaction, cell, [Event(0, (), 1, count)])
    return change.delta if change.last == mark_of(count) and not change.is_overwritten else None


def compared(transaction: Transaction, cell: LevelCell, line: CountLineRow) -> CountLineRow:
    """Compare a stocktake line with the stock at its time."""
    delta = variance(transaction, cell, Count.of_line(line, transaction.seq))
    if delta is None:
        return replace(line, superseded=True)
    return expecting_more(
        transaction, replace(line, expected=line.counted, superseded=False), -delta
    )


def counted(transaction: Transaction, cell: LevelCell, count: Count, delta: int | None) -> Change:
    """Return the change that applies a count with a known `variance`."""
    last = before = transaction.tables.last_counts.get(key_of(cell))
    # A line of protocol 2 has no seq or time. An overwritten count still contains older movements.
    if count.seq and (delta is not None or not last or count > count_of(last)):
        last = mark_of(count)
    return Change([Event(delta or 0, (), 1, count)], delta or 0, last, before)


def store_counts(
    transaction: Transaction, changes: Mapping[LevelCell, Change]
) -> tuple[Recount, ...]:
    """Store the levels' new last counts, and return the `recounts` of their effect."""
    last_counts, recounts = transaction.tables.last_counts, []
    for cell, change in changes.items():
        transaction.add_undo(last_counts.put, key_of(cell), change.before)
        last_counts.put(key_of(cell), change.last)
        recounts.append(Recount(change.before, change.last))
    return tuple(recounts)


def update_open_lines(transaction: Transaction, changes: Mapping[LevelCell, Change]) -> None:
    """Restore the invariant for open stocktakes, after the changes have been recorded."""

    def revise(cell: LevelCell, line: CountLineRow) -> CountLineRow:
        change, count = changes[cell], Count.of_line(line, 0)
        if change.last and count < count_of(change.last):
            return replace(line, superseded=True)
        if line.superseded:
            is_revived = line.seq and any(each.overwrites < 0 for each in change.events)
            return compared(transaction, cell, line) if is_revived else line
        later = movements_after(count, change.events, key_of(cell))
        if any(each.overwrites > 0 for each in later):
            return replace(line, superseded=True)
        return expecting_more(transaction, line, change.delta - sum([each.delta for each in later]))

    revise_open_lines(transaction, changes, revise, with_superseded=True)
