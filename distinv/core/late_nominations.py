"""Notices an election plugin that leaves its work to the watchdog.

A nomination is *late* if no server campaigns for `Timing.watchdog_us` after the plugin was asked
for a leader. Every voter sees a campaign's pre-vote, so each can judge this without being the
winner, which matters because every failover erases one server's memory.

Invariants:

1. A warning names a plugin whose nomination was late in three of the last five elections. One
   election is enough if this server's watchdog won it and the plugin did not even try.
2. A plugin is not blamed for a campaign that fails, for a missing quorum or for a false suspicion.
"""

from collections import deque

from attrs import define

from distinv.config import Timing
from distinv.entry import NO_BALLOT, Ballot, NodeId

_REMEMBERED = 5
_LATE_MAX = 2
"""Number of late nominations among the remembered ones that packet loss can explain."""


@define
class _Vacancy:
    """The time from the plugin's first `on_suspect` until there is a leader."""

    since: int
    suspected: NodeId | None
    first_campaign_at: int | None = None
    has_plugin_tried: bool = False


class LateNominations:
    def __init__(self, label: str, timing: Timing) -> None:
        self._label = label
        self._timing = timing
        self._ballot = NO_BALLOT
        self._vacancy: _Vacancy | None = None
        self._were_late: deque[bool] = deque(maxlen=_REMEMBERED)

    def on_suspect(self, leader: NodeId | None, now: int) -> None:
        if self._vacancy is None:
            self._vacancy = _Vacancy(now, leader)

    def on_action(self, target: NodeId) -> None:
        """Record that the plugin has sent a message to a voter, or has nominated it."""
        if self._vacancy is not None and target != self._vacancy.suspected:
            self._vacancy.has_plugin_tried = True

    def on_campaign(self, now: int) -> None:
        """Record that this server or another one is campaigning."""
        if self._vacancy is not None and self._vacancy.first_campaign_at is None:
            self._vacancy.first_campaign_at = now

    def on_leader(self, ballot: Ballot, now: int, *, by_own_watchdog: bool) -> str:
        """Judge the election that has ended. Return a warning, or ""."""
        vacancy = self._vacancy
        is_new_leader = ballot != self._ballot
        self._vacancy = None
        self._ballot = ballot
        # Without a vacancy, the plugin was never asked for a leader. If the ballot is unchanged,
        # the suspicion was false (invariant 2).
        if vacancy is None or not is_new_leader:
            return ""
        is_late = self._was_late(vacancy, now)
        self._were_late.append(is_late)
        if not is_late:
            return ""
        late = sum(self._were_late)
        if late > _LATE_MAX:
            return self._warning(f"in {late} of the last {len(self._were_late)} elections")
        # Packet loss cannot explain a plugin that did not even try, so one election is enough.
        if by_own_watchdog and not vacancy.has_plugin_tried:
            return self._warning("and sent no message to one")
        return ""

    def _was_late(self, vacancy: _Vacancy, now: int) -> bool:
        campaign_at = vacancy.first_campaign_at
        if campaign_at is None:
            return False  # The campaign began before this server missed its leader.
        if now - campaign_at > self._timing.suspect_ceiling_us:
            return False  # An earlier nomination would not have helped.
        return campaign_at - vacancy.since >= self._timing.watchdog_us

    def _warning(self, evidence: str) -> str:
        return (
            f"the election {self._label!r} nominated no live server for "
            f"{self._timing.watchdog_us // 1_000} ms {evidence}. The core's watchdog covers for "
            "it, but failovers are slow. Repair the plugin, or select another with "
            "`distinv switch --election`"
        )
