"""Checks that the members of a proposed voter set are able to vote right now.

The leader's information may be stale, for example after a pause or a loss of contact. A follower
may also respond although its disk has stalled. If the leader made such servers voters, the cluster
could get stuck, because undoing the change would need their votes.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from distinv.core.quorum import is_quorum
from distinv.core.replica import Replica
from distinv.entry import NodeId

if TYPE_CHECKING:  # The leader imports this module.
    from distinv.core.leader import Leader


class Readiness:
    """Checks whether the servers in a proposed voter set are available. The leader polls until they
    are.
    """

    def __init__(self, node: Replica, leader: Leader) -> None:
        self._node = node
        self._leader = leader
        self._wanted: tuple[NodeId, ...] = ()
        """The voter set being checked; empty if there is none."""
        self._round = 0
        """The heartbeat round that started this check. Replies to earlier rounds do not count."""
        self._sent_at = node.now
        self._timeout_us = 0
        self._tested: tuple[NodeId, ...] = ()
        """The proposed voter set for which the test entry was appended. This value is kept even if
        the leader briefly considers another set.
        """
        self._test_index = 0
        """Index of the test entry. A server that acknowledges it has proved that it can write."""
        self._tested_at = node.now

    def forget(self) -> None:
        """Stop checking the proposed voter set."""
        self._wanted = ()

    @property
    def testing(self) -> bool:
        """Whether the new voters may still be writing the test entry."""
        node = self._node
        return bool(self._tested) and node.now - self._tested_at <= node.timing.autopilot_us

    def probe(self, voters: tuple[NodeId, ...], present: tuple[NodeId, ...]) -> bool:
        """Probe the members of a proposed voter set, and return whether the set is ready.

        `voters` is the proposed set and `present` is the current set. The proposed set is ready
        when a majority of each set has responded, and every new voter has responded and written an
        entry. Only responses since the start of the check count.
        """
        node, timing = self._node, self._node.timing
        newcomers = set(voters) - set(present)
        if voters != self._wanted:
            self._wanted, self._timeout_us = voters, 3 * timing.heartbeat_us
            if newcomers:
                self._begin_test()
            self._start_round()
        elif node.now - self._sent_at > self._timeout_us:
            # Start a new round so that the responses stay fresh, but allow more time in case this
            # leader is paused often.
            self._timeout_us = min(2 * self._timeout_us, 2 * timing.quorum_us)
            self._start_round()
        # The leader counts itself only if its own disk works, since it must store the new set too.
        own_us = node.with_writes_us(3 * timing.heartbeat_us, 1)
        writes = node.durability.oldest_write_us(node.now) < own_us
        answered = [node.self_id] if writes else []
        for peer in sorted({*voters, *present}):
            progress = self._leader.progress_of(peer)
            if progress is not None and progress.round >= self._round:
                answered.append(peer)
        can_write = self._can_write(newcomers)
        if can_write and newcomers <= set(answered) and is_quorum([voters, present], answered):
            self._tested = ()
            return True
        if not writes:
            self._start_round()  # These responses will be stale when the local disk recovers.
        return False

    def _start_round(self) -> None:
        self._round, self._sent_at = self._leader.begin_round(), self._node.now

    def _begin_test(self) -> None:
        node = self._node
        old = node.now - self._tested_at > node.timing.promote_after_us
        if self._wanted != self._tested or old:
            self._tested, self._tested_at = self._wanted, node.now
            self._test_index = node.log.last_index + 1

    def _can_write(self, newcomers: Collection[NodeId]) -> bool:
        if newcomers and self._node.log.last_index < self._test_index:
            self._leader.tick(0)  # No other entry has been appended, so append an empty batch.
        found = [self._leader.progress_of(peer) for peer in newcomers]
        return all(each is not None and each.verified >= self._test_index for each in found)
