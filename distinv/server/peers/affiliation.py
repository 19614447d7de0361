"""The cluster that a server's data directory belongs to, and the ids that it has had there.

The log says the same, but a server has no log after it has archived its data, or while it fetches
its first snapshot. Invariants:

1. A directory that has been part of a cluster never founds another, and joins only that cluster or
   its successor.
2. A server names its former ids to the leader, which gives their votes to running servers.
"""

from attrs import frozen

from distinv.entry import NodeId
from distinv.server.peers.dissolving import Dissolved, ResetReason
from distinv.wire.message_base import FORMER_IDS_MAX


@frozen
class Affiliation:
    cluster_id: int = 0
    """The cluster's id, or 0 if the directory has never been part of a cluster."""
    ids: tuple[NodeId, ...] = ()
    """The server's latest ids in that cluster, oldest first."""

    def with_id(self, cluster_id: int, node: NodeId) -> Affiliation:
        """Return the affiliation of a server that is `node` in the cluster `cluster_id`."""
        if cluster_id != self.cluster_id:
            return Affiliation(cluster_id, (node,))
        return Affiliation(cluster_id, (*self.former_ids(node), node))

    def after(self, reason: ResetReason) -> Affiliation:
        """Return the affiliation with which the server starts over."""
        if isinstance(reason, Dissolved):
            return Affiliation(reason.successor)
        return self.with_id(reason.successor or self.cluster_id, reason.node)

    def former_ids(self, current: NodeId) -> tuple[NodeId, ...]:
        """Return the ids that the server has given up.

        There can be several, because a journal can be lost again before its id has got the vote.
        """
        former = [node for node in self.ids if node != current]
        return tuple(former[-FORMER_IDS_MAX:])
