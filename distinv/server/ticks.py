"""Time that passes in the log though nobody writes.

What expires does so when an entry is applied, by that entry's time. A leader appends an empty one
when something is due: a reservation in an idle shop ends on time, at the same place on every
server.
"""

from __future__ import annotations

from distinv.config import Timing
from distinv.core.events import Tick
from distinv.core.sequencer import Sequencer


class Ticks:
    def __init__(self, node: Sequencer, timing: Timing) -> None:
        self._node = node
        self._retry_us = timing.retry_us
        self._asked_us = 0
        self._rests_until = 0
        """The last one came to nothing, if the same is due still: the leader's clock is in doubt,
        or it must not write."""

    def deadline(self, due_us: int | None) -> int | None:
        """When to append one, if something is due at `due_us` of the log's time."""
        node = self._node
        if due_us is None or not node.serving:
            return None
        if node.log.last_time_us >= due_us and node.applied < node.log.last_index:
            return None  # an entry of that time is there, and waits to be applied
        at = min(due_us - node.clocks.own_offset_us, node.log_time.when(due_us))
        return max(self._rests_until, at) if due_us == self._asked_us else at

    def on_deadline(self, due_us: int | None, now: int) -> Tick | None:
        at = self.deadline(due_us)
        if due_us is None or at is None or at > now:
            return None
        self._asked_us, self._rests_until = due_us, now + self._retry_us
        return Tick(due_us)
