"""How a leader changes who votes: one committed entry at a time, with the whole new set.

None is appended before the leader's own no-op is committed, nor while an earlier one may not be:
then the set before it and its own are the only ones in play (the rule that the single-server
changes of Raft lacked at first; Ongaro's thesis, chapter 4). A newcomer is a learner until it has
kept up for a while.

Once a set is committed, the leader appends it a second time. That one proves the first, in the log
itself: what a server knows to be committed it may forget with its process, and then it needs those
who voted before. So who is voted out goes on until the second is committed as well, and a majority
of the new set knows it.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from attrs import define, evolve

from distinv.core.autopilot import Member, best_voters
from distinv.core.birth import odd_voters
from distinv.core.events import RequestAnswered, VoteChange
from distinv.core.quorum import is_quorum
from distinv.core.readiness import Readiness
from distinv.core.replica import Replica
from distinv.entry import NodeId, Voter, VoterSet, encode_voters
from distinv.wire.messages import Dismissed

if TYPE_CHECKING:  # a part of the leader, which imports it
    from distinv.core.leader import Leader


FEW = (
    "then only one server votes: the others are copies, and nothing goes on without it. Confirm it "
    "(--yes, confirmed=True) if that is what you want"
)


@define
class _Requested:
    """Somebody wants a server to have no vote, or one."""

    ticket: int
    server: NodeId
    votes: bool
    stop: bool
    until: int
    told_at: int
    """When the server was told last that it is done."""


class Changes:
    """The leader's dealings with the voter set, from its first commit to the end of its office."""

    def __init__(self, node: Replica, leader: Leader) -> None:
        self._node = node
        self._leader = leader
        self._since = node.now
        self._look_at = node.now + node.timing.autopilot_us
        self._commits = deque([(node.now, node.log.last_index)])
        """The commit index at each heartbeat of the last second, with its time: who keeps up holds
        durably what was committed at the first of them."""
        self._readiness = Readiness(node, leader)
        self.requests: list[_Requested] = []
        self._transfers: list[int] = []
        """Tickets of those who wait for somebody else to lead."""
        self._unconfirmed: set[NodeId] = set()
        """Who shall lose its vote only if enough others vote without it."""
        self._put_off: set[NodeId] = set()
        """Who asked to lose its vote, and was told to ask again later."""
        self._wishes: dict[NodeId, bool] = {}
        """Who shall vote on request, and who shall not; until they fall silent. A removed server
        that knows of it says so itself, to the next leader as well (`HeartbeatAck.abstains`)."""

    # --- requests -----------------------------------------------------------------------------

    def change_vote(self, request: VoteChange) -> None:
        """Take or give a vote. Answered when a majority of the new set knows the outcome."""
        node, server = self._node, request.server
        refusal = self._refusal(server, votes=request.votes)
        if refusal is None and not request.confirmed and self._would_be_few(request):
            refusal = FEW if self._settled else "not_yet"
        if refusal == "not_yet" and not request.votes:
            self._put_off.add(server)
        else:
            self._put_off.discard(server)
        if refusal is not None:
            if refusal == FEW and server in self._unconfirmed:
                self._wishes.pop(server, None)  # it was to be replaced by somebody who has gone
            node.emit(RequestAnswered(request.ticket, False, refusal))
            return
        if request.confirmed:
            self._unconfirmed.discard(server)
        elif not self.is_leaving(server):
            self._unconfirmed.add(server)
        self._wishes[server] = request.votes
        until = node.now + node.timing.order_us
        self.requests.append(
            _Requested(
                *(request.ticket, server, request.votes, request.stop, until),
                told_at=node.now - node.timing.heartbeat_us,
            )
        )
        self._look_at = node.now
        self._settle_requests()

    def _refusal(self, server: NodeId, *, votes: bool) -> str | None:
        node, leader = self._node, self._leader
        if not leader.serving or node.log.dissolved is not None:
            return "no_leader"
        if len(self.requests) >= node.limits.servers_max:
            return "overloaded"
        known = server == node.self_id or leader.progress_of(server) is not None
        if not known:
            return "unknown_server" if self._settled else "not_yet"
        if not votes and not self._others_than(server):
            # Who does not vote has to find a new leader first.
            nobody = (
                "nobody else could vote: without it there is no cluster. Start another server "
                "first, or just stop this one"
            )
            return nobody if self._settled else "not_yet"
        if votes and server not in self._voting():
            return self._no_seat_for(server)
        return None

    def _no_seat_for(self, server: NodeId) -> str | None:
        most, voting = self._node.limits.voters_max, self._voting()
        if len(voting) >= most:
            return f"{most} servers vote already"
        others = self._others_than(server)
        if odd_voters(len(others) + 1, most) > sum(each.votes for each in others):
            return None
        odd = (
            f"{len(voting)} of the servers that are here vote, and with this one it would be an "
            "even number: start another server first, which gets a vote with it"
        )
        silent = [
            self._leader.name_of(each.node) for each in others if each.votes and not each.works
        ]
        if silent:
            odd += f"; or remove {silent[0]}, which does not keep up: then this one gets its vote"
        return odd if self._settled else "not_yet"

    def _would_be_few(self, request: VoteChange) -> bool:
        """It takes a vote that nobody who is there will have instead."""
        voting, least = self._voting(), self._node.limits.voters_min
        if request.votes or request.server not in voting or len(voting) < least:
            return False
        return odd_voters(len(self._others_than(request.server)), len(voting)) < least

    def _others_than(self, server: NodeId) -> list[Member]:
        return [
            each
            for each in self._members()
            if each.node != server and not each.leaving and not each.gone
        ]

    def transfer(self, ticket: int, target: NodeId | None) -> None:
        """Hand leadership over; answered when it is."""
        node, leader = self._node, self._leader
        if target == node.self_id:
            node.emit(RequestAnswered(ticket, True, ""))
            return
        under_way = leader.hand_over.target
        leader.transfer_to(target)
        if under_way is not None and target not in (None, under_way):
            node.emit(RequestAnswered(ticket, False, "not_yet"))
        elif not leader.handing_over:
            node.emit(RequestAnswered(ticket, False, self._why_not_to(target)))
        elif len(self._transfers) >= node.limits.servers_max:
            node.emit(RequestAnswered(ticket, False, "overloaded"))
        else:
            self._transfers.append(ticket)

    def _why_not_to(self, target: NodeId | None) -> str:
        if target is None:
            return "no other server that votes is there to take over: start one, or promote one"
        return f"{self._leader.name_of(target)} has no vote, and cannot lead: promote it first"

    def on_hand_over_called_off(self) -> None:
        for ticket in self._transfers:
            self._node.emit(RequestAnswered(ticket, False, "not_yet"))
        self._transfers.clear()

    def abandon(self) -> None:
        """This leadership ends: the next leader has to be asked, unless the successor has this
        server's promise. What was begun may yet be carried out."""
        hand_over, promised = self._leader.hand_over, self._node.promised
        done = hand_over.ordered and promised.node == hand_over.target
        for ticket in self._transfers:
            self._node.emit(RequestAnswered(ticket, done, "" if done else "not_yet"))
        self._transfers.clear()
        for request in self.requests:
            self._node.emit(RequestAnswered(request.ticket, False, "not_yet"))
        self.requests.clear()

    # --- the voter set ------------------------------------------------------------------------

    @property
    def under_way(self) -> bool:
        """A change is appended and not known committed."""
        indexes = self._node.log.voter_indexes
        return bool(indexes) and indexes[-1] > self._node.commit

    @property
    def _proved(self) -> bool:
        """The last voter set stands in the log twice: see the module."""
        log = self._node.log
        last = [log.voters_at(index).ids for index in log.voter_indexes[-2:]]
        return len(last) < 2 or last[0] == last[1]

    def _voting(self) -> tuple[NodeId, ...]:
        current = self._node.membership.current()
        return current.ids if current is not None else ()

    def deadline(self) -> int:
        return self._look_at

    def on_time(self) -> None:
        node = self._node
        if node.now - self._commits[-1][0] >= node.timing.heartbeat_us:
            self._commits.append((node.now, node.commit))
            while self._commits[1][0] <= node.now - node.timing.autopilot_us:
                self._commits.popleft()
        self._prove()
        if node.now < self._look_at:
            return
        self._look_at = node.now + node.timing.autopilot_us
        self._settle_requests()
        self._look()

    def _prove(self) -> None:
        """Append the last voter set once more, as soon as it is committed."""
        node, leader, current = self._node, self._leader, self._node.membership.current()
        busy = not leader.serving or leader.handing_over or self.under_way
        if not busy and not self._proved and node.log.dissolved is None and current is not None:
            leader.append_voters(encode_voters(current))

    def _look(self) -> None:
        """Is another voter set better than this one? Then propose it."""
        node, leader = self._node, self._leader
        if not leader.serving or leader.handing_over or self.under_way:
            return
        if node.log.dissolved is not None:
            return  # there is nothing left to vote on
        if node.self_id not in self._voting():
            leader.transfer_to(None)  # voted out by the leader before
            return
        members = self._members()
        best = self._best(members)
        if len(best) < min(node.limits.voters_min, len(self._voting())):
            # Whoever was to take the place of a removed one has gone: that one stays.
            kept = self._unconfirmed - {node.self_id}
            members = [
                evolve(each, leaving=False) if each.votes and each.node in kept else each
                for each in members
            ]
            best = self._best(members)
        if node.self_id not in best:
            # First the change that the others need, some of whom may want to go as well. Then a
            # successor who stays lets this one go. Where there is one seat only, it is the other's
            # as soon as that is committed.
            own, *others = members
            beside = self._best([evolve(own, leaving=False), *others])
            stay = [peer for peer in leader.hand_over.successors() if not self.wants_to_go(peer)]
            successor = leader.hand_over.best_successor(stay)
            helps = beside != self._voting() and not all(map(self.is_leaving, beside))
            if not helps and successor is not None:
                if node.now < leader.heard_all_at:
                    # The successor may want to leave as well, and not have said so to this leader:
                    # they would hand over to each other for ever.
                    self._look_at = leader.heard_all_at
                    return
                leader.transfer_to(successor)
                return
            best = beside if helps else best
        fewer = len(best) < len(self._voting())
        if fewer and self._readiness.testing:
            self._look_at = node.now + node.timing.heartbeat_us
            return  # who shall take the place is at its first write
        if best == self._voting() or (fewer and not self._settled):
            self._readiness.forget()
        elif self._readiness.probe(best, self._voting()):
            self._readiness.forget()
            self._propose(best)
        else:
            self._look_at = node.now + node.timing.heartbeat_us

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
        """Whoever receives the log has had time to find this leader."""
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
            assert progress is not None, "a voter whom the leader does not serve"
            silent_us = node.now - progress.last_heard
            if not votes and silent_us > timing.quorum_us:
                continue
            keeps_up = progress.verified >= self._commits[0][1]
            settled_us = 0 if replacing or peer in wanted else timing.promote_after_us
            members.append(
                Member(
                    peer,
                    votes,
                    gone=silent_us > timing.evict_after_us or leader.is_replaced(peer),
                    heard=leader.reaches(peer),
                    works=leader.reaches(peer) and keeps_up,
                    ready=progress.streams_for_us(node.now) >= settled_us and keeps_up,
                    leaving=self.is_leaving(peer) or (not votes and self._abstains(peer)),
                )
            )
        return members

    def is_leaving(self, server: NodeId) -> bool:
        """It shall have no vote any more, by a request to this leader."""
        return self._wishes.get(server) is False

    def wants_to_go(self, server: NodeId) -> bool:
        """The same, or it will ask again as soon as this leader knows who else is there."""
        return self.is_leaving(server) or (server in self._put_off and not self._settled)

    def _abstains(self, server: NodeId) -> bool:
        """It was removed by a request of which only itself may know, and by none called back."""
        progress = self._leader.progress_of(server)
        may = progress is not None and progress.abstains is not False
        return may and not self._wishes.get(server)

    def _propose(self, voters: tuple[NodeId, ...]) -> None:
        node, leader = self._node, self._leader
        current = node.membership.current()
        assert current is not None
        names = {voter.node: voter.name for voter in current.voters}
        chosen = VoterSet(
            current.cluster_name,
            current.cluster_id,
            tuple([Voter(each, names.get(each) or leader.name_of(each)) for each in voters]),
        )
        before, after = set(self._voting()), set(voters)
        come = [leader.name_of(each) for each in sorted(after - before)]
        go = [node.name_of(each) for each in sorted(before - after)]
        words = [f"{', '.join(come)} shall vote"] if come else []
        words += [f"{', '.join(go)} will not vote any more"] if go else []
        node.tell(f"proposing {len(voters)} voters: {'; '.join(words)}")
        leader.append_voters(encode_voters(chosen))

    # --- who waits for it ---------------------------------------------------------------------

    def on_commit(self) -> None:
        """The commit index moved, here or as a follower says, and there are `requests`."""
        self._settle_requests()

    def _settle_requests(self) -> None:
        node = self._node
        for request in list(self.requests):
            decided = (request.server in self._voting()) is request.votes and self._is_known()
            done = decided and (request.votes or not self._has_to_know(request.server))
            if done or node.now >= request.until:
                self.requests.remove(request)
                if done and request.server == node.self_id and not request.votes:
                    node.abstain(node.voters_index)  # nobody else tells it
                elif done and request.stop:
                    node.send(request.server, Dismissed(True, node.voters_index))
                node.emit(RequestAnswered(request.ticket, done, "" if done else "not_yet"))
            elif decided and node.now - request.told_at >= node.timing.heartbeat_us:
                request.told_at = node.now
                node.send(request.server, Dismissed(request.stop, node.voters_index))

    def _has_to_know(self, server: NodeId) -> bool:
        """It lives, and does not know yet that it was removed: were this leader to die now, the
        next one might give it a vote, and nobody would know better."""
        progress = self._leader.progress_of(server)
        return progress is not None and self._leader.reaches(server) and not progress.abstains

    def _is_known(self) -> bool:
        """A majority of the voters knows that their set is committed."""
        node = self._node
        index = node.log.voter_indexes[-1]
        knowing = [peer for peer in self._leader.peers if self._leader.commit_of(peer) >= index]
        known = node.commit >= index and is_quorum([self._voting()], [node.self_id, *knowing])
        return known and self._proved

    def on_silent(self, peer: NodeId) -> None:
        """A learner is not served any more; should it come back, it is welcome."""
        self._wishes.pop(peer, None)

    def on_abstains(self, peer: NodeId) -> None:
        """It says of itself whether it abstains: what was requested is its own to remember."""
        self._settle_requests()
        if peer not in self._voting() and not any(each.server == peer for each in self.requests):
            self._wishes.pop(peer, None)
