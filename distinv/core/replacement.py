"""Tells a leader which silent servers have started over under a new id, and so will not return.

A server that has archived its data names its former ids. One that has lost its whole disk, such as
a container without a volume, cannot. Only then does the leader go by the server's name. A wrong
guess is harmless, because the silent server can return as a learner.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from distinv.core.progress import FollowerProgress
from distinv.core.replica import Replica
from distinv.entry import NodeId

if TYPE_CHECKING:  # The leader imports this module.
    from distinv.core.leader import Leader


class Replacements:
    def __init__(self, node: Replica, leader: Leader) -> None:
        self._node = node
        self._leader = leader

    def on_former_ids(self, progress: FollowerProgress, former_ids: tuple[int, ...]) -> None:
        """Record the ids that a follower has given up."""
        progress.former_ids = former_ids
        if former_ids and any(voter in former_ids for voter in self._node.voters):
            progress.has_named_voter = True

    def is_replaced(self, peer: NodeId) -> bool:
        """Return whether a new server has replaced the peer, so that nobody need wait for it."""
        leader = self._leader
        progress = leader.progress_of(peer)
        # A peer that responds is still running, even if a server with a copy of its disk names it
        # as a former id.
        if progress is None or leader.reaches(peer):
            return False
        if peer in self._node.former_ids:
            # The server that has started over is this leader.
            return True
        if any(peer in other.former_ids for _, other in leader.followers):
            return True
        return self._is_replaced_by_name(peer, progress)

    def _is_replaced_by_name(self, peer: NodeId, progress: FollowerProgress) -> bool:
        """Return whether exactly one running server has the silent peer's name, and is newer.

        If that server joined with a non-empty log, the names may match by coincidence, so the peer
        first gets time to restart.
        """
        node = self._node
        name = self._leader.name_of(peer)
        namesakes = self._running_with_name(name)
        # If several running servers have the name, or this leader has it, the name proves nothing.
        if len(namesakes) != 1 or name == node.server_name:
            return False
        (namesake,) = namesakes
        # A server that has named a voter as its former id replaces that voter, and no second one. A
        # server that was already there when the peer last responded is a different server.
        if namesake.has_named_voter or namesake.served_since <= progress.last_heard:
            return False
        silent_us = node.now - progress.last_heard
        return namesake.joined_empty is True or silent_us > node.timing.link_idle_us

    def may_be_old_id(self, voter: NodeId) -> bool:
        """Return whether a voter may have lost its disk before this leader was elected.

        The new server may have received another server's vote, so that both ids are voters. This
        leader cannot tell which is newer. It suspects a voter that has never responded to it, has
        had time to restart, and shares its name with exactly one running server.
        """
        node = self._node
        progress = self._leader.progress_of(voter)
        if progress is None or progress.joined_empty is not None:
            return False  # The voter is this leader, or has responded to it.
        if node.now - progress.last_heard <= node.timing.link_idle_us:
            return False
        name = self._leader.name_of(voter)
        namesakes = len(self._running_with_name(name))
        if name == node.server_name:
            namesakes += 1
        return namesakes == 1

    def _running_with_name(self, name: str) -> list[FollowerProgress]:
        leader = self._leader
        return [
            progress
            for peer, progress in leader.followers
            if leader.reaches(peer) and leader.name_of(peer) == name
        ]
