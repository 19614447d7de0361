"""How a leader gives leadership to somebody else, in order.

It takes no more commands, lets its successor catch up with everything, and orders it to campaign.
One that has not taken over in time is given up, and the leader leads on.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from distinv.core.progress import Mode
from distinv.core.replica import Replica
from distinv.entry import NodeId
from distinv.wire.messages import TransferOrder

if TYPE_CHECKING:  # a part of the leader, which imports it
    from distinv.core.leader import Leader


_DOUBLINGS_MAX = 3


class HandOver:
    def __init__(self, node: Replica, leader: Leader) -> None:
        self._node = node
        self._leader = leader
        self.target: NodeId | None = None
        self.until: int | None = None
        """When the target has had its time."""
        self.ordered = False
        self._ordered_at = 0
        self._since = node.now

    @property
    def successor(self) -> NodeId | None:
        """Who has been ordered to take over."""
        return self.target if self.ordered else None

    @property
    def patience_us(self) -> int:
        """For each half: what is queued is two writes behind, and so are two promises.

        That is measured by the own disk. Who has failed to take over may have a slower one: it gets
        twice the time, up to eight times.
        """
        node = self._node
        failed = 0 if self.target is None else node.offers.times(self.target) - 1
        return node.with_writes_us(node.timing.transfer_us, 4) << min(failed, _DOUBLINGS_MAX)

    def begin(self, target: NodeId | None) -> None:
        """Hand over to `target`, without one to the best successor there is."""
        node = self._node
        if self.target is not None:
            return
        if target is None:
            target = self.best_successor()
        if target is None or target not in self.successors():
            node.tell("nobody to hand leadership over to", "warning")
            return
        node.tell(f"handing leadership over to {node.name_of(target)}")
        node.offers.made(target, node.now)
        self.target = target
        self.until = node.now + self.patience_us
        self.ordered, self._ordered_at = False, node.now - node.timing.heartbeat_us
        self.pursue()

    def successors(self) -> list[NodeId]:
        """The others in the last voter set. One that is only in the set before it loses its vote as
        soon as the change is committed: it would lead without one."""
        node = self._node
        current = node.membership.current()
        assert current is not None, "a leader without voters"
        return [peer for peer in node.other_voters() if peer in current.ids]

    def best_successor(self, among: Collection[NodeId] | None = None) -> NodeId | None:
        """Who has not just failed to take over, then who answered the last heartbeats, then who
        stays in the cluster, then whose clock is right, then who has most of the log."""
        node, leader = self._node, self._leader
        lately, recent = node.now - 2 * node.timing.heartbeat_us, node.now - node.timing.quorum_us
        ranked = []
        for peer in self.successors() if among is None else among:
            progress = leader.progress_of(peer)
            assert progress is not None, "a voter whom the leader does not serve"
            if progress.last_heard > recent:
                rested = node.offers.may_repeat(peer, node.now)
                alive, stays = progress.last_heard > lately, not leader.changes.wants_to_go(peer)
                right = node.clocks.agree_with_majority(peer, node.sets)
                ranked.append((rested, alive, stays, right, progress.verified, peer))
        return max(ranked)[-1] if ranked else None

    def leave_to_a_better_clock(self) -> None:
        """To somebody whose clock a majority shares; with nobody there, it leads on.

        Not before it has heard who wants to leave: that one would hand back.
        """
        node = self._node
        sets = node.sets
        if node.now < self._leader.heard_all_at:
            return
        better = [
            peer
            for peer in self.successors()
            if node.clocks.agree_with_majority(peer, sets) and self._may_be_offered(peer)
        ]
        if better:
            self.begin(self.best_successor(better))

    def maybe_give_way(self) -> None:
        """With `preempt`: a higher id takes over, in order, once it has everything and is alive."""
        node = self._node
        settled = node.now - self._since > node.timing.suspect_ceiling_us
        if not node.preempt or self.target is not None or not self._leader.serving or not settled:
            return
        for peer in reversed(self.successors()):
            right = node.clocks.agree_with_majority(peer, node.sets)  # else it would hand back
            if peer > node.self_id and right and self._may_be_offered(peer):
                self.begin(peer)
                return

    def _may_be_offered(self, peer: NodeId) -> bool:
        """Without a request only to who is alive, keeps up, stays in the cluster, and has not just
        failed to take over: nobody is served meanwhile."""
        node, progress = self._node, self._leader.progress_of(peer)
        assert progress is not None, "a voter whom the leader does not serve"
        alive = node.now - progress.last_heard < node.timing.suspect_floor_us
        fit = alive and progress.mode is Mode.STREAM and not self._leader.changes.wants_to_go(peer)
        return fit and node.offers.may_repeat(peer, node.now)

    def pursue(self) -> None:
        """Order the successor to take over, once it has everything."""
        node, target = self._node, self.target
        if target is None or self._leader.queued:
            return
        progress = self._leader.progress_of(target)
        if progress is None or progress.verified < node.log.last_index:
            return
        if node.now - self._ordered_at >= node.timing.heartbeat_us:
            if not self.ordered:
                self.ordered, self.until = True, node.now + self.patience_us
            self._ordered_at = node.now
            node.send(target, TransferOrder(self._leader.ballot))

    def on_time(self) -> None:
        node = self._node
        if self.until is not None and node.now >= self.until:
            node.tell("the hand-over did not happen: leading on", "warning")
            self.target = self.until = None
            self.ordered = False
            self._leader.changes.on_hand_over_called_off()
        self.pursue()
