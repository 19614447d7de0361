"""The rule for physical counts, which applies from protocol 4 on.

Invariant: a level is its latest valid count, plus the movements that happened after that count. The
order in which they were entered does not matter. The variance of each open stocktake line is the
change that would keep this true if the line were applied.

`resolve` computes the rule for counts and corrections. An ordinary movement needs only the level's
last count; see `late`. A command is rejected if the history does not determine its result.

A count is *withdrawn* when it is reversed, and *superseded* when something later overrides it. A
*plain* `set_on_hand` is one that is not a count.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from distinv.inventory.apply.stocktake_rows import expecting_more, revise_open_lines
from distinv.inventory.apply.timeline import BookedLine, Booking, Count, Event, Timeline
from distinv.inventory.apply.transaction import OperationRejected, Transaction
from distinv.inventory.apply.units import has_kept_unit
from distinv.inventory.protocol.commands import Metadata
from distinv.inventory.protocol.history import LastCount, Recount
from distinv.inventory.protocol.outcomes import CountLineRow
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.state.cells import LevelCell, LevelKey

_UNKNOWN = LastCount(-1, -1, -1)
"""Stands for a level's last count at a point where the ledger does not say which one it was."""


class Change(NamedTuple):
    """The result of adding events to a level."""

    events: Sequence[Event]
    delta: int
    """The change of `on_hand`."""
    last_before: LastCount | None
    last_after: LastCount | None
    """The level's latest valid count, before and after the events."""
    is_overwritten: bool = False
    """Whether a plain `set_on_hand` has followed, which makes `delta` meaningless."""

    @property
    def has_counts(self) -> bool:
        """Whether the events apply or withdraw a count."""
        return any(event.count is not None for event in self.events)


# --- the rule ---------------------------------------------------------------------------------


def resolve(transaction: Transaction, cell: LevelCell, new: Sequence[Event]) -> Change:
    """Apply the rule to a level with new events, without changing anything.

    Go back through the level's history to a base figure, and add the movements that it lacks.
    """
    last_before = transaction.tables.last_counts.get(cell.key)
    search = _Search(Timeline.of(transaction), cell, last_before)
    search.add(new)
    while (base := search.base()) is None:
        search.step_back()
    sku = cell.item.sku
    if search.oldest_seq and not has_kept_unit(transaction.tables, sku, search.oldest_seq):
        raise OperationRejected(Reason.HISTORY_UNCERTAIN, *cell.key)  # The units do not add up.
    later = _movements_after(base.latest, search.events, cell.key)
    on_hand = base.on_hand + sum([event.delta for event in later])
    has_gone_back = search.seq != cell.chain
    # In this sum, a plain `set_on_hand` and its reversal cancel each other.
    is_overwritten = has_gone_back and sum([event.overwrites for event in later]) > 0
    return Change(new, on_hand - cell.on_hand, last_before, base.last, is_overwritten)


class _Base(NamedTuple):
    """A figure from which a level can be computed by adding the events of a search."""

    on_hand: int
    latest: Count | None
    """The latest valid count, if there is one. Movements that it contains must not be added."""
    last: LastCount | None
    """The same count, in the form in which it is stored."""


