"""Handles dissolved clusters, and other clusters that have our name.

Before a leader dissolves its cluster (`core/dissolution.py`), it must know that the other cluster
is alive. Beacons do not prove this, because they can be replayed. After seeing the other cluster
for a while, the leader therefore sends a probe and trusts only the reply.

A server that was down during a dissolution could wait for its old cluster forever. To prevent this,
the other servers remember the old cluster when they start over, and notify the returning server.
The returning server accepts the notification only if it has no leader and no client data.
"""

from collections.abc import Sequence

from attrs import define, frozen

from distinv._util.throttle import Throttle
from distinv.core.dissolution import may_dissolve, successor_cluster
from distinv.core.events import ClusterGone, OtherClusterFound
from distinv.entry import NodeId
from distinv.server.context import Context
from distinv.server.store.machine import Machine
from distinv.wire.codec import encode
from distinv.wire.events import Incoming
from distinv.wire.messages import Beacon, ClusterDissolved, ClusterProbe, ClusterProbeReply


@frozen
class Dissolved:
    """A cluster that has been dissolved."""

    cluster_id: int
    successor: int
    """Id of the cluster that replaces the dissolved cluster, or 0 if unknown."""


@frozen
class Outdated:
    """A server whose disk was rolled back (`core/votes.py`), or whose journal is damaged
    (`lost_journal.py`). The server must never vote again under this id.
    """

    node: NodeId
    successor: int = 0
    """Id of the cluster that the server will rejoin, or 0 if unknown."""
    journal_problem: str = ""
    """The damage to the journal, or "" after a rollback."""


type ResetReason = Dissolved | Outdated
"""Reason why a server archives its data and starts over."""


@define
class _OtherCluster:
    """Another cluster with the same name that this server has seen."""

    first_seen: int
    last_seen: int
    nonce: int = 0
    """Nonce of the latest probe, or 0 before the first."""
    probed_at: int = 0


