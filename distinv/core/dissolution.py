"""Dissolving an unused cluster when it discovers another cluster with the same name.

Clusters are never merged. A cluster that has accepted a command always survives. If both clusters
are unused, the cluster with the higher id dissolves.

To dissolve a cluster, the leader appends a final entry. Until it is committed, a new leader may
truncate it like any other entry. Once it is committed, every later leader has it and appends no
command after it, so no accepted command is lost.

A follower leaves the cluster when it has applied the final entry. The leader also waits until it
has told all reachable followers that the entry is committed. When a server leaves, the runtime
archives its data directory and starts it afresh.
"""

from distinv.core import joining
from distinv.core.events import ClusterGone, OtherClusterFound
from distinv.core.leader import Leader
from distinv.core.replica import Replica
from distinv.core.sequencer import Sequencer
from distinv.entry import EntryKind, Successor, decode_successor


def on_other_cluster(node: Replica, event: OtherClusterFound) -> None:
    """Dissolve this cluster if it should yield to another live cluster with the same name."""
    role = node.role
    if not isinstance(role, Leader) or not _should_yield(node, event):
        return
    if role.gate.may_append(EntryKind.DISSOLVED):
        node.log_message(
            "dissolving this cluster (it is unused); its servers will join cluster "
            f"{event.cluster_id:016x} (server {event.server_name})",
            "warning",
        )
        role.append_dissolved(Successor(event.cluster_id, event.server_name))


def may_dissolve(node: Sequencer) -> bool:
    """Return whether this server leads an idle cluster that holds no client data."""
    role = node.role
    # `has_client_data` covers only applied entries, so no command may be queued or unapplied.
    # During a transfer, a further entry would delay the successor.
    return (
        isinstance(role, Leader)
        and role.serving
        and not node.has_client_data
        and node.log.dissolved is None
        and not role.queued
        and not role.transferring
        and node.applied == node.log.last_index
    )


def _should_yield(node: Replica, event: OtherClusterFound) -> bool:
    current = node.membership.current()
    assert current is not None, "the leader has no voter set"
    own, other = current.cluster_id, event.cluster_id
    return may_dissolve(node) and other not in (0, own) and (event.has_client_data or other < own)


def successor_cluster(node: Sequencer) -> Successor | None:
    """Return the cluster that replaces this dissolved cluster, or None if it is too early to leave.

    The server must first apply the dissolution. A leader must also inform its followers.
    """
    entry = node.log.dissolved
    if entry is None or node.applied < entry.index:
        return None
    if isinstance(node.role, Leader) and node.role.has_followers_unaware_of(entry.index):
        return None
    return decode_successor(entry.payload)


def on_dissolved(node: Replica, event: ClusterGone) -> None:
    if node.bootstrap is not None:
        actions = node.bootstrap.on_dissolved(event.cluster_id, node.now, event.successor)
        joining.run_bootstrap_actions(node, actions)
