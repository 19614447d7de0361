"""Reconfiguration: the leader changes the voter set one committed entry at a time.

Each entry contains the whole new set. Before the leader appends a change, its own no-op and all
earlier changes must be committed. At most two sets are therefore active: the new set and the
previous set. (Raft's single-server changes originally lacked the no-op rule; see Ongaro's thesis,
chapter 4.) A new server remains a learner until it has kept up for a while.

A server can forget its commit index in a restart. If it then cannot tell that the new set is
committed, it needs a majority of the old voters again. To prevent this, the leader repeats each set
in a second entry once the set is committed, so that the log itself proves the commit. A removed
voter keeps running until a majority of the new set knows that this second entry is committed.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from typing import TYPE_CHECKING

from attrs import define, evolve

from distinv.core.autopilot import Member, best_voters
from distinv.core.bootstrap import odd_voters
from distinv.core.events import AdminResult, MembersChanged, VoteChange
from distinv.core.quorum import is_quorum
from distinv.core.readiness import Readiness
from distinv.core.replica import Replica
from distinv.entry import NodeId, Voter, VoterSet, encode_voters
from distinv.wire.messages import Removed

if TYPE_CHECKING:  # The leader imports this module.
    from distinv.core.leader import Leader


TOO_FEW_VOTERS = (
    "this would leave only one voter: the other servers would be learners, and the cluster "
    "would be unavailable whenever that voter is down. To proceed anyway, confirm with --yes or "
    "confirmed=True"
)


@define
class _VoteRequest:
    """A pending request to add a server to the voter set, or to remove it."""

    request_id: int
    server: NodeId
    votes: bool
    stop: bool
    until: int
    notified_at: int
    """Time at which the server was last notified of its removal."""


class Reconfiguration:
    """Manages the voter set on behalf of a leader, from the leader's first commit until it steps
    down.
    """

    def __init__(self, node: Replica, leader: Leader) -> None:
        self._node = node
        self._leader = leader
        self._since = node.now
        self._next_check_at = node.now + node.timing.autopilot_us
        self._commits = deque([(node.now, node.log.last_index)])
        """The commit index at each heartbeat of the last second, as (time, index) pairs.

        A follower is keeping up if it has stored everything that was committed a second ago.
        """
        self._readiness = Readiness(node, leader)
        self.voter_entries_stored: dict[NodeId, int] = {}
        """The number of voter entries that each follower had stored at the last heartbeat."""
        self.requests: list[_VoteRequest] = []
        self._transfers: list[int] = []
        """Ids of the requests that are waiting for a leadership transfer to finish."""
        self._unconfirmed: set[NodeId] = set()
        """Servers that the operator asked to remove without `--yes`. They are removed only if
        enough voters remain.
        """
        self._deferred: set[NodeId] = set()
        """Servers that could not be removed yet. The leader answered their removal requests with
        "not_yet".
        """
        self._requested_votes: dict[NodeId, bool] = {}
        """The changes that operators have requested, by server: True to promote, False to remove.

        A request is forgotten if its server falls silent. Later leaders do not inherit the
        requests, but learn of a removal from the removed server (`HeartbeatAck.abstains`).
        """

    # --- requests -----------------------------------------------------------------------------

    def change_vote(self, request: VoteChange) -> None:
        """Add or remove a voter, and respond once a majority of the new set knows about the
        change.
        """
        node, server = self._node, request.server
        rejection = self._check_request(server, votes=request.votes)
        if rejection is None and not request.confirmed and self._would_leave_too_few(request):
            rejection = TOO_FEW_VOTERS if self._settled else "not_yet"
        if rejection == "not_yet" and not request.votes:
            self._deferred.add(server)
        else:
            self._deferred.discard(server)
        if rejection is not None:
            if rejection == TOO_FEW_VOTERS and server in self._unconfirmed:
                # Cancel the earlier removal, because the intended replacement has disappeared.
                self._requested_votes.pop(server, None)
            node.emit(AdminResult(request.request_id, False, rejection))
            return
        if request.confirmed:
            self._unconfirmed.discard(server)
        elif not self.is_leaving(server):
            self._unconfirmed.add(server)
        self._requested_votes[server] = request.votes
        until = node.now + node.timing.admin_timeout_us
        self.requests.append(
            _VoteRequest(
                request.request_id,
                server,
                votes=request.votes,
                stop=request.stop,
                until=until,
                notified_at=node.now - node.timing.heartbeat_us,
            )
        )
        self._next_check_at = node.now
        self._settle_requests()

    def _check_request(self, server: NodeId, *, votes: bool) -> str | None:
        node, leader = self._node, self._leader
        if not leader.serving or node.log.dissolved is not None:
            return "no_leader"
        if len(self.requests) >= node.limits.servers_max:
            return "overloaded"
        known = server == node.self_id or leader.progress_of(server) is not None
        if not known:
            return "unknown_server" if self._settled else "not_yet"
        if not votes and not self._others_than(server):
            # The "not_yet" below gives learners time to discover a new leader.
            no_voter_left = (
                "cannot remove the only server that can vote. Start another server first, or "
                "simply stop this one"
            )
            return no_voter_left if self._settled else "not_yet"
        if votes and server not in self._voting():
            return self._check_promotion(server)
        return None

    def _check_promotion(self, server: NodeId) -> str | None:
        maximum, voting = self._node.limits.voters_max, self._voting()
        if server in self._node.damaged:
            return self._damage_error(server)
        if len(voting) >= maximum:
            return f"the cluster already has the maximum of {maximum} voters"
        others = self._others_than(server)
        if odd_voters(len(others) + 1, maximum) > sum(each.votes for each in others):
            return None
        odd = (
            f"the cluster has {len(voting)} voters, and adding this server would make an even "
            "number. Start another server first, so that both can be promoted"
        )
        silent = [
            self._leader.name_of(each.node) for each in others if each.votes and not each.healthy
        ]
        if silent:
            odd += f"; or remove the lagging voter {silent[0]} so that this server can replace it"
        return odd if self._settled else "not_yet"

    def _would_leave_too_few(self, request: VoteChange) -> bool:
        """Return whether a removal would leave fewer than `voters_min` voters."""
        voting, minimum = self._voting(), self._node.limits.voters_min
        if request.votes or request.server not in voting or len(voting) < minimum:
            return False
        return odd_voters(len(self._others_than(request.server)), len(voting)) < minimum

    def _others_than(self, server: NodeId) -> list[Member]:
        return [
            each
            for each in self._members()
            if each.node != server and not each.leaving and not each.gone
        ]

    def transfer(self, request_id: int, target: NodeId | None) -> None:
        """Start a leadership transfer. The response is sent when the transfer finishes."""
        node, leader = self._node, self._leader
        if target == node.self_id:
            node.emit(AdminResult(request_id, True, ""))
            return
        in_progress = leader.transfer.target
        leader.transfer.begin(target)
        if in_progress is not None and target not in (None, in_progress):
            node.emit(AdminResult(request_id, False, "not_yet"))
        elif not leader.transferring:
            node.emit(AdminResult(request_id, False, self._transfer_error(target)))
        elif len(self._transfers) >= node.limits.servers_max:
            node.emit(AdminResult(request_id, False, "overloaded"))
        else:
            self._transfers.append(request_id)

    def _transfer_error(self, target: NodeId | None) -> str:
        if target is None:
            return "no other voter is available to take over: start or promote another server first"
        if target in self._node.damaged:
            return self._damage_error(target)
        return f"{self._leader.name_of(target)} has no vote and cannot lead: promote it first"

    def _damage_error(self, server: NodeId) -> str:
        return f"the store of {self._leader.name_of(server)} needs repair; see `distinv status`"

    def on_transfer_aborted(self) -> None:
        for request_id in self._transfers:
            self._node.emit(AdminResult(request_id, False, "not_yet"))
        self._transfers.clear()

    def abandon(self) -> None:
        """Respond to all pending requests, because this leadership is ending.

        A transfer has succeeded if this server has promised the successor's ballot. All other
        requests must be repeated to the next leader, although changes that were already started may
        still take effect.
        """
        transfer, promised = self._leader.transfer, self._node.promised
        done = transfer.ordered and promised.node == transfer.target
        for request_id in self._transfers:
            self._node.emit(AdminResult(request_id, done, "" if done else "not_yet"))
        self._transfers.clear()
        for request in self.requests:
            self._node.emit(AdminResult(request.request_id, False, "not_yet"))
        self.requests.clear()

    # --- the voter set ------------------------------------------------------------------------

    @property
    def in_progress(self) -> bool:
        """Whether a voter set has been appended but is not known to be committed."""
        indexes = self._node.log.voter_indexes
        return bool(indexes) and indexes[-1] > self._node.commit

    @property
    def _appended_twice(self) -> bool:
        """Whether the latest voter set has been appended a second time.

        The leader repeats a set only after committing it, so the repetition proves the commit.
        """
        log = self._node.log
        last = [log.voters_at(index).ids for index in log.voter_indexes[-2:]]
        return len(last) < 2 or last[0] == last[1]

    def _voting(self) -> tuple[NodeId, ...]:
        current = self._node.membership.current()
        return current.ids if current is not None else ()

    def deadline(self) -> int:
        return self._next_check_at

    def on_time(self) -> None:
        node = self._node
        if node.now - self._commits[-1][0] >= node.timing.heartbeat_us:
            self._commits.append((node.now, node.commit))
            while self._commits[1][0] <= node.now - node.timing.autopilot_us:
                self._commits.popleft()
        self._report_stored_entries()
        self._append_again()
        if node.now < self._next_check_at:
            return
        self._next_check_at = node.now + node.timing.autopilot_us
        self._settle_requests()
        self._run_autopilot()

    def _report_stored_entries(self) -> None:
        """Emit `MembersChanged` once a follower has stored a voter set.

        A new voter waits for this news before it reports that it is ready.
        """
        indexes = self._node.log.voter_indexes
        stored = {
            peer: bisect_right(indexes, progress.verified)
            for peer, progress in self._leader.followers
        }
        if stored != self.voter_entries_stored:
            self.voter_entries_stored = stored
            self._node.emit(MembersChanged())

    def _append_again(self) -> None:
        """Append the latest voter set a second time, as soon as it is committed."""
        node, leader, current = self._node, self._leader, self._node.membership.current()
        busy = not leader.serving or leader.transferring or self.in_progress
        if (
            not busy
            and not self._appended_twice
            and node.log.dissolved is None
            and current is not None
        ):
            leader.append_voters(encode_voters(current))

    def _run_autopilot(self) -> None:
        """Propose a better voter set, if there is one."""
        node, leader = self._node, self._leader
        if not leader.serving or leader.transferring or self.in_progress:
            return
        if node.log.dissolved is not None:
            return  # A dissolved cluster has nothing left to vote on.
        if node.self_id not in self._voting():
            leader.transfer.begin(None)  # The previous leader removed this server.
            return
        members = self._members()
        best = self._best(members)
        if len(best) < min(node.limits.voters_min, len(self._voting())):
            # The intended replacement for a removed voter has disappeared, so keep that voter.
            kept = self._unconfirmed - {node.self_id}
            members = [
                evolve(each, leaving=False) if each.votes and each.node in kept else each
                for each in members
            ]
            best = self._best(members)
        if node.self_id not in best:
            # This leader is to be removed. It first makes the change that the other servers need,
            # since some of them may be leaving too. It then transfers leadership to a server that
            # is staying, which removes it. If only one voter remains, the other server takes over
            # as soon as the change is committed.
            own, *others = members
            with_leader = self._best([evolve(own, leaving=False), *others])
            staying = [
                peer for peer in leader.transfer.successors() if not self.wants_to_leave(peer)
            ]
            successor = leader.transfer.best_successor(staying)
            helps = with_leader != self._voting() and not all(map(self.is_leaving, with_leader))
            if not helps and successor is not None:
                if node.now < leader.leavers_known_at:
                    # The successor may also be leaving and not have informed this leader yet. The
                    # two would then transfer leadership back and forth forever.
                    self._next_check_at = leader.leavers_known_at
                    return
                leader.transfer.begin(successor)
                return
            best = with_leader if helps else best
        fewer = len(best) < len(self._voting())
        if fewer and self._readiness.testing:
            self._next_check_at = node.now + node.timing.heartbeat_us
            return  # The replacement is still performing its test write.
        if best == self._voting() or (fewer and not self._settled):
            self._readiness.forget()
        elif self._readiness.probe(best, self._voting()):
            self._readiness.forget()
            self._propose(best)
        else:
            self._next_check_at = node.now + node.timing.heartbeat_us

    def _best(self, members: list[Member]) -> tuple[NodeId, ...]:
        limits = self._node.limits
        return best_voters(
            members,
            self._node.self_id,
            voters_max=limits.voters_max,
            voters_min=limits.voters_min,
        )

    @property
    def _settled(self) -> bool:
        """Whether all learners have had time to discover this leader."""
        node = self._node
        return node.now - self._since > 4 * node.timing.beacon_unjoined_us

    def _members(self) -> list[Member]:
        node, leader = self._node, self._leader
        voting, timing = self._voting(), node.timing
        members = [
            Member(node.self_id, node.self_id in voting, leaving=self.is_leaving(node.self_id))
        ]
        wanted = [request.server for request in self.requests if request.votes]
        replacing = any(self.is_leaving(peer) or leader.is_replaced(peer) for peer in voting)
        for peer in sorted({*voting, *leader.peers} - {node.self_id}):
            progress = leader.progress_of(peer)
            votes = peer in voting
            assert progress is not None, "the leader has no progress record for a voter"
            silent_us = node.now - progress.last_heard
            if not votes and (silent_us > timing.quorum_us or peer in node.damaged):
                continue
            keeps_up = progress.verified >= self._commits[0][1]
            settled_us = 0 if replacing or peer in wanted else timing.promote_after_us
            members.append(
                Member(
                    peer,
                    votes,
                    gone=silent_us > timing.evict_after_us or leader.is_replaced(peer),
                    responsive=leader.reaches(peer),
                    healthy=leader.reaches(peer) and keeps_up,
                    ready=progress.streams_for_us(node.now) >= settled_us and keeps_up,
                    leaving=self.is_leaving(peer) or (not votes and self._abstains(peer)),
                )
            )
        return members

    def is_leaving(self, server: NodeId) -> bool:
        """Return whether this leader has accepted a request to remove the server."""
        return self._requested_votes.get(server) is False

    def wants_to_leave(self, server: NodeId) -> bool:
        """Return whether the server is leaving, or has asked to leave and was told to retry.

        A new leader tells servers to retry while it is still discovering the learners.
        """
        return self.is_leaving(server) or (server in self._deferred and not self._settled)

    def _abstains(self, server: NodeId) -> bool:
        """Return whether a learner must be left out of automatic promotion.

        A learner that an operator has removed must not be promoted automatically, but a new leader
        may not know about the removal. Every learner is therefore left out until it reports that it
        may vote, or until an operator asks to promote it.
        """
        progress = self._leader.progress_of(server)
        may = progress is not None and progress.abstains is not False
        return may and not self._requested_votes.get(server)

    def _propose(self, voters: tuple[NodeId, ...]) -> None:
        node, leader = self._node, self._leader
        current = node.membership.current()
        assert current is not None
        names = {voter.node: voter.name for voter in current.voters}
        # A restored cluster names its first voter after the data directory. A replacement for this
        # server takes over its vote only if the log has the real name.
        names[node.self_id] = node.server_name
        chosen = VoterSet(
            current.cluster_name,
            current.cluster_id,
            tuple([Voter(each, names.get(each) or leader.name_of(each)) for each in voters]),
        )
        before, after = set(self._voting()), set(voters)
        added = [leader.name_of(each) for each in sorted(after - before)]
        removed = [node.name_of(each) for each in sorted(before - after)]
        words = [f"adding {', '.join(added)}"] if added else []
        words += [f"removing {', '.join(removed)}"] if removed else []
        node.log_message(f"proposing a new set of {len(voters)} voters: {'; '.join(words)}")
        leader.append_voters(encode_voters(chosen))

    # --- pending requests ---------------------------------------------------------------------

    def on_commit(self) -> None:
        """Recheck the pending requests after any server's commit index has advanced."""
        self._settle_requests()

    def _settle_requests(self) -> None:
        node = self._node
        for request in list(self.requests):
            decided = (
                request.server in self._voting()
            ) is request.votes and self._is_known_committed()
            done = decided and (request.votes or not self._unaware_of_removal(request.server))
            if done or node.now >= request.until:
                self.requests.remove(request)
                if done and request.server == node.self_id and not request.votes:
                    # No other server will notify the leader of its own removal.
                    node.abstain(node.voters_index)
                elif done and request.stop:
                    node.send(request.server, Removed(True, node.voters_index))
                node.emit(AdminResult(request.request_id, done, "" if done else "not_yet"))
            elif decided and node.now - request.notified_at >= node.timing.heartbeat_us:
                request.notified_at = node.now
                node.send(request.server, Removed(request.stop, node.voters_index))

    def _unaware_of_removal(self, server: NodeId) -> bool:
        """Return whether a removed server is reachable but does not know of its removal yet.

        If this leader crashed now, no server would remember the removal, and the next leader might
        promote that server again.
        """
        progress = self._leader.progress_of(server)
        return progress is not None and self._leader.reaches(server) and not progress.abstains

    def _is_known_committed(self) -> bool:
        """Return whether a majority of the voters knows that the latest voter set is committed."""
        node = self._node
        index = node.log.voter_indexes[-1]
        knowing = [peer for peer in self._leader.peers if self._leader.commit_of(peer) >= index]
        known = node.commit >= index and is_quorum([self._voting()], [node.self_id, *knowing])
        return known and self._appended_twice

    def on_silent(self, peer: NodeId) -> None:
        """Forget any admin request about a learner that has gone silent, so that the learner can
        rejoin later.
        """
        self._requested_votes.pop(peer, None)

    def on_abstains(self, peer: NodeId) -> None:
        """Handle a peer's report of whether it abstains from voting.

        A removed peer remembers its own removal, so the leader can now forget the completed admin
        request.
        """
        self._settle_requests()
        if peer not in self._voting() and not any(each.server == peer for each in self.requests):
            self._requested_votes.pop(peer, None)
