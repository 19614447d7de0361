"""Advance log time while no client is writing.

Expiry happens when an entry is applied, based on that entry's timestamp. The leader appends an
empty entry when something is due, so a reservation in an idle cluster expires on time and at the
same log position on every server.
"""

from __future__ import annotations

from distinv.config import Timing
from distinv.core.events import Tick
from distinv.core.sequencer import Sequencer


class Ticks:
    def __init__(self, node: Sequencer, timing: Timing) -> None:
        self._node = node
        self._retry_us = timing.retry_us
        self._ticked_due_us = 0
        self._retry_at = 0
        """Earliest time to retry a tick that had no effect.

        A tick has no effect if the leader distrusts its clock or cannot append entries.
        """

    def deadline(self, due_us: int | None) -> int | None:
        """Return when to append a tick, given that something expires at log time `due_us`."""
        node = self._node
        if due_us is None or not node.serving:
            return None
        if node.log.last_time_us >= due_us and node.applied < node.log.last_index:
            return None  # An entry with a late enough timestamp is already waiting to be applied.
        at = min(due_us - node.clocks.own_offset_us, node.log_time.when(due_us))
        return max(self._retry_at, at) if due_us == self._ticked_due_us else at

    def on_deadline(self, due_us: int | None, now: int) -> Tick | None:
        at = self.deadline(due_us)
        if due_us is None or at is None or at > now:
            return None
        self._ticked_due_us, self._retry_at = due_us, now + self._retry_us
        return Tick(due_us)
