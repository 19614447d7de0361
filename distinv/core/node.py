"""One server's consensus, without I/O: `step(event, now) -> effects`.

Here are all changes of role, and who gets which event and which message: the two tables at the
end. What a role does is in `follower.py`, `candidate.py` and `leader.py`, what all of them share in
`replica.py`. Time is an int of microseconds handed in, chance an injected `random.Random`,
durability an event fed back.

Where it leaves the textbooks is said in docs/protocol.md: ballots with owners and promises that
report positions (Viewstamped Replication Revisited, Liskov and Cowling 2012), the log rules of
Raft (Ongaro and Ousterhout 2014).
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Any

from distinv.core import compaction, dissolution, joining, votes
from distinv.core.candidate import Candidate
from distinv.core.events import (
    AppendNoop,
    BeaconSeen,
    ClusterGone,
    Effect,
    EndTurn,
    EntryApplied,
    Event,
    Installed,
    InvariantBroken,
    LeaderChanged,
    LinkLost,
    NotAppended,
    OtherClusterMet,
    PeerRefused,
    Persisted,
    ProtocolHeard,
    Read,
    ReadFailed,
    Received,
    RequestAnswered,
    Send,
    SendEntries,
    ServerState,
    StoreDurable,
    Submit,
    Tick,
    TimeReached,
    TransferLeadership,
    VoteChange,
)
from distinv.core.follower import Follower
from distinv.core.leader import Leader
from distinv.core.protocols import Holdout
from distinv.core.replica import Replica, Role
from distinv.entry import NO_BALLOT, Ballot, NodeId
from distinv.wire.frame import SPEAKS
from distinv.wire.messages import (
    Append,
    AppendAck,
    AppendMismatch,
    BallotRefused,
    Behind,
    BirthAnswer,
    BirthOffer,
    Dismissed,
    ElectionMessage,
    Heartbeat,
    HeartbeatAck,
    Join,
    NominateHint,
    Prepare,
    PrepareRefused,
    PreVote,
    PreVoteReply,
    Promise,
    Pull,
    PullReply,
    ReadIndex,
    ReadIndexReply,
    TransferOrder,
)


class Node(Replica):
    """The `Sequencer` of a cluster with a leader: a replica with a role."""

    def _take_first_role(self) -> None:
        self._deadline: int | None = None
        """Never later than `TimeReached` is due, while it is known."""
        self._deadline_known = False
        self._checked = 0
        self.role = Follower(self)

    def step(self, event: Event, now: int) -> list[Effect]:
        if now > self.now:
            self.now = now
        if type(event) not in _ROUTINE or self.birth is not None:
            self._deadline_known = False
        _EVENTS[type(event)](self, event)
        if self.elector.was_called:
            self._deadline_known = False
            self._follow_elector()
        out, self._out = self._out, []
        return out

    def deadline(self) -> int | None:
        """When to ask whether anything `is_due`. What happens all the time only puts it off, and
        then it is not worked out anew."""
        if not self._deadline_known:
            self._deadline = self._earliest()
            self._deadline_known = True
        return self._deadline

    def is_due(self, now: int) -> bool:
        self._deadline_known = False
        due = self.deadline()
        return due is not None and due <= now

    def _earliest(self) -> int | None:
        if self.birth is not None:
            return self.birth.deadline()
        due, election = self.role.deadline(), self.elector.deadline()
        if due is None or election is None:
            return election if due is None else due
        return min(due, election)

    def own_deadline(self) -> int | None:
        """The same, but for the election: a plugin's times say nothing about this process."""
        return self.role.deadline() if self.birth is None else self.birth.deadline()

    # --- changes of role: all of them are here ----------------------------------------------------

    def become_follower(self, leader: NodeId | None, ballot: Ballot, grace_us: int = 0) -> None:
        """Follow `leader` in `ballot`, or wait for one to appear, at least for `grace_us`."""
        old = self.role
        self._leave_role(old)
        changed = leader != self.leader or (leader is not None and ballot != self.leader_ballot)
        self.leader = leader
        self.detector.reset()
        if leader is not None:
            self.leader_ballot = ballot
            self.campaigns.on_leader(self.now)
            self.offers.taken(leader)
            self.detector.heard(self.now)
        self.role = Follower(self, grace_us)
        if changed or isinstance(old, Leader):
            self.emit(LeaderChanged(leader, ballot, False))
        if leader is not None and changed:
            self.tell(f"following {self.name_of(leader)} in term {ballot.term}")
            self.elector.on_leader(leader, ballot, self.now)

    def become_candidate(
        self, why: str, ordered_by: Ballot = NO_BALLOT, above: Ballot = NO_BALLOT
    ) -> None:
        """Campaign. With `ordered_by` (a hand-over) or after leading, without a pre-vote."""
        old = self.role
        self._leave_role(old)
        skip_pre_vote = isinstance(old, Leader) or ordered_by != NO_BALLOT
        if self.leader is not None:
            self.leader = None
            self.emit(LeaderChanged(None, self.promised, False))
        self.campaigns.turn_at = None
        self.tell(f"starting an election: {why}")
        self.clocks.begin()
        candidate = Candidate(self, ordered_by, above)
        self.role = candidate
        candidate.start(skip_pre_vote)

    def become_leader(self, ballot: Ballot, promisers: Collection[NodeId] = ()) -> None:
        """A quorum has promised `ballot` and the log is the most up-to-date of theirs."""
        if ballot != self.promised or ballot.node != self.self_id:
            raise InvariantBroken(f"cannot lead in {ballot}, promised {self.promised}")
        self.leader = self.self_id
        self.leader_ballot = ballot
        self.campaigns.failed = 0
        self.tell(f"leading in term {ballot.term} from entry {self.log.last_index + 1} on")
        leader = Leader(self, ballot, promisers)
        self.role = leader
        leader.start()
        self.emit(LeaderChanged(self.self_id, ballot, False))
        self.elector.on_leader(self.self_id, ballot, self.now)

    def _leave_role(self, old: Role) -> None:
        """What waited for the old role is told that it waits in vain."""
        self._deadline_known = False
        self.serving = False
        if isinstance(old, Leader):
            old.changes.abandon()
            queue = old.take_queue()
            if queue:
                self.emit(NotAppended(queue, "no_leader"))
        tickets = old.reads.abandon()
        if tickets:
            self.emit(ReadFailed(tickets, "no_leader"))

    def may_campaign(self) -> bool:
        """A voter of this log that runs on time and hears no leader."""
        return (
            self.birth is None
            and not self.outdated
            and isinstance(self.role, Follower)
            and self.is_voter(self.self_id)
            and not self.hears_leader()
            and self.now >= max(self.campaigns.late_until, self.campaigns.quiet_until)
            and self.promise_ticket <= self.durability.durable_ticket
        )

    def _follow_elector(self) -> None:
        self.elector.was_called = False
        for effect in self.elector.take_effects():
            nominates = isinstance(effect, Send) and isinstance(effect.message, NominateHint)
            if not (nominates and isinstance(self.role, Candidate)):
                self._out.append(effect)  # who campaigns itself nominates nobody else
        why, self.elector.nominated = self.elector.nominated, None
        if why is not None and self.may_campaign():
            self.become_candidate(why)
            self._out.extend(self.elector.take_effects())

    # --- what people and checkers see -------------------------------------------------------------

    @property
    def standing(self) -> ServerState:
        if self.birth is not None:
            return ServerState.BLANK
        if isinstance(self.role, Leader):
            return ServerState.LEADER
        return ServerState.CANDIDATE if isinstance(self.role, Candidate) else ServerState.FOLLOWER

    @property
    def cluster_protocol(self) -> int:
        return self.role.gate.protocol if isinstance(self.role, Leader) else SPEAKS[0]

    @property
    def protocol_confirmed(self) -> bool:
        return isinstance(self.role, Leader) and self.role.gate.confirmed

    def holdouts(self) -> tuple[Holdout, ...]:
        return self.role.gate.holdouts() if isinstance(self.role, Leader) else ()

    @property
    def time_us(self) -> int:
        return self.role.time_us if isinstance(self.role, Leader) else super().time_us

    def check(self) -> None:
        log, role, promised = self.log, self.role, self.promised
        last, applied, durable = log.last_index, self.applied, self.durability.durable_index
        assert promised >= log.last.ballot, "an entry above the promise"
        assert promised >= self.leader_ballot, "follows a ballot above the promise"
        assert applied <= self.commit <= last, "applied, commit, last out of order"
        assert applied <= durable <= last, "applied, durable, last out of order"
        self.membership.check(self.commit)
        role.check()
        if isinstance(role, Leader):
            assert self.leader == self.self_id
        assert self.serving == (isinstance(role, Leader) and role.serving)
        if self._deadline_known:
            earliest, known = self._earliest(), self._deadline
            assert earliest is None or (known is not None and known <= earliest), (
                "due, and not known"
            )
        self._checked = max(log.base.index, min(self._checked, last))
        while self._checked < last:
            before, after = log.position(self._checked), log.position(self._checked + 1)
            assert before is not None
            assert after is not None
            assert before.ballot <= after.ballot, "ballots decrease along the log"
            self._checked += 1


