"""Log compaction: drop the entries that are durable in the store, or that a snapshot covers."""

from __future__ import annotations

from distinv.core.candidate import Candidate
from distinv.core.events import Installed, InvariantBroken, StoreDurable
from distinv.core.joining import settle_birth
from distinv.core.replica import Replica


def on_store_durable(node: Replica, event: StoreDurable) -> None:
    """Forget what the store holds durably, but for what others may still ask for."""
    if node.compact(event.index):
        node.read_voters()


def on_installed(node: Replica, event: Installed) -> None:
    """A snapshot took the place of the store: the log goes on behind it."""
    base = event.base
    position = base.position
    if position.index <= node.commit:
        raise InvariantBroken(f"a snapshot at {position.index}, {node.commit} is committed")
    node.record(base)
    node.snapshot_ticket = node.durability.open_ticket
    if event.has_client_data:
        node.touch()
    if node.log.holds(position):
        node.log.compact(base)
    else:
        node.durability.truncated(position.index)
        node.log.install(base)
    node.read_voters()
    if position.ballot > node.promised:
        # It is of a later ballot than the leader that sent for it; so is this log now.
        node.raise_promise(position.ballot)
        node.become_follower(None, node.leader_ballot)
    node.durability.installed(position.index)
    node.commit = node.applied = position.index
    node.commit_told = position.index
    node.tell(f"goes on from a snapshot at entry {position.index}")
    if isinstance(node.role, Candidate):
        # What it asked for, and what it said of its log, are of the past.
        node.become_follower(None, node.leader_ballot)
    node.tell_elector()
    if node.birth is not None:
        settle_birth(node, base.voters.cluster_id)
