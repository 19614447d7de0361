"""The leader: it orders, replicates, commits, and knows when it must stop.

Batches go to every follower that keeps up by one multicast; one that does not is brought back
by itself (probe, then chunks) and never holds the others: the leader waits for a quorum, not
for the slowest. Entries commit by counting only once the no-op of its own ballot does
(invariant 4).
"""

from __future__ import annotations

from collections.abc import Collection, ItemsView, Sequence
from typing import Any

from msgspec.structs import replace

from distinv._util.throttle import Throttle
from distinv.core.changes import Changes
from distinv.core.events import (
    LeaderChanged,
    MembersChanged,
    MulticastMessage,
    NotAppended,
    ReadFailed,
    ReadReady,
    SendEntries,
)
from distinv.core.gate import Gate
from distinv.core.hand_over import HandOver
from distinv.core.progress import FollowerProgress, Mode, OwnDisk
from distinv.core.quorum import is_quorum, quorum_value
from distinv.core.reads import ReadRounds
from distinv.core.replica import Replica
from distinv.entry import (
    TERM_JUMP_MAX,
    Ballot,
    EntryKind,
    NodeId,
    Successor,
    encode_successor,
    make_entry,
)
from distinv.wire.batch import LogCommand, OpenCommand, SessionCommand, encode_batch
from distinv.wire.messages import (
    Append,
    AppendAck,
    AppendMismatch,
    BallotRefused,
    Behind,
    Heartbeat,
    HeartbeatAck,
    Join,
    ReadIndex,
    ReadIndexReply,
)

WRITES_UNDER_WAY = 1
"""The next batch forms while the last one syncs: more writes at once would only be smaller."""
_WRITES_LED = 8
"""For so many writes a majority is led before it is left alone to take in one server more."""