class _Search:
    """A walk back through one level's ledger lines, which collects the events that it passes."""

    def __init__(self, timeline: Timeline, cell: LevelCell, last: LastCount | None) -> None:
        self._timeline = timeline
        self._cell = cell
        self.seq = cell.chain
        """The search's position: the newest command that it has not passed, or 0 if none."""
        self._on_hand = cell.on_hand
        """The ledger's figure at the position."""
        self._last = last
        """The level's last count at the position, which may be `_UNKNOWN`."""
        self._has_passed_count = False
        self.oldest_seq = 0
        """The oldest command that has been passed, or 0."""
        self.events: list[Event] = []
        self._is_valid: dict[int, bool] = {}
        """Whether each count that the events mention is valid in the end, by `applied_seq`."""
        self._latest: Count | None = None
        """The latest valid count that the events mention."""
        self._withdrawn: set[Count] = set()
        """The counts that were in force at the position, and that the events withdraw."""
        self._undone_overwrites: list[Event] = []
        """The reversals of plain `set_on_hand`s."""

    def add(self, events: Sequence[Event]) -> None:
        """Collect the events of one command, which must precede those that were added before."""
        self.events += events
        for event in reversed(events):
            if event.count is not None:
                self._add_count(event.count, is_withdrawal=event.is_withdrawal)
            elif event.is_withdrawal:
                self._undone_overwrites.append(event)

    def _add_count(self, count: Count, *, is_withdrawal: bool) -> None:
        """Note that an event applies or withdraws a count, and track the latest valid one."""
        if is_withdrawal:
            self._withdrawn.add(count)
        else:
            self._withdrawn.discard(count)  # The position is now before the count was applied.
        # The newest mention of a count, which the search meets first, says whether it is valid.
        is_valid = self._is_valid.setdefault(count.applied_seq, not is_withdrawal)
        if is_valid and (self._latest is None or count.is_after(self._latest)):
            self._latest = count

    def base(self) -> _Base | None:
        """Return the figure at which the search can end, or None if it must go further back."""
        latest = self._latest
        if self._last is not _UNKNOWN:
            last_count = None if self._last is None else Count.of_last(self._last)
            if self._is_figure_usable(last_count):
                return _Base(self._on_hand, last_count, self._last)
        if latest is None:
            # At the start of the history, a level without a valid count is the sum of its events.
            return None if self.seq else _Base(self._on_hand, None, None)
        if self._timeline.is_before(self.seq, latest):  # All later movements have been collected.
            return _Base(latest.quantity, latest, latest.as_last())
        return None

    def _is_figure_usable(self, last_count: Count | None) -> bool:
        """Return whether the ledger's figure at the position rests on the latest valid count.

        `last_count` is the count that the level had at the position.
        """
        if last_count is not None and not self._is_valid.get(last_count.applied_seq, True):
            return False
        if not self._figure_rests_on(last_count):
            return False
        if self._latest is None:
            return True
        return last_count is not None and last_count.is_after(self._latest)

    def _figure_rests_on(self, last_count: Count | None) -> bool:
        """Return whether the figure at the position was really computed from its last count."""
        self._timeline.charge(len(self._undone_overwrites) + len(self._withdrawn))
        # A later count that was in force shows that protocol 3 has forgotten the true last count.
        if last_count is None:
            return not self._withdrawn
        if any(count.is_after(last_count) for count in self._withdrawn):
            return False
        # A plain `set_on_hand` that was entered first has kept the count from taking effect.
        overwrites = _movements_after(last_count, self._undone_overwrites, self._cell.key)
        return all(event.times[0].seq > last_count.applied_seq for event in overwrites)

    def step_back(self) -> None:
        """Pass a run of ordinary movements if there is one, and otherwise one command."""
        run = self._timeline.ordinary_movements(self._cell, self.seq, self._latest)
        if run:
            self.events += [Event(line.row.delta, line.times) for line in run]
            self._move_before(run[-1])
            return
        key = self._cell.key
        booking = self._timeline.booking_in_chain(self._cell, self.seq)
        events = self._timeline.events(booking, key)
        if any(event.count is not None for event in events):
            self._last = self._last_before(booking)
            self._has_passed_count = True
        self.add(events)
        self._move_before(booking.lines[key][0])

    def _move_before(self, line: BookedLine) -> None:
        """Move the position to the level's state just before a ledger line."""
        self.oldest_seq = line.times[0].seq
        self.seq = line.row.previous
        self._on_hand = line.row.on_hand - line.row.delta

    def _last_before(self, booking: Booking) -> LastCount | None:
        """Return the level's last count before a command that applied or withdrew a count."""
        for line in booking.lines[self._cell.key]:
            if line.effect.recounts:
                return line.effect.recounts[line.index].before
        # Protocol 3 wrote the command. It remembered one earlier count with the last one, and
        # forgot it when a count was withdrawn.
        last = self._last
        if last is None or last.applied_seq != booking.record.seq:
            return _UNKNOWN
        if not last.earlier_seq and self._has_passed_count:
            return _UNKNOWN
        return last.earlier()


def _movements_after(count: Count | None, events: Iterable[Event], key: LevelKey) -> list[Event]:
    """Return the movements that a count does not contain.

    Reject the command if a movement may have happened on either side of the count.
    """
    movements = [event for event in events if event.count is None]
    if count is None:
        return movements
    later = []
    for event in movements:
        if not event.times:
            continue
        is_contained = event.times[0].is_in(count)
        for other_time in event.times[1:]:
            if other_time.is_in(count) != is_contained:
                raise OperationRejected(Reason.HISTORY_UNCERTAIN, *key)
        if not is_contained:
            later.append(event)
    return later


