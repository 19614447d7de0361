"""The rule by which a newcomer passes over the first cluster that it has found.

A *newcomer* is a client or a server that has used no cluster yet. Its first beacon may come from a
leftover server, which can never have a quorum. Invariants:

1. A newcomer passes over a cluster only after it has itself seen that cluster without a leader for
   several election timeouts. A server's own report is not enough, because it may be isolated.
2. It does so only for a namesake that has a leader and data.
3. Whoever has used a cluster stays with it. The callers ensure this.
"""

from distinv.config import SECOND, Timing
from distinv.wire.messages import Beacon


class PassingOver:
    def __init__(self, timing: Timing) -> None:
        self.patience_us = max(2 * timing.suspect_ceiling_us, 10 * timing.campaign_us)
        self.reset()

    def reset(self) -> None:
        """Start over, because the chosen cluster has a leader, or because another is chosen."""
        self._leaderless_since: int | None = None
        self._is_overdue = False

    def on_own_beacon(self, beacon: Beacon, now: int) -> None:
        """Record a beacon of the chosen cluster."""
        if beacon.leader:
            self.reset()
        elif self._leaderless_since is None:
            self._leaderless_since = now
        else:
            # The server's own figure rules out a leader between the two beacons.
            leaderless_us = min(now - self._leaderless_since, beacon.no_quorum_us)
            self._is_overdue = leaderless_us >= self.patience_us

    def prefers(self, namesake: Beacon) -> bool:
        """Return whether to turn to the cluster of another beacon."""
        return self._is_overdue and namesake.leader != 0 and namesake.has_data

    def warning(self, chosen_id: int, namesake: Beacon) -> str:
        return (
            f"cluster {chosen_id:016x} has had no leader for {self.patience_us / SECOND:g} s; "
            f"using cluster {namesake.cluster_id:016x} instead, which is also named "
            f"{namesake.cluster_name!r}. Run `distinv doctor`, and stop any leftover servers"
        )
