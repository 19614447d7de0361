"""The rule for corrections at a level that a plain `set_on_hand` has overwritten, from protocol 10.

Invariant: a correction leaves a level unchanged while an overwrite that was entered after its
mistake is in force. The overwrite *absorbs* the correction, because its figure has already replaced
the wrong one. After a wrong receipt of 5 and a stock list that says 20, the correction leaves 20.

Unlike a count, an overwrite goes by the order of entry. If it is reversed, the corrections that
only it has absorbed take effect. A reversal is rejected if they would have to be recomputed
together with a count or another overwrite.

Restoring an overwrite does not absorb the corrections that were entered while it was reversed.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence

from msgspec.structs import replace

from distinv.inventory.apply.count_search import movements_after
from distinv.inventory.apply.counting import CountingResult
from distinv.inventory.apply.timeline import Count, IndexedRecord, LevelEvent, Timeline
from distinv.inventory.apply.transaction import OperationRejected, Transaction
from distinv.inventory.protocol.history import Kind, LastCount
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.cells import LevelCell


class OverwriteRule:
    """Applies the rule to the correction of one command at one level."""

    def __init__(self, transaction: Transaction, cell: LevelCell, mistake: IndexedRecord) -> None:
        self._transaction = transaction
        self._timeline = Timeline.of(transaction)
        self._cell = cell
        self._mistake = mistake

    def apply(self, change: CountingResult, *, may_absorb: bool) -> CountingResult:
        """Return a level's real change, given the change by the rule for counts alone."""
        if change.has_counts:
            self._check_search(change)
            return change
        mistakes = self._timeline.events(self._mistake, self._cell.key)
        overwrite_seqs = [_entry_seq(event) for event in mistakes if _sets_plainly(event)]
        if not change.delta and not overwrite_seqs:
            return change  # A count contains the mistake.
        if may_absorb and self._is_absorbed(change.events):
            return replace(change, delta=0, is_overwritten=False)
        if overwrite_seqs:
            released = self._released_units(change, min(overwrite_seqs))
            return replace(change, delta=change.delta + released)
        return change

    def is_overwritten(self) -> bool:
        """Return whether an overwrite that is in force was entered after the command."""
        return self._last_overwrite(after=self._mistake.record.seq) > 0

    def _is_absorbed(self, events: Sequence[LevelEvent]) -> bool:
        """Return whether an overwrite that is in force was entered after the mistake."""
        seqs = [self._mistake.record.seq]
        # A correction that moved no stock is undone in the same way, so its own mistake decides.
        if self._is_offset_reversal(self._mistake):
            seqs = [time.seq for event in events for time in event.times]
        overwrite_seq = self._last_overwrite(after=min(seqs))
        if min(seqs) < overwrite_seq < max(seqs):  # The command has movements on both sides.
            raise OperationRejected(Reason.HISTORY_UNCERTAIN, *self._cell.key)
        return overwrite_seq > 0

    def _released_units(self, change: CountingResult, overwrite_seq: int) -> int:
        """Return the corrections that take effect because an overwrite is reversed.

        If the overwrite is restored, it absorbs them again, and the result has the opposite sign.
        """
        corrections = self._offset_corrections(after=overwrite_seq)
        last_count = change.last_after
        is_counted_since = last_count is not None and last_count.applied_seq >= overwrite_seq
        if not is_counted_since:
            corrections = self._uncounted(corrections, last_count)
        if not corrections:
            return 0
        oldest_seq = min(map(_entry_seq, corrections))
        before = self._last_overwrite(after=oldest_seq)
        after = self._walk_to_overwrite(oldest_seq, change.events)
        low, high = sorted([before, after])
        affected = [event for event in corrections if low <= _entry_seq(event) < high]
        # The reversals of the overwrite itself are not among the corrections that it absorbs.
        affected = [event for event in affected if _entry_seq(event) != overwrite_seq]
        if _cancel_out(affected):
            return 0
        if is_counted_since or any(event.overwrites for event in affected):
            raise OperationRejected(Reason.HISTORY_UNCERTAIN, *self._cell.key)
        units = sum([event.delta for event in affected])
        return units if after < before else -units

    def _check_search(self, change: CountingResult) -> None:
        """Reject the reversal of a count if `resolve` has added a correction that is absorbed."""
        if change.base_seq is None:
            return
        corrections = self._uncounted(self._offset_corrections(change.base_seq), change.last_after)
        if not corrections:
            return
        overwrite_seq = self._last_overwrite(after=min(map(_entry_seq, corrections)))
        if not _cancel_out([event for event in corrections if _entry_seq(event) < overwrite_seq]):
            raise OperationRejected(Reason.HISTORY_UNCERTAIN, *self._cell.key)

    def _uncounted(self, events: list[LevelEvent], last: LastCount | None) -> list[LevelEvent]:
        count = None if last is None else Count.of_last(last)
        return movements_after(count, events, self._cell.key)

    # --- reading the history ------------------------------------------------------------------

    def _last_overwrite(self, after: int) -> int:
        """Return the seq of the newest overwrite after a seq that is in force, or 0."""
        transaction = self._transaction
        if self._cell.chain <= after:
            return 0
        key = self._cell.key
        chain = self._cell.chain
        if chain == transaction.seq:  # The scan does not see the current command.
            current = self._timeline.booking_in_chain(self._cell, chain)
            if Kind.SET_ON_HAND in self._kinds_of(current):
                return self._walk_to_overwrite(after)
            chain = current.lines[key][0].row.previous
        first = self._timeline.landmarks_after(after).unknown_to + 1
        seq = transaction.tables.overwrites.newest(key, chain, first, transaction.seq)
        if not seq or self._timeline.was_untouched(seq, until=transaction.seq):
            return seq
        return self._walk_to_overwrite(after)

    def _walk_to_overwrite(self, after: int, new: Sequence[LevelEvent] = ()) -> int:
        """Return `_last_overwrite` as it will be after new events, by reading the landmarks."""
        corrections: defaultdict[int, list[LevelEvent]] = defaultdict(list)
        for event in new:
            corrections[_entry_seq(event)].append(event)
        for booking in self._landmarks(after):
            if self._kinds_of(booking).isdisjoint([Kind.SET_ON_HAND, Kind.REVERSE]):
                continue
            seq = booking.record.seq
            own = []
            for event in self._timeline.events(booking, self._cell.key):
                if _entry_seq(event) == seq:
                    own.append(event)
                else:
                    corrections[_entry_seq(event)].append(event)
            is_reversed = self._transaction.tables.ledger.reverser_of(seq) is not None
            if _is_overwrite_in_force(own, corrections[seq], is_reversed=is_reversed):
                return seq
        return 0

    def _offset_corrections(self, after: int) -> list[LevelEvent]:
        """Return the corrections after a seq that a count or an overwrite absorbed on entry."""
        corrections = []
        for booking in self._landmarks(after):
            if self._is_offset_reversal(booking):
                events = self._timeline.events(booking, self._cell.key)
                corrections += [each for each in events if _entry_seq(each) < booking.record.seq]
        return [event for event in corrections if event.count is None]

    def _landmarks(self, after: int) -> Iterator[IndexedRecord]:
        """Yield the current command and the level's landmarks after a seq, newest first."""
        key = self._cell.key
        landmarks = self._timeline.landmarks_after(after)
        seq = self._cell.chain
        while seq > after:
            if seq != self._transaction.seq:
                seq = landmarks.newest(key, seq) or 0
            if not seq:
                return
            booking = self._timeline.booking_in_chain(self._cell, seq)
            yield booking
            seq = booking.lines[key][0].row.previous

    def _is_offset_reversal(self, booking: IndexedRecord) -> bool:
        """Return whether a command has a reversal at the level, and a line that offsets it."""
        return {Kind.REVERSE, Kind.ALREADY_COUNTED} <= self._kinds_of(booking)

    def _kinds_of(self, booking: IndexedRecord) -> set[int]:
        return {line.effect.kind for line in booking.lines[self._cell.key]}


def _entry_seq(event: LevelEvent) -> int:
    """Return the seq at which an event was entered, or for a correction, that of its mistake."""
    return min([time.seq for time in event.times])


def _sets_plainly(event: LevelEvent) -> bool:
    """Return whether an event is a plain `set_on_hand`, or reverses or restores one."""
    return event.overwrites != 0 and event.count is None


def _is_overwrite_in_force(
    own: list[LevelEvent], corrections: list[LevelEvent], *, is_reversed: bool
) -> bool:
    """Return whether a command's events overwrite a level, and are not completely corrected."""
    if not any(map(_sets_plainly, own)):
        return False
    events = own + corrections
    if sum([event.overwrites for event in events if event.count is None]) <= 0:
        return False
    # An overwrite that confirmed the stock has no units to reverse, so only its command can tell.
    if not sum([event.delta for event in own]):
        return not is_reversed
    # A correction in parts consists of movements, which add up to the opposite of the change.
    return sum([event.delta for event in events]) != 0


def _cancel_out(corrections: Iterable[LevelEvent]) -> bool:
    """Return whether each of these corrections has itself been reversed."""
    units: Counter[int] = Counter()
    for event in corrections:
        units[_entry_seq(event)] += event.delta
    return not any(units.values())
