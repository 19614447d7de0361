"""The reservation table and its queue of deadlines."""

from __future__ import annotations

from heapq import heapify, heappop, heappush

import msgspec

from distinv.inventory.database.contents import Database
from distinv.inventory.protocol.outcomes import ReservationRow, State
from distinv.inventory.state.numbered import NumberedTable

_SLACK = 1_000
"""The deadline heap is rebuilt when it has more than `2 * open reservations + _SLACK` entries."""


class ReservationTable:
    __slots__ = ("deadlines", "lines", "rows")

    def __init__(self, database: Database) -> None:
        self.rows = NumberedTable(
            database.reservations, ReservationRow, closed_state=State.FULFILLED
        )
        self.deadlines: list[tuple[int, int]] = []
        """Heap of (deadline, id) for every held reservation. It may also contain stale entries."""
        self._collect()
        self.lines = sum(len(row.lines) for row in self.rows.live.values())
        """Total number of lines in open reservations."""

    def put(self, row: ReservationRow) -> None:
        """Insert or replace a reservation."""
        if (before := self.rows.live.get(row.id)) is not None:
            self.lines -= len(before.lines)
        self.rows.put(row)
        if row.id in self.rows.live:
            self.lines += len(row.lines)
        if row.state == State.HELD:
            heappush(self.deadlines, (row.deadline_us, row.id))
            if len(self.deadlines) > 2 * len(self.rows.live) + _SLACK:
                self._collect()

    def restore(self, number: int, row: ReservationRow | None, last: int) -> None:
        """Undo a call to `put`. `row` and `last` are the values from before that call."""
        if row is not None:
            self.put(row)
        else:
            self.lines -= len(self.rows.live[number].lines)
        self.rows.restore(number, row, last)

    def first(self) -> ReservationRow | None:
        """Return the held reservation that expires next, ordered by (deadline, id)."""
        deadlines, live = self.deadlines, self.rows.live
        while deadlines:
            deadline_us, number = deadlines[0]
            row = live.get(number)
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