class Leader:
    def __init__(self, node: Replica, ballot: Ballot, promisers: Collection[NodeId]) -> None:
        self._node = node
        self.ballot = ballot
        self.reads = ReadRounds()
        self.serving = False
        """The no-op is committed and applied: clients may be answered."""
        self.heard_all_at = 0
        """By then whoever wants to leave has told this leader, too."""
        self._noop_index = node.log.last_index + 1
        self._peers: dict[NodeId, FollowerProgress] = {
            peer: FollowerProgress(
                *(Mode.STREAM, node.now, node.now),
                streams_since=node.now,
                in_ballot=peer in promisers,
            )
            for peer in node.other_voters()
        }
        self._heartbeat_at = node.now
        self._look_at = node.now + node.timing.heartbeat_us
        """When to look after everybody again. Reads send heartbeats of their own: what puts those
        off must not put this off as well."""
        self._queue: list[LogCommand] = []
        self.hand_over = HandOver(node, self)
        self._missing: tuple[NodeId, ...] = ()
        self._clock_alarms = Throttle(10 * node.timing.max_clock_skew_us, 1)
        self._questions: dict[int, tuple[NodeId, int]] = {}
        """Followers' numbered questions for a read index, by the ticket they wait under."""
        self._next_question = -1
        self.changes = Changes(node, self)
        self.gate = Gate(node, self)
        self._disk = OwnDisk(node)
        self._since = node.now

    def start(self) -> None:
        """Append the no-op. It carries the log's last time: no clock is known good yet."""
        self._append(EntryKind.NOOP, b"", self._node.log.last_time_us)
        self._beat()

    # --- ordering -----------------------------------------------------------------------------

    def submit(self, commands: Sequence[LogCommand]) -> None:
        """Queue commands for the next batch."""
        if self._node.log.dissolved is not None:
            self._node.emit(NotAppended(tuple(commands), "no_leader"))
            return
        self._queue += commands

    def tick(self, due_us: int) -> None:
        """Append an empty batch, so that what is due at that time of the log expires."""
        if self.handing_over:
            return  # the successor has to catch up with everything
        if self.serving and not self._queue and self.gate.may_append(EntryKind.COMMANDS):
            time_us = self._stamp()
            if time_us >= due_us and self._node.log.dissolved is None:
                self._append(EntryKind.COMMANDS, encode_batch([]), time_us)

    def append_noop(self) -> None:
        """For a health check. Unlike an empty batch, a no-op does not count as client data."""
        log = self._node.log
        if self._node.commit == log.last_index and not self.handing_over and log.dissolved is None:
            self._append(EntryKind.NOOP, b"", log.last_time_us)

    def take_queue(self) -> tuple[LogCommand, ...]:
        queue, self._queue = tuple(self._queue), []
        return queue

    @property
    def queued(self) -> bool:
        """Commands were accepted that are not in the log yet."""
        return bool(self._queue)

    def end_turn(self) -> None:
        node = self._node
        if self._queue and self.serving and node.durability.writing < WRITES_UNDER_WAY:
            self._append_batches()
        if self.reads.waiting and self.reads.next_round(node.now, node.timing.read_round_us):
            self._beat()
            self._confirm_reads()

    def _append_batches(self) -> None:
        limits = self._node.limits
        while self._queue and self.gate.may_append(EntryKind.COMMANDS):
            size = taken = 0
            for command in self._queue[: limits.batch_commands]:
                size += 64 + _command_bytes(command)
                if taken and size > limits.batch_bytes:
                    break
                taken += 1
            batch, self._queue = self._queue[:taken], self._queue[taken:]
            self._append(EntryKind.COMMANDS, encode_batch(batch), self._stamp())

    def _stamp(self) -> int:
        """The time of the next entry. Says so, or hands over, when the own clock is in doubt."""
        node = self._node
        sets = node.sets
        differing = node.clocks.differing(sets)
        if differing and self._clock_alarms.allows("", node.now):
            names = ", ".join(node.name_of(each) for each in differing)
            node.tell(f"this server's clock differs too much from that of {names}", "error")
        if differing and node.clocks.outvoted(sets) and not self.handing_over:
            self.hand_over.leave_to_a_better_clock()
        return self.time_us

    @property
    def time_us(self) -> int:
        """What it would stamp now: its clock's time, if that is known to be right and the log is
        not ahead of it. It goes on in any case."""
        node = self._node
        goes_on = max(node.log.last_time_us, node.log_time.at(node.now))
        return max(goes_on, node.clock_us) if node.clocks.trusted(node.sets) else goes_on

    def append_voters(self, payload: bytes) -> None:
        """Append another voter set: it counts at once, and until it is known committed so does
        the one before it."""
        if not self.gate.may_append(EntryKind.VOTERS):
            return
        node = self._node
        for peer in node.other_voters():
            self._peers[peer].name = self.name_of(peer)  # the log tells only those of voters
        self._append(EntryKind.VOTERS, payload, self._stamp())
        for peer in node.other_voters():
            if peer not in self._peers:
                self._peers[peer] = FollowerProgress(Mode.PROBE, node.now, node.now)
        self.gate.look()

    def append_dissolved(self, successor: Successor) -> None:
        """Append this cluster's last entry: see `dissolution.py`."""
        self._append(EntryKind.DISSOLVED, encode_successor(successor), self._stamp())

    def has_to_tell(self, index: int) -> bool:
        """Somebody whom it reaches does not know yet that the log is committed up to `index`."""
        return any(self.reaches(peer) and self.commit_of(peer) < index for peer in self._peers)

    def _append(self, kind: EntryKind, payload: bytes, time_us: int) -> None:
        """Append, persist and multicast at the same time."""
        node = self._node
        previous = node.log.last
        entry = make_entry(previous, self.ballot, time_us, kind, payload)
        node.append(entry)
        self._disk.appended_at = node.now
        for progress in self._peers.values():
            if progress.verified == previous.index:
                progress.progressed_at = node.now  # until now there was nothing to acknowledge
        streaming = tuple(peer for peer, each in self._peers.items() if each.mode is Mode.STREAM)
        if streaming:
            message = Append(self.ballot, previous, (entry,), node.commit, self.reads.round)
            node.emit(MulticastMessage(streaming, message))

    # --- what followers answer ----------------------------------------------------------------

    def on_message(self, source: NodeId, message: Any) -> None:
        _MESSAGES[type(message)](self, source, message)

    def _on_ack(self, source: NodeId, ack: AppendAck | HeartbeatAck) -> None:
        node = self._node
        progress = self._peers.get(source)
        if progress is None or ack.ballot != self.ballot:
            return
        if ack.verified > node.log.last_index:
            node.tell(f"{node.name_of(source)} acknowledges entries that were never sent", "error")
            return
        progress.last_heard, progress.in_ballot = node.now, True
        if source in self._missing:
            self._look_who_is_reached()
        if progress.came_blank is None:
            progress.came_blank = ack.commit == 0
        if ack.commit > progress.commit:
            progress.commit = ack.commit
            if self.changes.requests:
                self.changes.on_commit()
        node.clocks.observe(source, ack.clock_us, node.now)
        if ack.round > progress.round:
            progress.round = min(ack.round, self.reads.round)
            self._confirm_reads()
        if ack.verified > progress.verified:
            progress.verified = ack.verified
            progress.most_verified = max(progress.most_verified, ack.verified)
            progress.progressed_at = node.now
            if ack.verified > node.commit:
                self._count()
        if isinstance(ack, AppendAck):
            self._serve_follower(source, progress, ack)
        else:
            self._look_after(source, progress, ack)
        if self.hand_over.target is not None:
            self.hand_over.pursue()

    def on_late_promise(self, source: NodeId, ballot: Ballot) -> None:
        """Others were quicker; but it has promised."""
        progress = self._peers.get(source)
        if progress is not None and ballot == self.ballot:
            progress.in_ballot = True

    def _look_after(self, source: NodeId, progress: FollowerProgress, ack: HeartbeatAck) -> None:
        """What it says of itself, and whether it lacks something."""
        if self._node.note_protocol(source, ack.protocol):
            self.gate.look()
        # That it takes no vote any more ends with one that it is given, or with its process: else
        # it is an earlier answer, which a later one has overtaken.
        late = progress.abstains and not self._node.is_voter(source)
        if ack.abstains != progress.abstains and not late:
            progress.abstains = ack.abstains
            self.changes.on_abstains(source)
        if progress.mode is Mode.PROBE:
            self._probe(source, progress)
        elif ack.verified < self._node.log.last_index:
            # By what it says now: one that lost sight of this leader has to verify anew.
            self._check_stall(source, progress)

    def _serve_follower(self, source: NodeId, progress: FollowerProgress, ack: AppendAck) -> None:
        arrived = progress.mode is Mode.CATCH_UP and ack.verified > progress.sent
        if progress.mode is Mode.PROBE or arrived:
            progress.sent = ack.verified
            self._send_missing(source, progress)

    def _probe(self, peer: NodeId, progress: FollowerProgress) -> None:
        """It lives: ask where it stands."""
        node = self._node
        if node.now - progress.probed_at >= node.timing.retry_us:
            progress.probed_at = node.now
            node.send(peer, Append(self.ballot, node.log.last, (), node.commit, self.reads.round))

    def _check_stall(self, peer: NodeId, progress: FollowerProgress) -> None:
        """It answers heartbeats but acknowledges nothing new: something was lost on the way."""
        node = self._node
        stall_us = node.with_writes_us(node.timing.pull_stall_us, 2)
        if node.now - progress.progressed_at >= stall_us:
            progress.progressed_at = node.now
            progress.mode = Mode.PROBE  # if it lacks little, it has kept up all the same
            self._probe(peer, progress)

    def _on_mismatch(self, source: NodeId, message: AppendMismatch) -> None:
        progress = self._peers.get(source)
        if progress is None or message.ballot != self.ballot:
            return
        progress.last_heard = self._node.now
        if message.matches >= message.previous_index:
            # It has another entry there and calls it committed: two histories. Asking again at
            # once would go on for ever.
            progress.enter(Mode.PROBE, self._node.now)
            progress.probed_at = self._node.now
            return
        if progress.mode is Mode.CATCH_UP and message.previous_index != progress.sent:
            return  # answers something sent before the catch-up began
        before_covered = progress.sent < message.previous_index <= progress.covered
        if progress.mode is Mode.STREAM and before_covered:
            return  # answers something sent before what was missing
        matches = min(message.matches, message.previous_index, self._node.log.last_index)
        if matches < self._node.log.base.index:
            self._say_behind(source, progress)
            return
        progress.sent = max(progress.verified, matches)
        self._send_missing(source, progress)

    def _say_behind(self, peer: NodeId, progress: FollowerProgress) -> None:
        """What it lacks is not in the log any more. It is asked again how far it is."""
        node = self._node
        progress.enter(Mode.PROBE, node.now)
        progress.probed_at = node.now
        node.send(peer, Behind(self.ballot, node.log.base.index))

    def _send_missing(self, peer: NodeId, progress: FollowerProgress) -> None:
        """Send what follows `progress.sent`: the rest at once if it is little, else a chunk."""
        node, log = self._node, self._node.log
        previous = log.position(progress.sent)
        if previous is None:
            self._say_behind(peer, progress)
            return
        if progress.sent == log.last_index:
            progress.enter(Mode.STREAM, node.now)
            return
        progress.progressed_at = node.now
        rest = log.last_index - progress.sent
        if rest <= node.limits.append_window_entries:
            entries = log.bodies(progress.sent + 1, log.last_index, node.limits.pull_bytes)
            if entries is not None and len(entries) == rest:
                message = Append(
                    self.ballot, previous, tuple(entries), node.commit, self.reads.round
                )
                node.send(peer, message)
                progress.covered = log.last_index
                # The link is FIFO: batches follow behind this.
                progress.enter(Mode.STREAM, node.now)
                return
        progress.enter(Mode.CATCH_UP, node.now)
        last = min(log.last_index, progress.sent + node.limits.append_window_entries)
        node.emit(SendEntries(peer, self.ballot, previous, last, False))

    def on_link_lost(self, peer: NodeId) -> None:
        """What was under way is gone; it will be asked where it stands when it answers."""
        progress = self._peers.get(peer)
        if progress is not None:
            progress.enter(Mode.PROBE, self._node.now)
            progress.probed_at = -1_000_000_000
            progress.abstains = None
            progress.verified = 0  # it says anew what it holds: perhaps less than before

    def _on_join(self, source: NodeId, message: Join) -> None:
        """A server that belongs to the cluster and does not vote gets the log all the same."""
        node = self._node
        if source not in self._peers and len(self._peers) < node.limits.servers_max:
            self._peers[source] = FollowerProgress(
                Mode.PROBE, node.now, node.now, name=message.server_name
            )
            node.tell(f"server {message.server_name} receives the log as a learner")
            self.gate.look()
            node.emit(MembersChanged())
            node.send(source, self._heartbeat())

    # --- commit -------------------------------------------------------------------------------

    def on_persisted(self, log_grew: bool) -> None:
        self._count()

    def _count(self) -> None:
        """Commit what a quorum holds durably, once that includes the own no-op."""
        node = self._node
        held = {peer: each.verified for peer, each in self._peers.items()}
        held[node.self_id] = node.durability.durable_index
        index = quorum_value(node.sets, held)
        if index > node.commit and index >= self._noop_index:
            node.advance_commit(index)
            if self.changes.requests:
                self.changes.on_commit()

    def maybe_serve(self) -> None:
        """Serve once the store has applied everything up to the own no-op."""
        node = self._node
        if not self.serving and node.applied >= self._noop_index:
            self.serving = node.serving = True
            self.heard_all_at = node.now + 2 * node.timing.heartbeat_us
            node.tell(f"serving clients in term {self.ballot.term}")
            node.emit(LeaderChanged(node.self_id, self.ballot, True))

    # --- reads --------------------------------------------------------------------------------

    def read(self, ticket: int) -> None:
        node = self._node
        if not self.serving:
            node.emit(ReadFailed((ticket,), "no_leader"))
            return
        self.reads.add(ticket, node.commit)

    def _confirm_reads(self) -> None:
        node = self._node
        rounds = {peer: each.round for peer, each in self._peers.items()}
        confirmed = self.reads.confirm(node.sets, rounds, node.self_id)
        if confirmed is not None:
            tickets, index = confirmed
            own = tuple(ticket for ticket in tickets if ticket >= 0)
            if own:
                node.emit(ReadReady(own, index))
            for ticket in tickets:
                if ticket < 0:
                    source, number = self._questions.pop(ticket)
                    node.send(source, ReadIndexReply(number, self.ballot, index))

    def _on_read_index(self, source: NodeId, message: ReadIndex) -> None:
        node = self._node
        if not self.serving or len(self._questions) >= node.limits.pending_reads:
            node.send(source, ReadIndexReply(message.number, self.ballot, -1))
            return
        # Questions of followers wait among the own reads, under negative tickets.
        ticket, self._next_question = self._next_question, self._next_question - 1
        self._questions[ticket] = (source, message.number)
        self.reads.add(ticket, node.commit)

    # --- heartbeat, quorum, time --------------------------------------------------------------

    def _heartbeat(self) -> Heartbeat:
        node = self._node
        return Heartbeat(self.ballot, node.commit, node.log.last_index, self.reads.round)

    def begin_round(self) -> int:
        """Who echoes this number, or a later one, has answered what was sent from now on."""
        self.reads.round += 1
        self._beat()
        self._confirm_reads()
        return self.reads.round

    def _beat(self) -> None:
        node = self._node
        heartbeat = self._heartbeat()
        spares = self._spares_the_lost()
        for peer, progress in self._peers.items():
            if progress.mode is Mode.PROBE and spares:
                # It may have started anew, on the disk of last night.
                reminder = replace(heartbeat, acknowledged=progress.acknowledged)
                node.send(peer, reminder)
            else:
                node.send(peer, heartbeat)
        self._heartbeat_at = node.now + node.timing.heartbeat_us

    def _spares_the_lost(self) -> bool:
        """Whether there is a majority without those whose link was lost.

        Only then they may find out that their disks were put back, and give up their votes: without
        a majority nobody could give these to their new ids.
        """
        certain = [
            peer
            for peer, each in self._peers.items()
            if each.mode is not Mode.PROBE and self.reaches(peer)
        ]
        return is_quorum(self._node.sets, [self._node.self_id, *certain])

    def _hears_quorum(self) -> bool:
        node = self._node
        heard = [peer for peer in self._peers if self.reaches(peer)]
        successor = self.hand_over.successor
        if successor is not None and successor not in heard:
            # It follows nobody until its promise is durable.
            patience_us = node.with_writes_us(node.timing.quorum_us, 2)
            if node.now - self._peers[successor].last_heard <= patience_us:
                heard.append(successor)
        return is_quorum(node.sets, [node.self_id, *heard])

    def deadline(self) -> int | None:
        at = min(self._heartbeat_at, self._look_at, self.changes.deadline())
        read = self.reads.deadline(self._node.timing.read_round_us)
        if read is not None and read < at:
            at = read
        until = self.hand_over.until
        return at if until is None else min(at, until)

    def excuse(self, late_us: int) -> None:
        """This process slept for so long: that was nobody's silence."""
        for progress in self._peers.values():
            progress.last_heard = min(progress.last_heard + late_us, self._node.now)

    def on_time(self) -> None:
        node = self._node
        looks = node.now >= min(self._look_at, self._heartbeat_at)
        if looks:
            self._look_at = node.now + node.timing.heartbeat_us
        if not self._hears_quorum():
            node.tell("no quorum answers: stepping down", "warning")
            node.become_follower(None, self.ballot)
            return
        if self._disk.is_too_slow({peer: each.verified for peer, each in self._peers.items()}):
            node.tell("the disk has not finished a write for too long: stepping down", "error")
            node.become_follower(None, self.ballot, node.timing.suspect_ceiling_us)
            return
        if looks and node.clocks.trusted(node.sets):
            # Should it be doubted next, time goes on from here, not from the last entry.
            node.log_time.saw(node.clock_us, node.now)
        if node.now >= self._heartbeat_at:
            self._beat()
        if looks:
            self._count()  # a change that is committed since ends the say of the set before it
            self._drop_silent_learners()
            self.gate.look()
            self._look_who_is_reached()
            self.hand_over.maybe_give_way()
        self.changes.on_time()
        self.hand_over.on_time()

    def _drop_silent_learners(self) -> None:
        node = self._node
        limit = node.now - node.timing.link_idle_us
        silent = [
            peer
            for peer, each in self._peers.items()
            if each.last_heard < limit
            or (each.abstains and not self.reaches(peer))
            or self.is_replaced(peer)
        ]  # who was removed and is not heard any more has gone
        for peer in silent:
            if not node.is_voter(peer):
                del self._peers[peer]
                node.clocks.forget(peer)
                self.changes.on_silent(peer)
                node.emit(MembersChanged())

    def reaches(self, peer: NodeId) -> bool:
        """It has answered lately."""
        progress = self._peers.get(peer)
        now, quorum_us = self._node.now, self._node.timing.quorum_us
        return progress is not None and now - progress.last_heard <= quorum_us

    def is_replaced(self, peer: NodeId) -> bool:
        """It is silent, and since then another server has come that has its name for itself: a
        container without a volume, or a server that had to take a new id.

        So nobody waits for it. One that came with nothing took its place just now. Any other may
        have been there before this leadership, under the same name by chance: then it gets the time
        of a restart. All that is for speed only: should it return, it is a learner.
        """
        progress, name = self._peers.get(peer), self.name_of(peer)
        if progress is None or self.reaches(peer):
            return False
        alike = [
            each
            for other, each in self._peers.items()
            if self.reaches(other) and self.name_of(other) == name
        ]
        if len(alike) != 1 or name == self._node.server_name:
            return False
        if alike[0].served_since <= progress.last_heard:
            return False
        silent_us = self._node.now - progress.last_heard
        return alike[0].came_blank is True or silent_us > self._node.timing.link_idle_us

    def _look_who_is_reached(self) -> None:
        """People and clients are shown who is not."""
        missing = tuple([peer for peer in self._peers if not self.reaches(peer)])
        if missing != self._missing:
            self._missing = missing
            self._node.emit(MembersChanged())

    # --- losing and giving away ---------------------------------------------------------------

    def on_ballot_refused(self, source: NodeId, message: BallotRefused) -> None:
        """Somebody promised a higher ballot. If it hears no other leader, lead above it."""
        node = self._node
        if message.leader not in (0, node.self_id):
            node.tell(f"{node.name_of(NodeId(message.leader))} leads in a later term")
            node.become_follower(None, self.ballot)
            return
        recently = (
            node.last_reprepare is not None
            and node.now - node.last_reprepare < node.timing.suspect_floor_us
        )
        if recently or self.hand_over.ordered or source not in self._peers:
            return
        self._peers[source].refuses = True
        if self._may_wait_for_refusers():
            return
        node.last_reprepare = node.now
        above = min(message.promised, Ballot(self.ballot.term + TERM_JUMP_MAX - 1, 0))
        node.become_candidate(f"{node.name_of(source)} has promised a later term", above=above)

    def _may_wait_for_refusers(self) -> bool:
        """The others are a majority, and have been led for a short time only.

        To prepare again takes two writes, and nobody is served meanwhile: on slow disks, a server
        that restarts again and again would end every leadership as soon as it has begun.
        """
        node = self._node
        willing = [
            peer
            for peer, each in self._peers.items()
            if each.in_ballot and not each.refuses and self.reaches(peer)
        ]
        led_us = node.now - self._since
        return led_us < node.with_writes_us(0, _WRITES_LED) and is_quorum(
            node.sets, [node.self_id, *willing]
        )

    @property
    def handing_over(self) -> bool:
        return self.hand_over.target is not None

    def transfer_to(self, target: NodeId | None) -> None:
        """Stop taking commands, let `target` catch up, order it to take over."""
        self.hand_over.begin(target)

    # --- what people see ----------------------------------------------------------------------

    def name_of(self, peer: NodeId) -> str:
        """A name for people, and for the voter set that `peer` is to be in."""
        progress = self._peers.get(peer)
        return progress.name if progress is not None and progress.name else self._node.name_of(peer)

    def commit_of(self, peer: NodeId) -> int:
        """Up to where `peer` said that it knows the log committed."""
        return self._peers[peer].commit

    def progress_of(self, peer: NodeId) -> FollowerProgress | None:
        return self._peers.get(peer)

    @property
    def followers(self) -> ItemsView[NodeId, FollowerProgress]:
        """Everybody whom it serves: the voters in every set in play, and learners."""
        return self._peers.items()

    @property
    def peers(self) -> tuple[NodeId, ...]:
        return tuple(sorted(self._peers))

    def check(self) -> None:
        node = self._node
        assert self.ballot.node == node.self_id, "leads in somebody else's ballot"
        assert self.ballot == node.promised, "leads below its own promise"
        for peer, progress in self._peers.items():
            assert progress.verified <= node.log.last_index, f"{peer:x} verified beyond the log"
        target = self.hand_over.target
        assert target is None or target in self._peers, "hands over to whom it does not serve"
        if self.serving:
            assert node.commit >= self._noop_index, "serves before its no-op is committed"


def _command_bytes(command: LogCommand) -> int:
    if isinstance(command, SessionCommand):
        return len(command.command)
    return len(command.name) if isinstance(command, OpenCommand) else 0


_MESSAGES: dict[type, Any] = {
    HeartbeatAck: Leader._on_ack,
    AppendAck: Leader._on_ack,
    AppendMismatch: Leader._on_mismatch,
    ReadIndex: Leader._on_read_index,
    Join: Leader._on_join,
}