class Dissolving:
    """Tracks, for one engine, the dissolved clusters and the other clusters with the same name."""

    def __init__(self, context: Context, remembered: Sequence[Dissolved]) -> None:
        """`remembered` lists the dissolved clusters that this server belonged to, oldest first."""
        timing, limits = context.timing, context.limits
        self._node = context.node
        self._endpoint = context.endpoint
        self._settings = context.settings
        self.remembered = tuple(remembered)[-limits.dissolved_remembered :]
        self._gone = {each.cluster_id: each for each in self.remembered}
        self._timing = timing
        self._limits = limits
        self._random = context.random
        self._log = context.log
        self._others: dict[int, _OtherCluster] = {}
        self.reported: Dissolved | None = None
        """Set when another server reports that our cluster has been dissolved."""
        self._contradictions = Throttle(timing.alarm_us, 1)

    # --- other clusters -----------------------------------------------------------------------

    def on_beacon(self, incoming: Incoming, beacon: Beacon, now: int) -> bool:
        """Handle a beacon that carries our cluster name. Return True if the sender's cluster has
        been dissolved.
        """
        gone = self._gone.get(beacon.cluster_id)
        if gone is not None:
            self._send_dissolved(gone, incoming, now)
            return True
        own = self._endpoint.cluster_id
        if not beacon.cluster_id:
            for each in self.remembered:  # The sender may be waiting to join one of these.
                self._send_dissolved(each, incoming, now)
        elif own and beacon.cluster_id != own and beacon.leader:
            # The sender is in another cluster, which answers a probe only if it has a leader.
            self._maybe_probe(incoming, beacon, now)
        return False

    def on_discover(self, incoming: Incoming, now: int) -> None:
        """Notify a client that is still looking for a dissolved cluster."""
        gone = self._gone.get(incoming.cluster_id)
        if gone is not None:
            self._send_dissolved(gone, incoming, now)

    def _send_dissolved(self, gone: Dissolved, incoming: Incoming, now: int) -> None:
        message = ClusterDissolved(self._settings.cluster_name, gone.cluster_id, gone.successor)
        self._endpoint.send_to(incoming.address, encode(message), now, incoming.seal)

    def _maybe_probe(self, incoming: Incoming, beacon: Beacon, now: int) -> None:
        """Probe the other cluster once it has been seen repeatedly."""
        if not may_dissolve(self._node):
            return
        timing, other = self._timing, self._others.pop(beacon.cluster_id, None)
        if other is None or now - other.last_seen > 4 * timing.beacon_us:
            # The first beacon only starts the wait. A cluster that has long been silent counts as
            # new.
            if len(self._others) >= self._limits.servers_max:
                del self._others[next(iter(self._others))]
            self._others[beacon.cluster_id] = _OtherCluster(now, now)
            return
        self._others[beacon.cluster_id] = other
        other.last_seen = now
        wait_us = timing.beacon_unjoined_us
        if now - other.first_seen >= wait_us and now - other.probed_at >= wait_us:
            other.nonce, other.probed_at = self._random.randrange(1, 1 << 63), now
            probe = ClusterProbe(self._settings.cluster_name, other.nonce)
            self._endpoint.send_to(incoming.address, encode(probe), now, incoming.seal)

    def on_cluster_probe(self, incoming: Incoming, message: ClusterProbe, now: int) -> None:
        """Answer a probe, but only if this cluster has a leader and is not dissolving."""
        node, own = self._node, self._endpoint.cluster_id
        if message.cluster_name != self._settings.cluster_name or not own:
            return
        if node.leader is None or node.bootstrap is not None or node.log.dissolved is not None:
            return
        answer = ClusterProbeReply(
            message.nonce, own, self._settings.server_name, node.has_client_data
        )
        self._endpoint.send_to(incoming.address, encode(answer), now, incoming.seal)

    def on_cluster_probe_reply(
        self, message: ClusterProbeReply, now: int
    ) -> OtherClusterFound | None:
        other = self._others.get(message.cluster_id)
        # Only a timely reply to the latest probe proves that the other cluster is alive now.
        if other is None or not other.nonce or other.nonce != message.nonce:
            return None
        if now - other.probed_at > self._timing.beacon_us:
            return None
        return OtherClusterFound(message.cluster_id, message.server_name, message.touched)

    # --- dissolution of this cluster ----------------------------------------------------------

    def on_dissolved_report(
        self, incoming: Incoming, message: ClusterDissolved
    ) -> ClusterGone | None:
        """Handle a report from a non-member that a cluster has been dissolved."""
        own, node = self._endpoint.cluster_id, self._node
        has_our_name = message.cluster_name == self._settings.cluster_name
        is_from_member = incoming.cluster_id == message.cluster_id
        if not has_our_name or not message.cluster_id or is_from_member:
            return None
        # An uninitialized server may be waiting to join the dissolved cluster.
        if node.bootstrap is not None:
            return ClusterGone(message.cluster_id, message.successor)
        # A server that has a leader would learn of a dissolution from the log.
        if message.cluster_id == own and not node.hears_leader():
            self.reported = Dissolved(own, message.successor)
        return None

    def verdict(self, machine: Machine, now: int) -> Dissolved | None:
        """Return this server's cluster if it has been dissolved and holds no client data."""
        own = self._endpoint.cluster_id
        successor = successor_cluster(self._node)
        if successor is not None:
            found = Dissolved(own, successor.cluster_id)
        elif self.reported is not None:
            found, self.reported = self.reported, None  # The sender will repeat its report.
        else:
            return None
        if machine.has_client_data:
            self._log_contradiction(found, now)
            return None
        return found

    def _log_contradiction(self, found: Dissolved, now: int) -> None:
        if not self._contradictions.allows(found.cluster_id, now):
            return
        self._log(
            f"another server reports that cluster {found.cluster_id:016x} has dissolved, but "
            "this server holds client data. Only an unused cluster can dissolve, so the report "
            "was ignored. Check the servers with `distinv status`, and keep their data "
            "directories",
            "error",
        )
