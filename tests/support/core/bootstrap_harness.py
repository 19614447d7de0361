"""Runs only `Bootstrap`, its disk and its messages, on a faulty network in virtual time.

The harness reimplements the bootstrap duties of `Node` as simply as possible. A response is sent
once all earlier records are durable. A server that bootstraps a cluster writes the first entry, and
a server that joins gets that entry from a member. A crash keeps a random prefix of the pending
writes.
"""

from collections.abc import Callable
from random import Random
from typing import Any

from attrs import Factory, define, frozen

from distinv.config import Limits, Timing
from distinv.core.bootstrap import (
    Bootstrap,
    BootstrapAction,
    LogMessage,
    Persist,
    ProposalChosen,
    SendOffer,
    SendResponse,
)
from distinv.entry import NO_BALLOT, NodeId, VoterSet
from distinv.storage.api import BootstrapRecord
from distinv.testing.virtual_network import EventQueue
from distinv.wire.messages import Beacon, BootstrapOffer, BootstrapReply

MS = 1_000
TIMING = Timing(discovery_window_us=300 * MS)
LIMITS = Limits()
NOTHING = BootstrapRecord(None, ())
EVENTS_MAX = 50_000
CRASHED_US = 400 * MS
"""Maximum downtime of a crashed server during the fault phase."""


@frozen
class Conditions:
    """The conditions and faults of one schedule. Times are in microseconds."""

    expect: tuple[int, ...]
    """Each server's `expect` setting, or 0 for none."""
    starts_us: tuple[int, ...]
    """Each server's start time."""
    loss: float
    duplicate: float
    delay_us: int
    """Mean of the exponentially distributed message delay. A larger mean causes more reordering."""
    sync_us: int
    unheard_us: dict[tuple[NodeId, NodeId], int]
    """For each (source, target), the time until which messages are dropped. Healing ends this
    early.
    """
    crash: float
    """Fraction of writes during or just after which the server crashes."""
    proposer_dies: float
    """Fraction of proposers that crash before their proposal is decided."""
    faults_us: int
    """Duration of the fault phase. Afterwards all servers run and can reach each other."""


@define(eq=False)
class Disk:
    """The state that survives a crash."""

    record: BootstrapRecord = NOTHING
    log: VoterSet | None = None
    """The first log entry, once the server has bootstrapped or joined a cluster."""

    def apply(self, records: list[BootstrapRecord | VoterSet]) -> None:
        for record in records:
            if isinstance(record, BootstrapRecord):
                self.record = record
            else:
                assert self.log in (None, record), "a server must belong to only one cluster"
                self.log = record


@define(eq=False)
class Server:
    node: NodeId
    expect: int
    disk: Disk = Factory(Disk)
    alive: bool = False
    life: int = 0
    bootstrap: Bootstrap | None = None
    member: VoterSet | None = None
    """The cluster that the server belongs to, even if that is not durable yet."""
    write_id: int = 0
    """Id of this turn's write."""
    durable: int = 0
    bootstrap_write_id: int = 0
    open: list[BootstrapRecord | VoterSet] = Factory(list)
    writes: list[tuple[int, list[BootstrapRecord | VoterSet]]] = Factory(list)
    held: list[tuple[int, NodeId, Any]] = Factory(list)