def undo_last_count(
    transaction: Transaction, cell: LevelCell, mistake: Booking, new: Sequence[Event]
) -> Change | None:
    """Return what `resolve` would if the events withdraw a level's last booking, and else None.

    That booking has recorded the level's earlier state, so a large stocktake needs no searches.
    """
    seq = mistake.record.seq
    lines = mistake.lines[cell.key]
    if cell.chain != seq:
        return None  # The level has moved since.
    if len(lines) != 1 or len(new) != 1 or not new[0].is_withdrawal:
        return None
    line = lines[0]
    if not line.effect.recounts:
        return None  # Protocol 3 did not record the earlier state.
    if seq < transaction.tables.database.state.salvage.seq:
        return None  # A salvaged level may lack its last commands.
    recount = line.effect.recounts[line.index]
    if recount.after is None or recount.after.applied_seq != seq:
        return None  # The booking's count did not become the level's last one.
    if not has_kept_unit(transaction.tables, cell.item.sku, seq):
        return None
    return Change(new, new[0].delta, last_before=recount.after, last_after=recount.before)


# --- new counts -------------------------------------------------------------------------------


def count_time(transaction: Transaction, about: Metadata) -> int:
    """Return the time of a physical count, which cannot lie in the future."""
    if isinstance(about.occurred, int):
        return min(about.occurred, transaction.time_us)
    return transaction.time_us


def next_step(transaction: Transaction) -> int:
    """Return the `Count.step` of a count in the effect that is about to be recorded."""
    return len(transaction.effects) + 1


def variance(transaction: Transaction, cell: LevelCell, count: Count) -> int | None:
    """Return the change that a count would make now, or None if it is superseded."""
    if count.seq == transaction.seq:
        if count.time_us == transaction.time_us:  # Nothing can have happened after the count.
            return count.quantity - cell.on_hand
        count = count._replace(seq=count.seq + 1)  # It follows the command's earlier operations.
    change = resolve(transaction, cell, [Event(0, (), overwrites=1, count=count)])
    is_latest = change.last_after == count.as_last()
    if not is_latest or change.is_overwritten:
        return None
    return change.delta


def compared(transaction: Transaction, cell: LevelCell, line: CountLineRow) -> CountLineRow:
    """Compare a stocktake line with the stock at its time, and set `expected` or `superseded`."""
    delta = variance(transaction, cell, Count.of_line(line, applied_seq=transaction.seq))
    if delta is None:
        return replace(line, superseded=True)
    without_variance = replace(line, expected=line.counted, superseded=False)
    return expecting_more(transaction, without_variance, -delta)


def change_by_count(
    transaction: Transaction, cell: LevelCell, count: Count, delta: int | None
) -> Change:
    """Return the change that applies a count, given the result of `variance` as `delta`."""
    before = transaction.tables.last_counts.get(cell.key)
    if not count.seq:
        becomes_last = False  # A line of protocol 2 has no seq or time.
    elif delta is not None:
        becomes_last = True
    else:  # If only a plain `set_on_hand` superseded the count, it still contains older movements.
        becomes_last = before is None or count > Count.of_last(before)
    after = count.as_last() if becomes_last else before
    event = Event(delta or 0, (), overwrites=1, count=count)
    return Change([event], event.delta, before, after)


# --- storing changes --------------------------------------------------------------------------


def store_counts(
    transaction: Transaction, changes: Mapping[LevelCell, Change]
) -> tuple[Recount, ...]:
    """Store the levels' new last counts, and return the `recounts` of their effect."""
    last_counts = transaction.tables.last_counts
    recounts = []
    for cell, change in changes.items():
        transaction.add_undo(last_counts.put, cell.key, change.last_before)
        last_counts.put(cell.key, change.last_after)
        recounts.append(Recount(change.last_before, change.last_after))
    return tuple(recounts)


def update_open_lines(transaction: Transaction, changes: Mapping[LevelCell, Change]) -> None:
    """Restore the invariant for open stocktakes, after the changes have been recorded."""

    def revise(cell: LevelCell, line: CountLineRow) -> CountLineRow:
        return _line_after(transaction, cell, line, changes[cell])

    revise_open_lines(transaction, changes, revise, with_superseded=True)


def _line_after(
    transaction: Transaction, cell: LevelCell, line: CountLineRow, change: Change
) -> CountLineRow:
    """Return an open stocktake line as it must be after a change to its level."""
    count = Count.of_line(line)
    if change.last_after is not None and count < Count.of_last(change.last_after):
        return replace(line, superseded=True)
    if line.superseded:
        # The change may have withdrawn what superseded the line. Protocol 2 gave it no seq or time.
        if line.seq and any(event.is_withdrawal for event in change.events):
            return compared(transaction, cell, line)
        return line
    later = _movements_after(count, change.events, cell.key)
    if any(event.overwrites > 0 for event in later):
        return replace(line, superseded=True)  # A plain `set_on_hand` is in force again.
    # Only the part of the change that precedes the line alters the stock that it should have found.
    later_delta = sum([event.delta for event in later])
    return expecting_more(transaction, line, change.delta - later_delta)