# --- events -----------------------------------------------------------------------------------


def _on_received(node: Node, event: Received) -> None:
    handler = _MESSAGES.get(type(event.message))
    ignored = node.outdated or event.source == node.self_id or event.source in node.contradicting
    if handler is not None and not ignored:
        if type(event.message) not in _ROUTINE:
            node._deadline_known = False
        if event.source in node.voters:
            node.voters_heard[event.source] = node.now
        handler(node, event.source, event.message)


def _on_persisted(node: Node, event: Persisted) -> None:
    before = node.durability.durable_index
    for effect in node.durability.persisted(event.ticket, node.now):
        node.emit(effect)
    if node.birth is not None and node.birth_ticket <= node.durability.durable_ticket:
        joining.do_birth(node, node.birth.on_durable())
    node.role.on_persisted(node.durability.durable_index > before)
    if node.commit > node.commit_told:
        node.advance_commit(node.commit)


def _on_applied(node: Node, event: EntryApplied) -> None:
    node.applied = event.index
    node.log.evict_bodies(event.index)
    if isinstance(node.role, Leader):
        node.role.maybe_serve()


def _on_submit(node: Node, event: Submit) -> None:
    if isinstance(node.role, Leader):
        node.role.submit(event.commands)
    else:
        node.emit(NotAppended(tuple(event.commands), "not_leader"))


