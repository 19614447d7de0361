"""A server whose journal may have lost a promise or an acknowledged entry.

Such a server must never take part under its old id again (invariant 12 of the protocol). Its files
may still be needed, though, if other servers have failed too. It therefore runs as an empty server
that only listens, until the cluster proves that it works without this server. A leader that is
serving is that proof: it has every committed entry, and a quorum that can give the new id a vote.
"""

from attrs import frozen

from distinv._util.throttle import Throttle
from distinv.entry import NodeId
from distinv.server.context import Context
from distinv.server.peers.dissolving import Outdated
from distinv.wire.messages import Beacon


@frozen
class LostJournal:
    """The identity of a server whose journal cannot be repaired."""

    node: NodeId | None
    """The server's old id, or None if that is lost too."""
    cluster_id: int
    problem: str


class Rejoining:
    """Waits for the proof that a server with a lost journal may start over."""

    def __init__(self, context: Context, lost: LostJournal, now: int) -> None:
        self._context = context
        self._lost = lost
        # Until then, a leader may still count the last responses of this server's old id.
        self._trusts_from = now + 2 * context.timing.quorum_us
        self._alarms = Throttle(context.timing.alarm_us, 1)
        self.reset_reason: Outdated | None = None
        """Set once the server may archive its data and join under a new id."""
        self.problem = (
            f"has a damaged journal: {lost.problem} It may have lost a promise, so it will rejoin "
            "under a new id, once the other servers have a leader. Until then it changes no file. "
            'Start all other servers, or see "Losing a majority" in the manual'
        )

    def on_beacon(self, source: NodeId, beacon: Beacon, now: int) -> None:
        lost = self._lost
        if beacon.cluster_id != lost.cluster_id or now < self._trusts_from:
            return
        # Winning an election is not enough. A leader's `no_quorum_us` becomes 0 only when it
        # serves.
        is_serving = beacon.leader == source and not beacon.no_quorum_us
        if is_serving:
            node = lost.node or self._context.node.self_id
            self.reset_reason = Outdated(node, lost.cluster_id, journal_problem=lost.problem)

    def on_deadline(self, now: int) -> None:
        if self._alarms.allows("", now):
            self._context.log(f"this server {self.problem}", "error")
