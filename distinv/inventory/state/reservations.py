"""The reservation table and its queue of deadlines."""

from heapq import heapify, heappop, heappush

import msgspec

from distinv.inventory.database.contents import Database, RepeatedCommits
from distinv.inventory.protocol.outcomes import ReservationRow, State
from distinv.inventory.state.numbered import NumberedTable

_REPEATED_MAX = 200
"""Maximum number of reservations in `RepeatedCommits`, which every flush writes."""
_SLACK = 1_000
"""The deadline heap is rebuilt when it has more than `2 * open reservations + _SLACK` entries."""


class ReservationTable:
    def __init__(self, database: Database) -> None:
        self.rows = NumberedTable(
            database.reservations, ReservationRow, closed_state=State.FULFILLED
        )
        self.deadlines: list[tuple[int, int]] = []
        """Heap of (deadline, id) for every held reservation. It may also contain stale entries."""
        self._collect()
        self.lines = sum(row.weight for row in self.rows.live.values())
        """Total number of lines in open reservations, including the weight of their memos."""
        self.repeated: RepeatedCommits | None = None
        """None before protocol 4."""

    def count_repeated_commit(self, number: int) -> None:
        if self.repeated is None or number <= self.repeated.unknown_to:
            return
        unknown_to, counts = self.repeated.unknown_to, self.repeated.counts
        counts = counts | {number: counts.get(number, 0) + 1}
        counts = {each: count for each, count in counts.items() if each in self.rows.live}
        if len(counts) > _REPEATED_MAX:
            # Give up the oldest reservation. Its count becomes unknown, and not 0, so that
            # `has_at_most` cannot wrongly allow its release.
            unknown_to = min(counts)
            del counts[unknown_to]
        self.repeated = RepeatedCommits(unknown_to, counts)

    def has_at_most(self, commits: int, row: ReservationRow) -> bool:
        """Return whether a reservation is held, or known to have at most this many commits."""
        # `counts` has only the repeats, so the first commit is added. A backorder, or a committed
        # reservation whose count is unknown, gives False.
        if row.state == State.COMMITTED and self.repeated and row.id > self.repeated.unknown_to:
            return 1 + self.repeated.counts.get(row.id, 0) <= commits
        return row.state == State.HELD

    def put(self, row: ReservationRow) -> None:
        """Insert or replace a reservation."""
        if (before := self.rows.live.get(row.id)) is not None:
            self.lines -= before.weight
        self.rows.put(row)
        if row.id in self.rows.live:
            self.lines += row.weight
        if row.state == State.HELD:
            heappush(self.deadlines, (row.deadline_us, row.id))
            if len(self.deadlines) > 2 * len(self.rows.live) + _SLACK:
                self._collect()

    def restore(self, number: int, row: ReservationRow | None, last: int) -> None:
        """Undo a call to `put`. `row` and `last` are the values from before that call."""
        if row is not None:
            self.put(row)
        else:
            created = self.rows.live[number]
            self.lines -= created.weight
        self.rows.restore(number, row, last)

    def first(self) -> ReservationRow | None:
        """Return the held reservation that expires next, ordered by (deadline, id)."""
        deadlines, live = self.deadlines, self.rows.live
        while deadlines:
            deadline_us, number = deadlines[0]
            row = live.get(number)
            # An entry is stale if its reservation has since ended, or been committed or extended.
            if row is not None and row.state == State.HELD and row.deadline_us == deadline_us:
                return row
            heappop(deadlines)
        return None

    def start_clock(self, now_us: int) -> None:
        """Set the creation time of open reservations when the log gets its first timestamp.

        Until then, the log time is 0, so these reservations would appear to date from 1970.
        """
        for row in sorted(self.rows.live.values(), key=lambda row: row.id):
            deadline_us = row.deadline_us and row.deadline_us + now_us
            replace = msgspec.structs.replace
            self.rows.put(replace(row, deadline_us=deadline_us, created_us=now_us))
        self._collect()

    def _collect(self) -> None:
        self.deadlines = [
            (row.deadline_us, row.id) for row in self.rows.live.values() if row.state == State.HELD
        ]
        heapify(self.deadlines)