def _on_tick(node: Node, event: Tick) -> None:
    if isinstance(node.role, Leader):
        node.role.tick(event.due_us)


def _on_append_noop(node: Node, event: AppendNoop) -> None:
    if isinstance(node.role, Leader):
        node.role.append_noop()


def _on_read(node: Node, event: Read) -> None:
    node.role.read(event.ticket)


def _on_protocol_heard(node: Node, event: ProtocolHeard) -> None:
    source = event.source
    if not (event.server_name or source in node.voters or source in node.protocols.heard):
        return
    protocol = event.protocol
    if not event.proved:
        protocol = min(protocol, node.protocols.of(source).protocol)
    changed = node.note_protocol(source, protocol, event.server_name)
    if changed and isinstance(node.role, Leader):
        node.role.gate.look()


def _on_link_lost(node: Node, event: LinkLost) -> None:
    node.contradicting.discard(event.peer)  # it may have started anew, with another disk
    if isinstance(node.role, Leader):
        node.role.on_link_lost(event.peer)


def _on_refused(node: Node, event: PeerRefused) -> None:
    if event.peer == node.leader and isinstance(node.role, Follower):
        node.detector.refused_at = node.now


def _on_transfer(node: Node, event: TransferLeadership) -> None:
    if isinstance(node.role, Leader):
        if event.ticket:
            node.role.changes.transfer(event.ticket, event.target)
        else:
            node.role.transfer_to(event.target)
    elif event.ticket:
        node.emit(RequestAnswered(event.ticket, False, "not_leader"))


def _on_order(node: Node, event: VoteChange) -> None:
    if isinstance(node.role, Leader):
        node.role.changes.change_vote(event)
    else:
        node.emit(RequestAnswered(event.ticket, False, "not_leader"))


def _on_time(node: Node, event: TimeReached) -> None:
    due = node.own_deadline()
    late_us = 0 if due is None else node.health.observe(due, node.now)
    if late_us:
        # This process slept: whoever seems silent may have spoken to nobody.
        node.detector.excuse(late_us, node.now)
        node.durability.excuse(late_us, node.now)
        if node.now - node.campaigns.late_until > node.timing.suspect_ceiling_us:
            node.campaigns.late_until = node.now + node.timing.heartbeat_us
        node.role.excuse(late_us)
    if node.birth is not None:
        joining.do_birth(node, node.birth.on_deadline(node.now, announces=node.identified))
    else:
        node.elector.on_deadline(node.now)
    node.role.on_time()


def _on_end_turn(node: Node, event: EndTurn) -> None:
    node.role.end_turn()
    if node.role.reads.waiting:
        node._deadline_known = False  # a question may have gone out, which is soon asked again
    if node.log.last_time_us > node.log_time.latest_us:
        node.log_time.saw(node.log.last_time_us, node.now)
    write = node.durability.take_write(node.log.last_index, node.now)
    if write is not None:
        node.emit(write)


# --- a leader speaks --------------------------------------------------------------------------


def _follow(node: Node, source: NodeId, ballot: Ballot) -> Follower | None:
    """Follow the leader of `ballot`; None when it is not to be followed."""
    if not node.accepts(source, ballot):
        return None
    if ballot < node.promised:
        votes.refuse(node, source, ballot)
        return None
    if ballot > node.promised:
        node.raise_promise(ballot)
    role = node.role
    if not isinstance(role, Follower) or node.leader != source or node.leader_ballot != ballot:
        node.become_follower(source, ballot)
    node.detector.heard(node.now)
    assert isinstance(node.role, Follower)
    return node.role


