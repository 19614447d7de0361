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

from collections import deque
from typing import TYPE_CHECKING, NamedTuple

from attrs import define, evolve

from distinv.core.autopilot import Member, best_voters
from distinv.core.bootstrap import odd_voters
from distinv.core.events import AdminResult, MembersChanged, VoteChange
from distinv.core.progress import FollowerProgress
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


class _CommitSample(NamedTuple):
    time: int
    commit: int


class Reconfiguration:
    """Manages the voter set on behalf of a leader, from the leader's first commit until it steps
    down.
    """

    def __init__(self, node: Replica, leader: Leader) -> None:
        self._node = node
        self._leader = leader
        self._since = node.now
        self._next_check_at = node.now + node.timing.autopilot_us
        self._commits = deque([_CommitSample(node.now, node.log.last_index)])
        """The commit index at each recent heartbeat, oldest first.

        A follower is keeping up if it has stored everything that was committed at the oldest one.
        """
        self._readiness = Readiness(node, leader)
        self.voter_entries_stored: dict[NodeId, int] = {}
        """The index of the newest voter entry that each server had stored at the last heartbeat."""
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
        node = self._node
        server = request.server
        rejection = self._check_request(server, votes=request.votes)
        if rejection is None and not request.confirmed and self._would_leave_too_few(request):
            # A new leader may not have discovered the learner that could replace the voter yet.
            rejection = TOO_FEW_VOTERS if self._settled else "not_yet"
        # The removal will be requested again, so the server is a poor successor in the meantime.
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
            # Only a new request gets here. Repeating a confirmed removal without `--yes` must not
            # undo its confirmation.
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
        """Return the reason why a server cannot be promoted or removed now, or None."""
        node = self._node
        leader = self._leader
        if not leader.serving or node.log.dissolved is not None:
            return "no_leader"
        if len(self.requests) >= node.limits.servers_max:
            return "overloaded"
        known = server == node.self_id or leader.progress_of(server) is not None
        if not known:
            # A new leader knows only the voters until the learners have joined it.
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
        """Return the reason why a learner cannot become a voter, or None."""
        maximum = self._node.limits.voters_max
        voting = self._voting()
        if server in self._node.damaged:
            return self._damage_error(server)
        if len(voting) >= maximum:
            return f"the cluster already has the maximum of {maximum} voters"
        others = self._others_than(server)
        other_voters = [member for member in others if member.votes]
        # With 3 voters, a single learner makes 4 servers, which still have only 3 seats. A second
        # learner makes 5, and both can be promoted.
        if odd_voters(len(others) + 1, maximum) > len(other_voters):
            return None  # The next voter set has a free seat.
        odd = (
            f"the cluster has {len(voting)} voters, and adding this server would make an even "
            "number. Start another server first, so that both can be promoted"
        )
        lagging = [voter.node for voter in other_voters if not voter.healthy]
        if lagging:
            name = self._leader.name_of(lagging[0])
            odd += f"; or remove the lagging voter {name} so that this server can replace it"
        return odd if self._settled else "not_yet"

    def _would_leave_too_few(self, request: VoteChange) -> bool:
        """Return whether a removal would leave fewer than `voters_min` voters."""
        voting = self._voting()
        minimum = self._node.limits.voters_min
        if request.votes or request.server not in voting or len(voting) < minimum:
            return False
        # The set keeps an odd size, so removing one of 3 voters leaves 1, unless a learner can take
        # its seat.
        return odd_voters(len(self._others_than(request.server)), len(voting)) < minimum

    def _others_than(self, server: NodeId) -> list[Member]:
        """Return the members that could vote in future, apart from `server`."""
        return [
            member
            for member in self._members()
            if member.node != server and not member.leaving and not member.gone
        ]

    def transfer(self, request_id: int, target: NodeId | None) -> None:
        """Start a leadership transfer. The response is sent when the transfer finishes."""
        node = self._node
        leader = self._leader
        if target == node.self_id:
            node.emit(AdminResult(request_id, True, ""))
            return
        if target is not None and leader.transfer.is_catching_up(target):
            node.emit(AdminResult(request_id, False, "not_yet"))  # It would hand leadership back.
            return
        in_progress = leader.transfer.target
        leader.transfer.begin(target)
        # `begin` does not change the target of a transfer in progress. A request that names the
        # same target, or none, can share that transfer's result.
        if in_progress is not None and target not in (None, in_progress):
            node.emit(AdminResult(request_id, False, "not_yet"))
        elif not leader.transferring:
            # `begin` has found no successor that can take over.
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
        transfer = self._leader.transfer
        done = transfer.ordered and self._node.promised.node == transfer.target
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
        """Return the latest voter set in the log, whether it is committed or not."""
        current = self._node.membership.current()
        return current.ids if current is not None else ()

    def deadline(self) -> int:
        return self._next_check_at

    def on_time(self) -> None:
        """Do the periodic work. The requests and the autopilot have a slower timer of their own."""
        node = self._node
        self._sample_commit()
        self._report_stored_entries()
        self._append_again()
        if node.now < self._next_check_at:
            return
        self._next_check_at = node.now + node.timing.autopilot_us
        self._settle_requests()
        self._run_autopilot()

    def _sample_commit(self) -> None:
        """Record the commit index once per heartbeat, back to the lag that a follower may have.

        That lag is a second plus two disk writes, because an entry may wait for one write before
        its own begins. Otherwise, no learner of a busy cluster with slow disks would ever vote.
        """
        node = self._node
        if node.now - self._commits[-1].time < node.timing.heartbeat_us:
            return
        self._commits.append(_CommitSample(node.now, node.commit))
        allowed_lag_us = node.with_writes_us(node.timing.autopilot_us, 2)
        while self._commits[1].time <= node.now - allowed_lag_us:
            self._commits.popleft()

    def _report_stored_entries(self) -> None:
        """Emit `MembersChanged` once any server has stored a voter set.

        A new voter waits for this news before it reports that it is ready. The leader counts too,
        because its own disk can be the slowest.
        """
        node = self._node
        last_stored = {peer: progress.verified for peer, progress in self._leader.followers}
        last_stored[node.self_id] = node.durability.durable_index
        stored = {
            server: max((index for index in node.log.voter_indexes if index <= last), default=0)
            for server, last in last_stored.items()
        }
        if stored != self.voter_entries_stored:
            self.voter_entries_stored = stored
            node.emit(MembersChanged())

    def _may_append_voters(self) -> bool:
        """Return whether a voter entry may be appended. Only one may be uncommitted at a time."""
        # A leader that serves has committed its no-op, which must precede any change. A further
        # entry would delay a transfer, whose successor must catch up completely.
        if not self._leader.serving or self._leader.transferring or self.in_progress:
            return False
        return self._node.log.dissolved is None  # A dissolved cluster has nothing left to vote on.

    def _append_again(self) -> None:
        """Append the latest voter set a second time, as soon as it is committed."""
        current = self._node.membership.current()
        if self._may_append_voters() and not self._appended_twice and current is not None:
            self._leader.append_voters(encode_voters(current))

    def _run_autopilot(self) -> None:
        """Propose a better voter set, if there is one."""
        node = self._node
        if not self._may_append_voters():
            return
        if node.self_id not in self._voting():
            self._leader.transfer.begin(None)  # The previous leader removed this server.
            return
        members = self._members()
        best = self._best(members)
        if len(best) < min(node.limits.voters_min, len(self._voting())):
            # The intended replacement for a removed voter has disappeared, so keep that voter.
            members = [self._without_unconfirmed_removal(member) for member in members]
            best = self._best(members)
        if best == self._voting():
            best = self._with_old_id_exchanged(members)
        if node.self_id in best:
            self._move_toward(best)
        else:
            self._prepare_own_removal(members, best)

    def _with_old_id_exchanged(self, members: list[Member]) -> tuple[NodeId, ...]:
        """Return the current voters, with a ready learner in place of one that may be an old id.

        The names may match by coincidence, so the set must keep its size.
        """
        current = self._voting()
        old_id = next(filter(self._leader.replacements.may_be_old_id, current), None)
        if old_id is None:
            return current
        assumed = [evolve(each, gone=True) if each.node == old_id else each for each in members]
        best = self._best(assumed)
        return best if len(best) == len(current) else current

    def _without_unconfirmed_removal(self, member: Member) -> Member:
        """Return a member as staying if it is another voter whose removal was not confirmed."""
        is_other_voter = member.votes and member.node != self._node.self_id
        if is_other_voter and member.node in self._unconfirmed:
            return evolve(member, leaving=False)
        return member

    def _prepare_own_removal(self, members: list[Member], best: tuple[NodeId, ...]) -> None:
        """Take the next step toward `best`, a voter set without this leader.

        The leader first makes the change that the other servers need, since some of them may be
        leaving too. It then transfers leadership to a server that is staying, which removes it.
        """
        leader = self._leader
        own, *others = members
        with_leader = self._best([evolve(own, leaving=False), *others])
        # A set in which every voter is leaving, such as this leader alone, would have no successor.
        has_staying_voter = any(not self.is_leaving(voter) for voter in with_leader)
        if with_leader != self._voting() and has_staying_voter:
            self._move_toward(with_leader)
            return
        staying = [peer for peer in leader.transfer.successors() if not self.wants_to_leave(peer)]
        successor = leader.transfer.best_successor(staying)
        if successor is None:
            # No voter can take over yet. A new one does so as soon as the change is committed.
            self._move_toward(best)
        elif self._node.now < leader.leavers_known_at:
            # The successor may also be leaving and not have informed this leader yet. The two
            # would then transfer leadership back and forth forever.
            self._next_check_at = leader.leavers_known_at
        else:
            leader.transfer.begin(successor)

    def _move_toward(self, voters: tuple[NodeId, ...]) -> None:
        """Propose a voter set if it is new and its servers prove ready. Otherwise, wait."""
        node = self._node
        current = self._voting()
        shrinks = len(voters) < len(current)
        if voters == current:
            self._readiness.forget()
        elif shrinks and self._readiness.testing:
            # The replacement is still performing its test write.
            self._next_check_at = node.now + node.timing.heartbeat_us
        elif shrinks and not self._settled:
            self._readiness.forget()  # A replacement may not have discovered this leader yet.
        elif self._readiness.probe(voters, current):
            self._readiness.forget()
            self._propose(voters)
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
        """Return the autopilot's input: this leader first, then the voters and usable learners."""
        node = self._node
        leader = self._leader
        voting = self._voting()
        members = [
            Member(node.self_id, node.self_id in voting, leaving=self.is_leaving(node.self_id))
        ]
        for peer in sorted({*voting, *leader.peers} - {node.self_id}):
            progress = leader.progress_of(peer)
            assert progress is not None, "the leader has no progress record for a voter"
            votes = peer in voting
            is_usable = leader.reaches(peer) and peer not in node.damaged
            # A silent or damaged voter still has its seat, but such a learner is no replacement.
            if votes or is_usable:
                members.append(self._describe(peer, progress, votes=votes))
        return members

    def _describe(self, peer: NodeId, progress: FollowerProgress, *, votes: bool) -> Member:
        """Return the autopilot's view of another server."""
        node = self._node
        leader = self._leader
        is_long_silent = node.now - progress.last_heard > node.timing.evict_after_us
        is_responsive = leader.reaches(peer)
        keeps_up = progress.verified >= self._commits[0].commit
        has_passed_probation = progress.streams_for_us(node.now) >= self._probation_us(peer)
        # A voter that abstains keeps its vote until it is removed.
        stays_learner = not votes and self._abstains(peer)
        return Member(
            peer,
            votes,
            gone=is_long_silent or leader.replacements.is_replaced(peer),
            responsive=is_responsive,
            healthy=is_responsive and keeps_up,
            ready=has_passed_probation and keeps_up,
            leaving=self.is_leaving(peer) or stays_learner,
        )

    def _probation_us(self, learner: NodeId) -> int:
        """Return how long a learner must have kept up before it is promoted."""
        if any(request.votes and request.server == learner for request in self.requests):
            return 0  # An operator is waiting for the promotion.
        for voter in self._voting():
            if self.is_leaving(voter) or self._leader.replacements.is_replaced(voter):
                return 0  # The cluster needs a replacement now.
        return self._node.timing.promote_after_us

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
        is_promotion_requested = self._requested_votes.get(server) is True
        progress = self._leader.progress_of(server)
        if progress is None or is_promotion_requested:
            return False
        return progress.abstains is not False  # None means that the learner has not said yet.

    def _propose(self, voters: tuple[NodeId, ...]) -> None:
        """Append a new voter set, with the servers' names, and log the change."""
        node = self._node
        leader = self._leader
        current = node.membership.current()
        assert current is not None
        names = {voter.node: voter.name for voter in current.voters}
        # A restored cluster names its first voter after the data directory. A replacement for this
        # server takes over its vote only if the log has the real name.
        names[node.self_id] = node.server_name
        chosen = VoterSet(
            current.cluster_name,
            current.cluster_id,
            tuple([Voter(voter, names.get(voter) or leader.name_of(voter)) for voter in voters]),
        )
        node.log_message(f"proposing a new set of {len(voters)} voters: {self._changes_to(voters)}")
        leader.append_voters(encode_voters(chosen))

    def _changes_to(self, voters: tuple[NodeId, ...]) -> str:
        """Describe how a voter set differs from the latest one."""
        before = set(self._voting())
        after = set(voters)
        added = [self._leader.name_of(server) for server in sorted(after - before)]
        removed = [self._node.name_of(server) for server in sorted(before - after)]
        changes = []
        if added:
            changes.append(f"adding {', '.join(added)}")
        if removed:
            changes.append(f"removing {', '.join(removed)}")
        return "; ".join(changes)

    # --- pending requests ---------------------------------------------------------------------

    def on_commit(self) -> None:
        """Recheck the pending requests after any server's commit index has advanced."""
        self._settle_requests()

    def _settle_requests(self) -> None:
        """Answer the requests that are fulfilled or overdue, and remind the removed servers."""
        node = self._node
        for request in list(self.requests):
            is_voter = request.server in self._voting()
            is_decided = is_voter == request.votes and self._is_known_committed()
            is_own_removal = request.server == node.self_id and not request.votes
            if is_own_removal and not node.is_voter(node.self_id):
                # No other server notifies the leader of its removal.
                node.abstain(node.voters_index, stop=request.stop)
                # The removal is confirmed only once a restart would keep it (see `abstention.py`),
                # unless the server is about to stop.
                is_decided = is_decided and node.abstains
            must_notify = is_decided and not is_voter and self._unaware_of_removal(request.server)
            if is_decided and not must_notify:
                self._grant(request)
            elif node.now >= request.until:
                self.requests.remove(request)
                node.emit(AdminResult(request.request_id, False, "not_yet"))
            elif must_notify and node.now - request.notified_at >= node.timing.heartbeat_us:
                request.notified_at = node.now
                node.send(request.server, Removed(request.stop, node.voters_index))

    def _grant(self, request: _VoteRequest) -> None:
        """Report that a request is fulfilled, and let a server that asked to leave stop."""
        node = self._node
        self.requests.remove(request)
        if request.stop and request.server != node.self_id:
            node.send(request.server, Removed(True, node.voters_index))
        node.emit(AdminResult(request.request_id, True, ""))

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
        # A restart can erase a commit index. Only the second entry proves the commit from the log.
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
        has_open_request = any(request.server == peer for request in self.requests)
        if peer not in self._voting() and not has_open_request:
            self._requested_votes.pop(peer, None)
