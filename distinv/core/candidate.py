"""The candidate role: pre-vote, prepare, synchronize.

An election only nominates a candidate; a quorum decides whether it leads. A campaign has three
phases:

1. *Pre-vote.* A majority must confirm that it is not in contact with a leader either. This phase
   changes no ballot.
2. *Prepare.* The candidate chooses a ballot above all that it has seen, and makes its own promise
   durable before it sends `Prepare`. Each promise reports the end of the sender's log. The
   candidate needs promises from a quorum of the voter sets in the most up-to-date of these logs.
3. *Synchronize.* If another server's promise reports a more up-to-date log, the candidate pulls
   entries up to exactly the reported position.

The log chosen in this way contains every committed entry: each committed entry is in the logs of a
majority, any majority of promises intersects that majority, and logs are ordered by (ballot, index)
(invariant 3).
"""

from enum import Enum
from typing import Any

from distinv.core.events import FetchSnapshot, ReadFailed, Send
from distinv.core.log import more_up_to_date
from distinv.core.quorum import (
    VoterSets,
    can_win,
    has_readable_voters,
    is_quorum,
    members,
    sets_in_play,
)
from distinv.core.replica import Replica
from distinv.entry import NO_BALLOT, TERM_JUMP_MAX, Ballot, NodeId, Position, follows
from distinv.wire.messages import (
    BallotRejected,
    Heartbeat,
    NominateHint,
    Prepare,
    PrepareRejected,
    PreVote,
    PreVoteReply,
    Promise,
    Pull,
    PullReply,
)


class Stage(Enum):
    PRE_VOTE = 1
    PREPARE = 2
    SYNCHRONIZE = 3