def _on_heartbeat(node: Node, source: NodeId, message: Heartbeat) -> None:
    if votes.is_shown_by(node, source, message):
        votes.retire(node)
        return
    follower = _follow(node, source, message.ballot)
    if follower is not None:
        follower.on_heartbeat(message)


def _on_append(node: Node, source: NodeId, message: Append) -> None:
    follower = _follow(node, source, message.ballot)
    if follower is not None:
        follower.on_append(message)
        if node.birth is not None and node.log.last_index:
            current = node.membership.current()
            assert current is not None
            joining.settle_birth(node, current.cluster_id)


def _on_pull(node: Node, source: NodeId, message: Pull) -> None:
    """Anybody who holds the log that is asked for may send it."""
    until = node.log.position(message.until_index)
    after, base = message.after, node.log.base.index
    if until is None or until.ballot != message.until_ballot:
        node.send(source, PullReply(message.ballot, after, (), False, 0, base))
    elif not node.log.holds(after):
        conflict = node.log.position(after.index) is not None
        matches = node.log.guess_match(after.index - conflict, after.ballot)
        node.send(source, PullReply(message.ballot, after, (), True, matches, base))
    else:
        node.emit(SendEntries(source, message.ballot, after, message.until_index, True))


# --- messages for one role only ---------------------------------------------------------------


def _on_election(node: Node, source: NodeId, message: ElectionMessage) -> None:
    node.elector.on_message(source, message, node.now)


def _on_hint(node: Node, source: NodeId, message: NominateHint) -> None:
    if source == node.promised.node:
        node.campaigns.quiet_until = node.now  # it leaves its own campaign to this server
    if node.is_voter(source) and node.may_campaign():
        node.become_candidate(f"{node.name_of(source)} nominates this server")


def _for_follower(node: Node, source: NodeId, message: Any) -> None:
    if isinstance(node.role, Follower) and source == node.leader:
        node.role.on_message(message)


def _on_dismissed(node: Node, source: NodeId, message: Dismissed) -> None:
    if isinstance(node.role, Follower) and source == node.leader:
        node.abstain(message.voters_index)
        node.role.acknowledge()  # it may stop at once, and its leader waits to hear of it


def _for_candidate(node: Node, source: NodeId, message: Any) -> None:
    if isinstance(node.role, Candidate):
        node.role.on_message(source, message)


def _on_promise(node: Node, source: NodeId, message: Promise) -> None:
    role = node.role
    if isinstance(role, Leader):
        role.on_late_promise(source, message.ballot)
    else:
        _for_candidate(node, source, message)


def _for_leader(node: Node, source: NodeId, message: Any) -> None:
    if isinstance(node.role, Leader):
        node.role.on_message(source, message)


_ROUTINE = frozenset(
    {Received, Persisted, EntryApplied, Submit, EndTurn, Append, AppendAck, Heartbeat, HeartbeatAck}
)
"""Events and messages behind which nothing is due earlier than before."""

_EVENTS: dict[type, Callable[[Node, Any], None]] = {
    Received: _on_received,
    BeaconSeen: joining.on_beacon,
    ProtocolHeard: _on_protocol_heard,
    OtherClusterMet: dissolution.on_met,
    ClusterGone: dissolution.on_gone,
    Persisted: _on_persisted,
    EntryApplied: _on_applied,
    StoreDurable: compaction.on_store_durable,
    Installed: compaction.on_installed,
    Submit: _on_submit,
    Tick: _on_tick,
    AppendNoop: _on_append_noop,
    Read: _on_read,
    LinkLost: _on_link_lost,
    PeerRefused: _on_refused,
    TransferLeadership: _on_transfer,
    VoteChange: _on_order,
    TimeReached: _on_time,
    EndTurn: _on_end_turn,
}

_MESSAGES: dict[type, Callable[[Node, NodeId, Any], None]] = {
    BirthOffer: joining.on_birth_offer,
    BirthAnswer: joining.on_birth_answer,
    ElectionMessage: _on_election,
    NominateHint: _on_hint,
    PreVote: votes.on_pre_vote,
    Prepare: votes.on_prepare,
    BallotRefused: votes.on_ballot_refused,
    Heartbeat: _on_heartbeat,
    Append: _on_append,
    Pull: _on_pull,
    ReadIndexReply: _for_follower,
    TransferOrder: _for_follower,
    Dismissed: _on_dismissed,
    PreVoteReply: _for_candidate,
    Promise: _on_promise,
    PrepareRefused: _for_candidate,
    PullReply: _for_candidate,
    Join: _for_leader,
    HeartbeatAck: _for_leader,
    AppendAck: _for_leader,
    AppendMismatch: _for_leader,
    Behind: _for_follower,
    ReadIndex: _for_leader,
}
