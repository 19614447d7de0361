"""Leadership transfer.

The leader stops accepting commands, lets the successor catch up completely, and then tells it to
campaign. If the successor does not take over in time, the transfer is aborted and the leader
resumes.

Invariant: a leader that cannot serve does not keep the leadership from a voter that can. A leader
that is still applying older entries yields only to a voter that has applied them all, so the
leadership does not pass back and forth between servers that are behind.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from distinv.core.progress import Mode
from distinv.core.replica import Replica
from distinv.entry import NodeId
from distinv.wire.messages import TransferRequest

if TYPE_CHECKING:  # The leader imports this module.
    from distinv.core.leader import Leader


_DOUBLINGS_MAX = 3


class LeadershipTransfer:
    def __init__(self, node: Replica, leader: Leader) -> None:
        self._node = node
        self._leader = leader
        self.target: NodeId | None = None
        self.until: int | None = None
        """Deadline of the current phase of the transfer, or None."""
        self.ordered = False
        self._ordered_at = 0
        self._since = node.now

    @property
    def successor(self) -> NodeId | None:
        """The server that has been asked to take over, or None."""
        return self.target if self.ordered else None

    @property
    def timeout_us(self) -> int:
        """Timeout for each phase of the transfer: catching up, and campaigning.

        The timeout allows for four disk writes: two for queued commands and two for promises. It
        assumes that the successor's disk is as fast as the local disk. In case that is wrong, each
        failed transfer doubles the timeout, up to a factor of eight.
        """
        node = self._node
        failed = 0 if self.target is None else node.transfer_backoff.times(self.target) - 1
        return node.with_writes_us(node.timing.transfer_us, 4) << min(failed, _DOUBLINGS_MAX)

    def begin(self, target: NodeId | None) -> None:
        """Start a transfer to `target`, or to the best successor if `target` is None."""
        node = self._node
        if self.target is not None:
            return
        if target is None:
            target = self.best_successor()
        if target is None or target not in self.successors():
            node.log_message("no server is available to transfer leadership to", "warning")
            return
        node.log_message(f"transferring leadership to {node.name_of(target)}")
        node.transfer_backoff.on_attempt(target, node.now)
        self.target = target
        self.until = node.now + self.timeout_us
        # Backdate the last request, so that `advance` can send the first one without delay.
        self.ordered, self._ordered_at = False, node.now - node.timing.heartbeat_us
        self.advance()

    def successors(self) -> list[NodeId]:
        """Return the other voters that could take over as leader.

        Only the latest voter set counts, because voters outside it are about to lose their votes.
        A withdrawn server would only hand leadership back.
        """
        node = self._node
        current = node.membership.current()
        assert current is not None, "the leader has no voter set"
        return [
            peer
            for peer in node.other_voters()
            if peer in current.ids and not node.damaged.get(peer)
        ]

    def best_successor(self, among: Collection[NodeId] | None = None) -> NodeId | None:
        """Return the best successor among the reachable voters, or None.

        In order of importance, a good successor has not just failed to take over, responded to the
        last heartbeats, is not leaving, has no backlog, has a correct clock, and has the most log
        entries.
        """
        node, leader = self._node, self._leader
        responsive_since, recent = (
            node.now - 2 * node.timing.heartbeat_us,
            node.now - node.timing.quorum_us,
        )
        ranked = []
        for peer in self.successors() if among is None else among:
            progress = leader.progress_of(peer)
            assert progress is not None, "the leader has no progress record for a voter"
            if progress.last_heard > recent:
                may_retry = node.transfer_backoff.may_repeat(peer, node.now)
                alive, stays = (
                    progress.last_heard > responsive_since,
                    not leader.changes.wants_to_leave(peer),
                )
                clock_agrees = node.clocks.agree_with_majority(peer, node.sets)
                is_current = not self.is_catching_up(peer)
                ranked.append(
                    (may_retry, alive, stays, is_current, clock_agrees, progress.verified, peer)
                )
        return max(ranked)[-1] if ranked else None

    def begin_for_better_clock(self) -> None:
        """Transfer leadership to a server whose clock agrees with a majority, if there is one.

        Do nothing until the leader knows which servers are leaving. Otherwise it might choose a
        leaving server, which would hand leadership straight back.
        """
        node = self._node
        sets = node.sets
        if node.now < self._leader.leavers_known_at:
            return
        better = [
            peer
            for peer in self.successors()
            if node.clocks.agree_with_majority(peer, sets) and self._is_eligible(peer)
        ]
        if better:
            self.begin(self.best_successor(better))

    def maybe_preempt(self) -> None:
        """If `preempt` is set, transfer leadership to an eligible server with a higher id."""
        node = self._node
        settled = node.now - self._since > node.timing.suspect_ceiling_us
        if not node.preempt or self.target is not None or not self._leader.serving or not settled:
            return
        for peer in reversed(self.successors()):
            # A server with a wrong clock would transfer leadership back.
            clock_agrees = node.clocks.agree_with_majority(peer, node.sets)
            if peer > node.self_id and clock_agrees and self._is_eligible(peer):
                self.begin(peer)
                return

    def maybe_yield(self, serve_from: int) -> None:
        """Transfer leadership if another voter can serve clients, and this server cannot.

        This server must apply the entry `serve_from` before it serves.
        """
        node = self._node
        # `serve_from` is normally this leader's no-op, for which every new leader has to wait. Only
        # the committed entries before it are a backlog.
        has_backlog = node.applied < min(node.commit_emitted, serve_from - 1)
        if not node.withdrawn and not has_backlog:
            return
        fit = [peer for peer in self.successors() if self._is_eligible(peer)]
        # A withdrawn leader cannot serve at all, so any eligible voter is better. A leader with a
        # backlog yields only to a voter that has applied what this server still lacks.
        if not node.withdrawn:
            fit = [peer for peer in fit if self._has_applied(peer, serve_from)]
        if fit and self.target is None:
            self.begin(self.best_successor(fit))
            node.postpone_backlog()

    def _has_applied(self, peer: NodeId, index: int) -> bool:
        progress = self._leader.progress_of(peer)
        assert progress is not None, "the leader has no progress record for a voter"
        return progress.applied is not None and progress.applied >= index

    def is_catching_up(self, peer: NodeId) -> bool:
        """Return whether a running peer has reported a backlog that would keep it from serving."""
        node = self._node
        progress = self._leader.progress_of(peer)
        # A peer that has not reported `applied` yet is presumed to have no backlog.
        if progress is None or progress.applied is None or not self._leader.reaches(peer):
            return False
        limit_us = node.with_writes_us(node.timing.quorum_us, 4)
        return progress.backlog.exceeds(limit_us, node.now)

    def _is_eligible(self, peer: NodeId) -> bool:
        """Return whether the peer is a good target for an automatic leadership transfer.

        Clients wait during a transfer, so it should be likely to succeed. The peer must be
        responsive and up to date. It must not be leaving, and must not have failed a recent
        transfer.
        """
        node, progress = self._node, self._leader.progress_of(peer)
        assert progress is not None, "the leader has no progress record for a voter"
        alive = node.now - progress.last_heard < node.timing.suspect_floor_us
        fit = (
            alive and progress.mode is Mode.STREAM and not self._leader.changes.wants_to_leave(peer)
        )
        if not fit or self.is_catching_up(peer):
            return False
        return node.transfer_backoff.may_repeat(peer, node.now)

    def advance(self) -> None:
        """Tell the successor to take over once it has caught up completely."""
        node, target = self._node, self.target
        # Commands that were accepted before the transfer must be appended first. Leaving the role
        # would reject them.
        if target is None or self._leader.queued:
            return
        progress = self._leader.progress_of(target)
        if progress is None or progress.verified < node.log.last_index:
            return
        # The request may be lost, so it is repeated once per heartbeat. Only the first request
        # starts the timeout for the successor's campaign.
        if node.now - self._ordered_at >= node.timing.heartbeat_us:
            if not self.ordered:
                self.ordered, self.until = True, node.now + self.timeout_us
            self._ordered_at = node.now
            node.send(target, TransferRequest(self._leader.ballot))

    def on_time(self) -> None:
        node = self._node
        if self.until is not None and node.now >= self.until:
            node.log_message("the leadership transfer timed out; remaining leader", "warning")
            self.target = self.until = None
            self.ordered = False
            self._leader.changes.on_transfer_aborted()
        self.advance()