class Candidate:
    def __init__(
        self, node: Replica, ordered_by: Ballot = NO_BALLOT, above: Ballot = NO_BALLOT
    ) -> None:
        """Set up a campaign for a ballot that is higher than `above`.

        In a leadership transfer, `ordered_by` is the ballot of the leader that requested it.
        """
        self._node = node
        self.reads = node.read_index_requests
        self._ordered_by = ordered_by
        self._stage = Stage.PRE_VOTE
        self._give_up_at = node.now + node.timing.campaign_us
        self._retry_at = node.now + node.timing.retry_us
        self._denied_retry_us = node.timing.retry_us // 16
        """Delay before retrying a denied pre-vote. It doubles with each retry.

        The first delay is short, because the other voters may notice the leader's failure a moment
        later.
        """
        self._heartbeat_at = node.now
        """Time of the next heartbeat, if `_heartbeat_ballot` allows heartbeats."""
        self._renews_until = 0
        """Time until which a former leader may send heartbeats while it writes its promise."""
        self._number = node.random.randrange(1 << 32)
        """Random id of this pre-vote, which the replies echo."""
        self._granted: list[NodeId] = [node.self_id]
        self._denied: list[NodeId] = []
        self._highest = max(node.promised, above)
        """The highest ballot seen so far, which the new ballot must exceed."""
        self.ballot = NO_BALLOT
        self._prepare_write_id = 0
        self._asked: list[NodeId] = []
        """The voters that are sent `Prepare`."""
        self._promises: dict[NodeId, Promise] = {}
        self._target: Position | None = None
        """End of the most up-to-date log among the promises, up to which entries are pulled."""
        self._sources: list[NodeId] = []
        """The servers whose logs end at `_target`. Entries are pulled from the first one."""
        self._try_after = node.log.last.index
        """Index of the local entry after which the next `Pull` requests entries."""

    def start(self, skip_pre_vote: bool) -> None:
        node = self._node
        was_leader = skip_pre_vote and self._ordered_by == NO_BALLOT
        if was_leader:  # See `_heartbeat_ballot`.
            self._heartbeat_at = node.now + node.timing.heartbeat_us
            self._renews_until = node.now + node.with_writes_us(0, writes=2)
        # A sole voter is a quorum already, and has no other server to ask.
        if skip_pre_vote or is_quorum(node.sets, self._granted):
            self._prepare()
        else:
            self._request_pre_votes()

    # --- pre-vote -----------------------------------------------------------------------------

    def _next_ballot(self) -> Ballot:
        return Ballot(self._highest.term + 1, self._node.self_id)

    def _request_pre_votes(self) -> None:
        request = PreVote(self._number, self._next_ballot(), self._node.voters_index)
        for peer in self._node.other_voters():
            if peer not in self._granted:
                self._node.send(peer, request)

    def _on_pre_vote_reply(self, source: NodeId, reply: PreVoteReply) -> None:
        if self._stage is not Stage.PRE_VOTE or reply.number != self._number:
            return
        self._highest = max(self._highest, self._plausible(reply.promised))
        if reply.granted:
            if source not in self._granted:
                self._granted.append(source)
            # A voter that has denied is asked again, and may have lost its leader since.
            if source in self._denied:
                self._denied.remove(source)
            if is_quorum(self._node.sets, self._granted):
                self._prepare()
        elif source not in self._granted:
            # The voter has denied the pre-vote, but may soon notice the leader's failure too.
            # Messages can be reordered, which is why a denial after a grant does not get here.
            if self._node.now + self._denied_retry_us < self._retry_at:
                self._retry_at = self._node.now + self._denied_retry_us
                self._denied_retry_us *= 2
            if source not in self._denied:
                self._denied.append(source)
            if not can_win(self._node.sets, self._denied):
                self._give_up(f"{self._node.name_of(source)} is still in contact with a leader")

    def _plausible(self, ballot: Ballot) -> Ballot:
        """Return `ballot`, or the highest known ballot if the term of `ballot` is implausibly
        high.
        """
        return ballot if ballot.term <= self._highest.term + TERM_JUMP_MAX else self._highest

    # --- prepare ------------------------------------------------------------------------------

    def _prepare(self) -> None:
        node = self._node
        self._stage = Stage.PREPARE
        self._denied = []
        self.ballot = self._next_ballot()
        # `Prepare` is not sent until our own promise is durable, so the campaign timeout starts
        # only then.
        self._give_up_at = node.now + node.dead_disk_us
        self._retry_at = node.now + node.timing.retry_us
        node.raise_promise(self.ballot)  # Invariant 1: durable before `Prepare` is sent.
        self._prepare_write_id = node.promise_write_id
        node.log_message(f"preparing term {self.ballot.term}", "debug")
        self._asked = list(node.other_voters())
        for peer in self._asked:
            node.hold(Send(peer, self._prepare_message()))

    def _prepare_message(self) -> Prepare:
        return Prepare(self.ballot, self._ordered_by, self._node.voters_index)

    def _prepare_new_voters(self, sets: VoterSets) -> None:
        """Send `Prepare` to any voters that this candidate has only just learned about from a
        promise.
        """
        node = self._node
        for peer in members(sets):
            if peer not in self._asked and peer != node.self_id:
                self._asked.append(peer)
                node.hold_for_promise(Send(peer, self._prepare_message()))

    def _own_promise(self) -> Promise:
        node = self._node
        return Promise(
            self.ballot,
            node.log.last,
            node.commit,
            node.clock_us,
            node.membership.describe(node.commit),
        )

    def on_persisted(self, log_grew: bool) -> None:
        """Count this server's own promise once it is durable, and start the campaign timeout."""
        node = self._node
        # The write that has completed may be an earlier one than the promise. A later one must not
        # restart the timeout.
        if (
            self._stage is Stage.PREPARE
            and node.self_id not in self._promises
            and self._promised_durably()
        ):
            self._promises[node.self_id] = self._own_promise()
            self._give_up_at = node.now + node.campaign_us
            self._count_promises()

    def _on_promise(self, source: NodeId, promise: Promise) -> None:
        # Only a promise for exactly this ballot counts (invariant 2).
        if self._stage is Stage.PRE_VOTE or promise.ballot != self.ballot:
            return
        if self._node.is_voter(source):
            self._node.clocks.observe(source, promise.clock_us, self._node.now)
        if source not in self._promises:
            self._promises[source] = promise
            # Once the pull has begun, a quorum has promised, and a further promise must not change
            # the chosen log.
            if self._stage is Stage.PREPARE:
                self._count_promises()

    def _count_promises(self) -> None:
        """Continue the campaign if a quorum has promised.

        The most up-to-date log among the promises determines who the voters are.
        """
        node = self._node
        if node.self_id not in self._promises:
            return  # Our own promise is not durable yet.
        best_node, best = node.self_id, self._promises[node.self_id]
        for peer, promise in self._promises.items():
            if more_up_to_date(promise.last, best.last):
                best_node, best = peer, promise
        sets = self._sets_of(best)
        if not is_quorum(sets, self._promises):
            self._prepare_new_voters(sets)
            return
        if best_node == node.self_id:
            node.become_leader(self.ballot, self._promises)
        else:
            self._synchronize(best_node, best.last)

    def _sets_of(self, promise: Promise) -> VoterSets:
        """Return the voter sets in which the candidate needs a majority.

        The sets come only from `promise`, never from older logs. A set is left out if any server's
        promise reports that the next set is committed. Such a report counts only if it names the
        same entry, by both index and ballot.
        """
        committed = [
            (voter_set.index, voter_set.ballot)
            for other in self._promises.values()
            for voter_set in other.voters
            if voter_set.committed
        ]
        committed_offsets = [
            offset
            for offset, voter_set in enumerate(promise.voters)
            if (voter_set.index, voter_set.ballot) in committed
        ]
        latest_committed = max(committed_offsets, default=0)
        return sets_in_play(promise.voters[latest_committed:])

    def _on_prepare_rejected(self, source: NodeId, rejection: PrepareRejected) -> None:
        if self._stage is not Stage.PREPARE or rejection.ballot != self.ballot:
            return
        self._highest = max(self._highest, self._plausible(rejection.promised))
        # A promise still counts if its sender rejects a repeated `Prepare`, which it does once it
        # has promised a higher ballot.
        if source not in self._denied and source not in self._promises:
            self._denied.append(source)
        if not can_win(self._node.sets, self._denied):
            self._give_up(
                "other servers have promised a higher ballot or are in contact with a leader"
            )

    # --- synchronize --------------------------------------------------------------------------

    def _synchronize(self, source: NodeId, target: Position) -> None:
        """Start pulling entries from `source`, whose log ends at `target`.

        A candidate that is far behind forfeits instead: it gives up, and asks `source` to lead. It
        does so only once, so that it still catches up if `source` does not become the leader.
        """
        node = self._node
        missing = target.index - node.log.last_index
        if missing > node.limits.catch_up_max_entries and not node.campaigns.forfeited:
            node.campaigns.forfeited = True
            node.send(source, NominateHint(node.election_adapter.label))
            self._give_up(f"{node.name_of(source)} is {missing} entries ahead and should lead")
            return
        node.log_message(
            f"fetching log entries from {node.name_of(source)}, up to index {target.index}", "debug"
        )
        self._stage = Stage.SYNCHRONIZE
        self._heartbeat_at = node.now + node.timing.heartbeat_us
        self._target = target
        others = sorted(
            peer
            for peer, promise in self._promises.items()
            if promise.last == target and peer not in (source, node.self_id)
        )
        self._sources = [source, *others]
        self._try_after = min(node.log.last_index, target.index)
        self._extend_timeout()
        self._pull()

    def _extend_timeout(self) -> None:
        self._give_up_at = self._node.now + self._node.campaigns.with_backoff_us(
            self._node.timing.pull_stall_us
        )

    def _pull(self) -> None:
        node, target = self._node, self._target
        assert target is not None
        # After disks were rolled back, the target can lie among our compacted entries.
        self._try_after = max(self._try_after, node.log.base.index)
        after = node.log.position(self._try_after)
        assert after is not None
        self._retry_at = node.now + node.timing.retry_us
        request = Pull(self.ballot, after, target.index, target.ballot)
        node.send(self._sources[0], request)

    def _on_pull_reply(self, source: NodeId, reply: PullReply) -> None:
        node, target = self._node, self._target
        if self._stage is not Stage.SYNCHRONIZE or reply.ballot != self.ballot or target is None:
            return
        if not reply.held:  # The source no longer has the target entry.
            # A `Pull` is retried, so the same source may report this twice.
            if source in self._sources:
                self._sources.remove(source)
            if self._sources:
                self._pull()
            else:
                self._give_up("the most up-to-date log is no longer available from any server")
            return
        if reply.after != node.log.position(self._try_after):
            return  # This is the reply to an earlier request.
        is_compacted = not reply.entries and reply.base > self._try_after
        if is_compacted:
            # A snapshot can take minutes, so ask the source to lead. Fetch one in case it cannot.
            node.send(source, NominateHint(node.election_adapter.label))
            node.emit(FetchSnapshot(source))
            self._give_up(
                f"{node.name_of(source)} has compacted the missing entries, so a snapshot is needed"
            )
            return
        if not reply.entries:
            # The source lacks our entry at `_try_after`. A more up-to-date log contains all of our
            # committed entries, unless a disk was rolled back.
            if self._try_after <= node.commit:
                node.contradict(source, self._try_after)
                self._give_up(f"{node.name_of(source)} has a conflicting history")
                return
            # The logs differ at this index. Try an earlier index, but never go below the local
            # commit index.
            earlier = min(reply.matches, self._try_after - 1)
            self._try_after = max(earlier, node.commit)
            self._pull()
            return
        self._adopt_pulled(reply, target)

    def _adopt_pulled(self, reply: PullReply, target: Position) -> None:
        node = self._node
        entries = tuple(entry for entry in reply.entries if entry.index <= target.index)
        # Ballots never decrease along a log, so an entry with a higher ballot than the target's
        # cannot be part of the promised log.
        if (
            not entries
            or not follows(reply.after, entries)
            or entries[-1].ballot > target.ballot
            or not has_readable_voters(entries)
        ):
            node.log_message(
                "ignored fetched entries because their hashes do not match the local log", "error"
            )
            return
        node.adopt(entries)
        self._try_after = entries[-1].index
        self._extend_timeout()
        if entries[-1].index < target.index:
            node.postpone_backlog()
            self._pull()
        elif node.log.last == target:
            node.become_leader(self.ballot, self._promises)
        else:
            self._give_up("the fetched log does not end where the voter said it would")

    # --- other events -------------------------------------------------------------------------

    def on_message(self, source: NodeId, message: Any) -> None:
        _MESSAGES[type(message)](self, source, message)

    def on_ballot_rejected(self, source: NodeId, message: BallotRejected) -> None:
        """Handle a rejection that arrives after this server has stopped leading.

        The rejection reports the ballot that the peer has promised. This server's next ballot must
        be higher.
        """
        self._highest = max(self._highest, self._plausible(message.promised))

    def _give_up(self, reason: str) -> None:
        node = self._node
        node.log_message(f"election abandoned: {reason}", node.campaigns.log_level)
        node.campaigns.failed += 1
        doublings = min(node.campaigns.failed, 4)
        backoff_us = node.timing.campaign_backoff_us << doublings
        pause_us = node.random.randrange(backoff_us)
        if self._stage is not Stage.PRE_VOTE:
            node.campaigns.quiet_until = node.now + pause_us
        node.become_follower(None, node.leader_ballot, grace_us=pause_us)

    def read(self, request_id: int) -> None:
        self._node.emit(ReadFailed((request_id,), "no_leader"))

    def deadline(self) -> int | None:
        times = [self._give_up_at, self._retry_at]
        if self._heartbeat_ballot() is not None:
            times.append(self._heartbeat_at)
        return min(times)

    def discount_pause(self, late_us: int) -> None:
        """Postpone the timeout after a pause of this process, so that replies can be read first."""
        self._give_up_at = max(self._give_up_at, self._node.campaigns.late_until)

    def on_time(self) -> None:
        node = self._node
        if node.now >= self._give_up_at:
            self._give_up("too few servers responded")
            return
        if node.now >= self._heartbeat_at and (ballot := self._heartbeat_ballot()) is not None:
            self._send_heartbeats(ballot)
        if node.now < self._retry_at:
            return
        self._retry_at = node.now + node.timing.retry_us
        if self._stage is Stage.PRE_VOTE:
            self._request_pre_votes()
        elif self._stage is Stage.PREPARE:
            for peer in self._asked:
                if peer not in self._promises:
                    node.hold_for_promise(Send(peer, self._prepare_message()))
        else:
            self._pull()
            # Wait twice as long: the reply may already be in flight, and further replies would only
            # queue up after it.
            self._retry_at += node.timing.retry_us

    def _heartbeat_ballot(self) -> Ballot | None:
        """Return the ballot in which to send heartbeats, or None if there must be none.

        Heartbeats prevent other elections while this candidate pulls missing entries, and while a
        former leader writes its promise. That leader uses its old ballot, because no other server
        may learn of the new one until it is durable (invariant 1).
        """
        if self._stage is Stage.SYNCHRONIZE:
            return self.ballot
        # Only a former leader sets `_renews_until`.
        uses_old_ballot = self._heartbeat_at < self._renews_until and not self._promised_durably()
        return self._node.leader_ballot if uses_old_ballot else None

    def _promised_durably(self) -> bool:
        return self._node.durability.durable_write_id >= self._prepare_write_id

    def _send_heartbeats(self, ballot: Ballot) -> None:
        node = self._node
        self._heartbeat_at = node.now + node.timing.heartbeat_us
        for peer in node.other_voters():
            node.send(peer, Heartbeat(ballot, node.commit, node.log.last_index, round=0))

    def end_turn(self) -> None:
        pass

    def check(self) -> None:
        if self._stage is not Stage.PRE_VOTE:
            assert self.ballot.node == self._node.self_id, (
                "the candidate uses a ballot that belongs to another server"
            )
            assert self.ballot == self._node.promised, (
                "the candidate's ballot differs from its promise"
            )


_MESSAGES: dict[type, Any] = {
    PreVoteReply: Candidate._on_pre_vote_reply,
    Promise: Candidate._on_promise,
    PrepareRejected: Candidate._on_prepare_rejected,
    PullReply: Candidate._on_pull_reply,
}
