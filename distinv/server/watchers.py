"""Clients that wait for something to happen.

A watcher asks what follows its place, and the answer is put off until there is some, or until its
patience ends. All of them are answered together, and the more there are the less often: so what
they cost a busy server is bounded, and one that falls behind gets larger answers, not more.
"""

from __future__ import annotations

from attrs import frozen

from distinv.config import Limits, Timing
from distinv.credentials import Claims
from distinv.entry import NodeId
from distinv.server.machine import Machine
from distinv.wire.messages import Query

AT_FULL_PACE = 10
"""So many watchers are answered at `Timing.watch_pace_us`; ten times as many wait ten times as
long."""


@frozen
class _Watcher:
    client: NodeId
    query: Query
    claims: Claims | None
    """Kept here: the front may have forgotten the client by the time of the answer."""
    until: int
    """Then it is told that nothing has happened."""


class Watchers:
    def __init__(self, timing: Timing, limits: Limits) -> None:
        self._timing = timing
        self._most = limits.pending_reads
        self.waiting: dict[tuple[NodeId, int], _Watcher] = {}
        self._until = 0
        """Before then nobody's patience ends."""
        self._has_news = False
        """Something may have happened since they were looked at."""
        self._rests_until = 0
        """Nobody is told anything new before."""

    def add(self, client: NodeId, query: Query, now: int, claims: Claims | None = None) -> bool:
        """False: there are too many, this one is to be answered as it is."""
        if len(self.waiting) >= self._most:
            return False
        until = now + min(query.patience_us, self._timing.watch_patience_us)
        self._until = min(self._until, until) if self.waiting else until
        self.waiting[client, query.number] = _Watcher(client, query, claims, until)
        self._has_news = True
        return True

    def on_applied(self) -> None:
        """Something was applied."""
        self._has_news = True

    def deadline(self) -> int | None:
        if not self.waiting:
            return None
        return min(self._rests_until, self._until) if self._has_news else self._until

    def take(self, machine: Machine, now: int) -> list[tuple[NodeId, Query, Claims | None]]:
        """Whom to answer now."""
        at = self.deadline()
        if at is None or at > now:
            return []
        looks = self._has_news and now >= self._rests_until
        ready = [
            watcher
            for watcher in self.waiting.values()
            if watcher.until <= now or (looks and not machine.has_nothing_new(watcher.query.query))
        ]
        if looks:
            self._has_news = False
            if ready:
                crowd = max(1, len(self.waiting) // AT_FULL_PACE)
                self._rests_until = now + crowd * self._timing.watch_pace_us
        for watcher in ready:
            del self.waiting[watcher.client, watcher.query.number]
        self._until = min([watcher.until for watcher in self.waiting.values()], default=0)
        return [(watcher.client, watcher.query, watcher.claims) for watcher in ready]
