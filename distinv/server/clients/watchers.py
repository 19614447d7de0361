"""Long polling for clients that watch for changes.

A watcher asks for the changes after its position, and the response is held until there are some or
the poll times out. All watchers are answered together, and less often as their number grows. This
bounds their cost on a busy server: a watcher that falls behind gets larger responses, not more of
them.
"""

from attrs import frozen

from distinv.config import Limits, Timing
from distinv.credentials import Claims
from distinv.entry import NodeId
from distinv.server.store.machine import Machine
from distinv.wire.messages import Query

AT_FULL_PACE = 10
"""Number of watchers that are answered every `Timing.watch_pace_us`.

With more watchers, the interval grows in proportion.
"""


@frozen
class _Watcher:
    client: NodeId
    query: Query
    claims: Claims | None
    """The client's claims, kept here in case the client is forgotten before the reply is sent."""
    until: int
    """Time at which the watcher gets an empty response."""


class Watchers:
    def __init__(self, timing: Timing, limits: Limits) -> None:
        self._timing = timing
        self._max_watchers = limits.pending_reads
        self.waiting: dict[tuple[NodeId, int], _Watcher] = {}
        self._until = 0
        """The earliest timeout of any watcher."""
        self._has_changes = False
        """Whether the state may have changed since the watchers were last checked."""
        self._next_send_at = 0
        """Earliest time at which changes are sent again."""

    def add(self, client: NodeId, query: Query, now: int, claims: Claims | None = None) -> bool:
        """Hold a query, or return False if the queue is full and it must be answered now."""
        if len(self.waiting) >= self._max_watchers:
            return False
        until = now + min(query.patience_us, self._timing.watch_long_poll_us)
        self._until = min(self._until, until) if self.waiting else until
        self.waiting[client, query.number] = _Watcher(client, query, claims, until)
        self._has_changes = True
        return True

    def on_applied(self) -> None:
        """Record that an entry was applied."""
        self._has_changes = True

    def deadline(self) -> int | None:
        if not self.waiting:
            return None
        return min(self._next_send_at, self._until) if self._has_changes else self._until

    def take(self, machine: Machine, now: int) -> list[tuple[NodeId, Query, Claims | None]]:
        """Remove and return the watchers that should be answered now."""
        at = self.deadline()
        if at is None or at > now:
            return []
        # A watcher that times out is answered at once, but changes are sent only at the set pace.
        is_check_due = self._has_changes and now >= self._next_send_at
        ready = [
            watcher
            for watcher in self.waiting.values()
            if watcher.until <= now
            or (is_check_due and not machine.has_nothing_new(watcher.query.query))
        ]
        if is_check_due:
            self._has_changes = False
            if ready:
                # With 30 watchers, the pause is three times as long as with 10 or fewer.
                crowd = max(1, len(self.waiting) // AT_FULL_PACE)
                self._next_send_at = now + crowd * self._timing.watch_pace_us
        for watcher in ready:
            del self.waiting[watcher.client, watcher.query.number]
        self._until = min([watcher.until for watcher in self.waiting.values()], default=0)
        return [(watcher.client, watcher.query, watcher.claims) for watcher in ready]
