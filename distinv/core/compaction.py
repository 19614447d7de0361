"""Log compaction: drop the entries that are durable in the store, or that a snapshot covers."""

from __future__ import annotations

from distinv.core.candidate import Candidate
from distinv.core.events import Installed, InvariantBroken, StoreDurable
from distinv.core.joining import finish_bootstrap
from distinv.core.replica import Replica


def on_store_durable(node: Replica, event: StoreDurable) -> None:
    """Drop the entries that are durable in the store, except recent ones kept for peers."""
    if node.compact(event.index, event.keep_recent):
        node.refresh_voters()


def on_installed(node: Replica, event: Installed) -> None:
    """Continue the log after a snapshot that has replaced the store."""
    base = event.base
    position = base.position
    if position.index <= node.commit:
        raise InvariantBroken(
            f"snapshot index {position.index} is not above the commit index {node.commit}"
        )
    node.record(base)
    node.snapshot_write_id = node.durability.next_write_id
    if event.has_client_data:
        node.mark_used()
    if node.log.holds(position):
        node.log.compact(base)
    else:
        node.durability.truncated(position.index)
        node.log.install(base)
    node.refresh_voters()
    if position.ballot > node.promised:
        # The snapshot, and therefore this log, ends in a later ballot than the ballot of the leader
        # that told this server to fetch it.
        node.raise_promise(position.ballot)
        node.become_follower(None, node.leader_ballot)
    node.durability.installed(position.index)
    node.commit = node.applied = position.index
    node.commit_emitted = position.index
    node.log_message(f"continuing from a snapshot at entry {position.index}")
    if isinstance(node.role, Candidate):
        # The candidate's pull requests and the log position in its promise are now obsolete.
        node.become_follower(None, node.leader_ballot)
    node.on_voters_changed()
    if node.bootstrap is not None:
        finish_bootstrap(node, base.voters.cluster_id)
