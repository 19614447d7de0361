"""One node of the core test harness, with its disk and its driver."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from random import Random
from typing import TYPE_CHECKING

from attrs import Factory, define

from distinv.core import events
from distinv.core.abstention import Abstention
from distinv.core.candidate import Candidate
from distinv.core.leader import Leader
from distinv.core.node import Node
from distinv.core.sequencer import Startup
from distinv.election.api import ElectionContext
from distinv.entry import Ballot, Entry, EntryKind, NodeId
from distinv.storage.api import Record
from distinv.storage.memory import MemoryStorage
from distinv.wire.batch import LogCommand
from distinv.wire.messages import Append, PullReply
from distinv.wire.versions import NEWEST_PROTOCOL, PROTOCOL_VERSIONS
from support.core.core_builders import command

if TYPE_CHECKING:
    from support.core.core_harness import CoreCluster

EPOCH_US = 1_700_000_000_000_000


@define(eq=False)
class Server:
    cluster: CoreCluster
    id: NodeId
    expect: int = 0
    protocol: int = NEWEST_PROTOCOL
    """Newest protocol version that the server supports. A change takes effect at the next start."""
    storage: MemoryStorage = Factory(MemoryStorage)
    sync_us: int = 100
    stalled: bool = False
    """Whether the disk accepts writes but never completes them."""
    late_us: int = 0
    """Delay with which this process handles every deadline."""
    batch_us: int = 0
    """Events that arrive within this time are handled in one turn."""
    skew_us: int = 0
    applies: bool = True
    """Whether the store applies committed entries. Otherwise they become a backlog."""
    never_vote: bool = False
    saves_abstention: bool = True
    abstains_since: int | None = None
    former_ids: tuple[NodeId, ...] = ()
    alive: bool = False
    boot: int = 0
    applied: int = 0
    stored: int = 0
    """Index up to which the store is durable. The server resumes from there after a restart."""
    node: Node = Factory(lambda: None, takes_self=False)  # type: ignore[assignment]
    heard_boots: dict[NodeId, int] = Factory(dict)
    serving_changes: list[events.LeaderChanged] = Factory(list)
    not_appended: list[LogCommand] = Factory(list)
    ready: dict[int, int] = Factory(dict)
    """The read index of each read that may be served, by request id."""
    failed: list[int] = Factory(list)
    responses: dict[int, events.AdminResult] = Factory(dict)
    """Responses to admin requests, by request id."""
    log_lines: list[str] = Factory(list)
    probes: list[NodeId] = Factory(list)
    fetches: list[NodeId] = Factory(list)
    """The servers from which a snapshot was requested. The test delivers it by calling
    `install`.
    """
    cluster_id: int = 0
    _floors: dict[int, int] = Factory(dict)
    _staged: deque[tuple[int, int, tuple[Record, ...]]] = Factory(deque)
    """The node's write id, the storage's write id and the records of each pending write."""
    _syncing: bool = False
    _commit: int = 0
    _wake_at: int | None = None
    _inbox: list[events.Event] = Factory(list)
    _was_committed: int = 0

    # --- lifecycle ----------------------------------------------------------------------------

    def start(self) -> None:
        cluster = self.cluster
        recovered = self.storage.recover()
        self.boot += 1
        random = Random(f"{cluster.seed} {self.id} {self.boot}")
        context = ElectionContext(self.id, random, cluster.timing)
        self.applied = self._commit = self.stored
        self._staged.clear()
        self._inbox.clear()
        self._syncing = False
        self.heard_boots.clear()
        startup = Startup(
            self_id=self.id,
            server_name=f"s{self.id}",
            cluster_name="shop",
            recovered=recovered,
            applied=self.stored,
            timing=cluster.timing,
            limits=cluster.limits,
            random=random,
            now=cluster.now,
            has_client_data=False,
            speaks=(PROTOCOL_VERSIONS[0], self.protocol),
            former_ids=self.former_ids,
            abstention=Abstention(
                self.abstains_since, self.abstains_since is not None, self.never_vote
            ),
        )
        self.node = Node(
            startup,
            expect=self.expect,
            election_label="harness",
            election=cluster.election(context),
            preempt=cluster.preempt,
        )
        current = self.node.membership.current()
        self.cluster_id = current.cluster_id if current is not None else 0
        self._was_committed = self.node.commit
        self.alive = True
        self._wake_at = None
        self.cluster.checker.on_durable(self)
        for other in cluster.servers.values():
            cluster.reset_links(other, self)
        self.turn()

    def crash(self, kept: int = 0) -> None:
        """Cut the power. The first `kept` pending writes still reach the disk."""
        self.alive = False
        self._wake_at = None
        for _, _, records in [*self._staged][:kept]:
            self.cluster.checker.on_written(self, records)
        self.storage.crash(kept)
        self.cluster.checker.on_durable(self)

    def restart(self) -> None:
        if self.alive:
            self.crash()
        self.start()

    # --- durable state ------------------------------------------------------------------------

    @property
    def durable(self) -> list[Entry]:
        return self.storage._durable.entries

    @property
    def durable_promise(self) -> Ballot:
        return self.storage._durable.promised

    def holds_durably(self, index: int, digest: bytes) -> bool:
        """Return whether the entry is on disk, in the log or compacted into the store."""
        image = self.storage._durable
        if index < image.before.index:
            return self.history[index - 1].hash == digest
        position = image.position(index)
        return position is not None and position.hash == digest

    @property
    def pending_writes(self) -> int:
        return len(self._staged)

    def sync(self) -> None:
        """Complete all pending writes."""
        if self._staged:
            write_id, stored, _ = self._staged[-1]
            self._end_sync(self.boot, write_id, stored)

    # --- turns --------------------------------------------------------------------------------

    def step(self, event: events.Event) -> None:
        self.node.read_clock(EPOCH_US + self.skew_us + self.cluster.now, self.cluster.now)
        self._carry_out(self.node.step(event, self.cluster.now))
        self.node.check()
        self.cluster.checker.on_step(self)
        if self.node.commit > self._was_committed:
            before, self._was_committed = self._was_committed, self.node.commit
            if isinstance(self.node.role, Leader):
                self.cluster.checker.on_commit(self, before, self.node.commit)
        self.cluster.on_step(self)

    def turn(self, *what: events.Event) -> None:
        """Run one turn of the driver."""
        if not self.alive:
            return
        for event in what:
            self.step(event)
        while self.applies and self.applied < self._commit:
            self._apply_next()
        self.step(events.EndTurn())
        if self.saves_abstention:
            self.abstains_since = self.node.abstention.since
            self.node.abstention.is_saved = self.abstains_since is not None
        self._plan_wake()

    def deliver(self, event: events.Event) -> None:
        """Handle `event` immediately, or in the next batch if `batch_us` is set."""
        if not self.batch_us:
            self.turn(event)
            return
        self._inbox.append(event)
        if len(self._inbox) == 1:
            self.cluster.after(self.batch_us, self._drain, self.boot)

    def _drain(self, boot: int) -> None:
        if boot == self.boot and self.alive:
            inbox, self._inbox = self._inbox, []
            self.turn(*inbox)

    def _plan_wake(self) -> None:
        due = self.node.deadline()
        if due is None:
            return
        at = max(due, self.cluster.now) + self.late_us
        if self._wake_at is None or at < self._wake_at:
            self._wake_at = at
            self.cluster.at(at, self._wake, self.boot, at)

    def _wake(self, boot: int, at: int) -> None:
        if boot != self.boot or not self.alive or self._wake_at != at:
            return
        self._wake_at = None
        due = self.node.deadline()
        if due is not None and due <= self.cluster.now:
            self.turn(events.TimeReached())
        else:
            self._plan_wake()

    def _apply_next(self) -> None:
        index = self.applied + 1
        entry = self.node.log.body(index) or self.storage.read(index, index, 1)[0]
        self.cluster.checker.on_applied(self, entry)
        self.applied = index
        if entry.kind == EntryKind.COMMANDS:
            self.node.mark_used()
        self.step(events.EntryApplied(index))

    # --- the store ----------------------------------------------------------------------------

    def compact(self) -> None:
        """Make the applied entries durable in the store, so that the log can be compacted."""
        self.stored = self.applied
        self.turn(events.StoreDurable(self.applied))

    def install(self, source: Server) -> None:
        """Install a snapshot of everything that `source` has applied."""
        index = source.applied
        base = source.storage._durable.base
        if base is None or base.position.index != index:
            base = source.node.log.base_at(index)
        self.stored = self.applied = self._commit = index
        self.cluster.checker.on_installed(self, source.history[:index])
        self._was_committed = max(self._was_committed, index)
        self.turn(events.Installed(base))

    # --- effects ------------------------------------------------------------------------------

    def _carry_out(self, effects: Sequence[events.Effect]) -> None:
        for effect in effects:
            if isinstance(effect, events.Send):
                self.cluster.post(self, effect.to, effect.message)
            elif isinstance(effect, events.MulticastMessage):
                for peer in effect.peers:
                    self.cluster.post(self, peer, effect.message)
            elif isinstance(effect, events.SendEntries):
                self._send_entries(effect)
            elif isinstance(effect, events.Write):
                self._write(effect)
            elif isinstance(effect, events.Committed):
                self._commit = max(self._commit, effect.index)
            elif isinstance(effect, events.ReadReady):
                self._reads_ready(effect)
            elif isinstance(effect, events.ReadFailed):
                self.failed.extend(
                    request_id for request_id in effect.request_ids if request_id >= 0
                )
            elif isinstance(effect, events.NotAppended):
                self.not_appended.extend(effect.commands)
            elif isinstance(effect, events.AdminResult):
                self.responses[effect.request_id] = effect
            elif isinstance(effect, events.LeaderChanged):
                self.serving_changes.append(effect)
            elif isinstance(effect, events.Bootstrapped):
                self.cluster_id = effect.cluster_id
                self.cluster.checker.on_bootstrapped(self)
            elif isinstance(effect, events.MembersChanged | events.DropSubmissions):
                pass
            elif isinstance(effect, events.FetchSnapshot):
                self.fetches.append(effect.source)
            elif isinstance(effect, events.Probe):
                self.probes.append(effect.peer)
            else:
                self.log_lines.append(effect.text)

    def _write(self, write: events.Write) -> None:
        stored = self.storage.stage(write.records)
        self._staged.append((write.write_id, stored, write.records))
        self._start_sync()

    def _send_entries(self, effect: events.SendEntries) -> None:
        first, node = effect.previous.index + 1, self.node
        entries = node.log.bodies(first, effect.last, self.cluster.limits.pull_bytes)
        assert entries is not None, "the harness keeps all entry bodies in memory"
        message: Append | PullReply
        base = node.log.base.index
        if effect.pulled:
            message = PullReply(effect.ballot, effect.previous, tuple(entries), True, 0, base)
        else:
            message = Append(effect.ballot, effect.previous, tuple(entries), node.commit, 0)
        self.cluster.post(self, effect.to, message)

    def resume(self) -> None:
        """Resume a stalled disk."""
        self.stalled = False
        if self._staged:
            self._start_sync()

    def _start_sync(self) -> None:
        if not self._syncing and not self.stalled:
            self._syncing = True
            write_id, stored, _ = self._staged[-1]
            self.cluster.after(self.sync_us, self._end_sync, self.boot, write_id, stored)

    def _end_sync(self, boot: int, write_id: int, stored: int) -> None:
        if boot != self.boot or not self.alive:
            return
        self.storage.make_durable(stored)
        self.cluster.checker.on_durable(self)
        while self._staged and self._staged[0][0] <= write_id:
            self.cluster.checker.on_written(self, self._staged.popleft()[2])
        self._syncing = False
        if self._staged:
            self._start_sync()
        self.deliver(events.Persisted(write_id))

    # --- clients ------------------------------------------------------------------------------

    def submit(self, *numbers: int) -> None:
        self.turn(*(events.Submit((command(number),)) for number in numbers))

    def transfer(self, request_id: int, target: int | None) -> None:
        """Request a leadership transfer to `target`, or to the best successor if it is None."""
        self.turn(events.TransferLeadership(None if target is None else NodeId(target), request_id))

    def change_vote(
        self, request_id: int, server: int, *, votes: bool, confirmed: bool = True
    ) -> None:
        """Request that `server` be added to the voter set or removed from it."""
        self.turn(events.VoteChange(request_id, NodeId(server), votes, confirmed=confirmed))

    def read(self, request_id: int) -> None:
        """Start a linearizable read, which must see every entry that any server has applied."""
        self._floors[request_id] = len(self.history)
        self.turn(events.Read(request_id))

    def _reads_ready(self, effect: events.ReadReady) -> None:
        for request_id in effect.request_ids:
            assert request_id not in self.ready, f"read {request_id} got two responses"
            assert effect.index >= self._floors[request_id], "stale read"
            self.ready[request_id] = effect.index

    @property
    def history(self) -> list[Entry]:
        """The committed entries of this server's cluster that a client could have observed."""
        return self.cluster.checker.history(self.cluster_id)

    @property
    def leads(self) -> bool:
        return self.alive and isinstance(self.node.role, Leader)

    @property
    def serves(self) -> bool:
        return self.alive and self.node.serving

    @property
    def campaigns(self) -> bool:
        return self.alive and isinstance(self.node.role, Candidate)