class BootstrapHarness(EventQueue):
    def __init__(self, seed: int, conditions: Conditions) -> None:
        super().__init__()
        self.conditions = conditions
        self.random = Random(f"nursery {seed}")
        self.healed = False
        self.servers = {
            NodeId(number): Server(NodeId(number), expect)
            for number, expect in enumerate(conditions.expect, 1)
        }
        self.accepted: dict[int, set[NodeId]] = {}
        """For each cluster id, the servers that have ever accepted it durably."""
        self.rejected: set[tuple[NodeId, int]] = set()
        """The (server, cluster id) of every rejection that was sent."""
        self.bootstrapped: dict[int, VoterSet] = {}
        self.proposals: list[NodeId] = []
        self.crashed_proposers = 0
        for server, at in zip(self.servers.values(), conditions.starts_us):
            self.at(at, self._start, server)

    # --- time ---------------------------------------------------------------------------------

    def at(self, time: int, call: Callable[..., object], *arguments: Any) -> None:
        assert self.scheduled < EVENTS_MAX, "too many events; probably a busy loop"
        super().at(time, call, *arguments)

    def heal(self) -> None:
        """Start all servers and stop injecting faults."""
        self.healed = True
        for server in self.servers.values():
            if not server.alive:
                self._start(server)

    # --- starts and crashes -------------------------------------------------------------------

    def _start(self, server: Server) -> None:
        if server.alive:
            return
        server.alive = True
        server.life += 1
        server.write_id, server.durable, server.bootstrap_write_id = 1, 0, 0
        server.member = server.disk.log
        server.bootstrap = None if server.member is not None else self._birth(server)
        self._beacon(server, server.life)
        self._wake(server)

    def _birth(self, server: Server) -> Bootstrap:
        return Bootstrap(
            server.node,
            f"s{server.node}",
            "shop",
            server.expect,
            server.disk.record,
            timing=TIMING,
            limits=LIMITS,
            random=Random(self.random.random()),
            now=self.now,
        )

    def _crash(self, server: Server) -> None:
        kept = self.random.randrange(len(server.writes) + 1)
        for _, records in server.writes[:kept]:
            self._write(server, records)
        server.open.clear()
        server.writes.clear()
        server.held.clear()
        server.alive, server.bootstrap, server.member = False, None, None
        self.after(self.random.randrange(CRASHED_US), self._start, server)

    def _maybe_crash(self, server: Server, life: int) -> None:
        if not self.healed and server.alive and server.life == life:
            self._crash(server)

    # --- turns --------------------------------------------------------------------------------

    def _wake(self, server: Server) -> None:
        if server.bootstrap is not None:
            due = max(self.now, server.bootstrap.deadline())
            self.at(due + self.random.randrange(200), self._on_time, server, server.life)

    def _on_time(self, server: Server, life: int) -> None:
        if (
            server.life != life
            or server.bootstrap is None
            or server.bootstrap.deadline() > self.now
        ):
            return
        self._do(server, server.bootstrap.on_deadline(self.now))
        self._end_turn(server)

    def _do(self, server: Server, actions: list[BootstrapAction]) -> None:
        for action in actions:
            if isinstance(action, Persist):
                server.open.append(action.record)
                server.bootstrap_write_id = server.write_id
            elif isinstance(action, (SendResponse, SendOffer)):
                server.held.append((self._last_ticket(server), action.to, action.message))
            elif isinstance(action, ProposalChosen):
                self._start_cluster(server, action.proposal)
            elif isinstance(action, LogMessage) and action.text.startswith("proposing"):
                self.proposals.append(server.node)
                if not self.healed and self.random.random() < self.conditions.proposer_dies:
                    self.crashed_proposers += 1
                    soon = self.random.randrange(
                        4 * (self.conditions.sync_us + self.conditions.delay_us)
                    )
                    self.after(soon, self._maybe_crash, server, server.life)

    def _last_ticket(self, server: Server) -> int:
        return server.write_id if server.open else server.write_id - 1

    def _start_cluster(self, server: Server, proposal: VoterSet) -> None:
        """Join a new cluster, checking that all founders accepted it durably and that no other
        cluster shares an acceptor.
        """
        self.bootstrapped[proposal.cluster_id] = proposal
        holders = self.accepted.get(proposal.cluster_id, set())
        assert holders >= set(proposal.ids), "a voter has not accepted durably"
        assert len(holders) >= min(self.conditions.expect), "fewer founders than expected"
        for other in self.bootstrapped:
            if other != proposal.cluster_id:
                assert not holders & self.accepted[other], "two clusters share a server"
        self._join(server, proposal)

    def _join(self, server: Server, cluster: VoterSet) -> None:
        server.bootstrap, server.member = None, cluster
        server.open += [cluster, BootstrapRecord(None, ())]

    def _end_turn(self, server: Server) -> None:
        if server.open:
            server.writes.append((server.write_id, server.open[:]))
            lasts = self.random.randrange(self.conditions.sync_us // 2, 3 * self.conditions.sync_us)
            self.after(lasts, self._synced, server, server.life, server.write_id)
            server.open.clear()
            server.write_id += 1
            if not self.healed and self.random.random() < self.conditions.crash:
                soon = self.random.randrange(2 * lasts)
                self.after(soon, self._maybe_crash, server, server.life)
        self._release(server)
        self._wake(server)

    def _release(self, server: Server) -> None:
        ready = [each for each in server.held if each[0] <= server.durable]
        server.held = [each for each in server.held if each[0] > server.durable]
        for _, to, message in ready:
            if isinstance(message, BootstrapReply) and not message.accepted:
                self.rejected.add((server.node, message.cluster_id))
            self._send(server.node, to, message)

    def _synced(self, server: Server, life: int, write_id: int) -> None:
        if server.life != life or not server.alive:
            return
        for _, records in [each for each in server.writes if each[0] <= write_id]:
            self._write(server, records)
        server.writes = [each for each in server.writes if each[0] > write_id]
        server.durable = max(server.durable, write_id)
        if server.bootstrap is not None and server.bootstrap_write_id <= server.durable:
            self._do(server, server.bootstrap.on_durable())
        self._end_turn(server)

    def _write(self, server: Server, records: list[BootstrapRecord | VoterSet]) -> None:
        server.disk.apply(records)
        accepted = server.disk.record.accepted
        if accepted is not None:
            assert (server.node, accepted.cluster_id) not in self.rejected, (
                "a server accepted a proposal that it had rejected"
            )
            self.accepted.setdefault(accepted.cluster_id, set()).add(server.node)

    # --- the network --------------------------------------------------------------------------

    def _beacon(self, server: Server, life: int) -> None:
        if server.life != life or not server.alive:
            return
        cluster_id = 0 if server.member is None else server.member.cluster_id
        sees = () if server.bootstrap is None else server.bootstrap.sees
        beacon = Beacon(
            "shop", cluster_id, f"s{server.node}", 0, None, NO_BALLOT, 0, server.expect, sees
        )
        for other in self.servers:
            if other != server.node:
                self._send(server.node, other, beacon)
        every = TIMING.beacon_us // 8 if cluster_id else TIMING.beacon_unjoined_us
        self.after(every, self._beacon, server, life)

    def _send(self, source: NodeId, target: NodeId, message: Any) -> None:
        conditions, random = self.conditions, self.random
        copies = 1
        if not self.healed:
            unheard = self.now < conditions.unheard_us.get((source, target), 0)
            if unheard or random.random() < conditions.loss:
                return
            copies += random.random() < conditions.duplicate
        for _ in range(copies):
            delay = 50 + int(random.expovariate(1.0) * conditions.delay_us)
            self.after(delay, self._arrive, source, target, message)

    def _arrive(self, source: NodeId, target: NodeId, message: Any) -> None:
        server = self.servers[target]
        if not server.alive:
            return
        bootstrap = server.bootstrap
        if isinstance(message, Beacon):
            if bootstrap is not None:
                self._do(server, bootstrap.on_beacon(source, message, self.now))
                if message.cluster_id and bootstrap.cluster_id == message.cluster_id:
                    self._send(target, source, message.cluster_id)  # Ask for the log.
        elif isinstance(message, int):
            if server.member is not None and server.member.cluster_id == message:
                self._send(target, source, server.member)
        elif isinstance(message, VoterSet):
            if bootstrap is not None and bootstrap.cluster_id == message.cluster_id:
                self._join(server, message)
        elif isinstance(message, BootstrapOffer):
            self._on_offer(server, source, message.proposal)
        elif bootstrap is not None:
            assert isinstance(message, BootstrapReply)
            self._do(server, bootstrap.on_response(source, message, self.now))
        self._end_turn(server)

    def _on_offer(self, server: Server, source: NodeId, proposal: VoterSet) -> None:
        if server.bootstrap is not None:
            self._do(server, server.bootstrap.on_offer(source, proposal, self.now))
        elif server.member is not None:
            same = proposal.cluster_id == server.member.cluster_id
            answer = BootstrapReply(proposal.cluster_id, same, None)
            server.held.append((self._last_ticket(server), source, answer))

    # --- results ------------------------------------------------------------------------------

    @property
    def unjoined(self) -> list[NodeId]:
        """The servers that do not belong to a cluster yet, according to their disks."""
        return [server.node for server in self.servers.values() if server.disk.log is None]

    def check(self) -> None:
        """Assert that every server's cluster was actually bootstrapped."""
        for server in self.servers.values():
            if server.disk.log is not None:
                assert self.bootstrapped.get(server.disk.log.cluster_id) == server.disk.log
