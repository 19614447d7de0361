"""A harness for several nodes, with a scripted network, stepwise disk syncs and a manual clock.

The harness runs only `Node`s, without the wire layer, the engine or the store, so a test shows the
bare protocol and takes milliseconds. `InvariantChecker`, which shares no code with the core's
bookkeeping, checks every outgoing message against what the sender's disk actually holds at that
moment.

Ordered messages arrive in order, and wait while their path is cut. Other messages are lost while it
is cut.
"""

from collections import deque
from collections.abc import Callable
from random import Random
from typing import Any

from attrs import Factory, define

from distinv.config import Limits, Timing
from distinv.core import events
from distinv.election.api import ElectionFactory
from distinv.entry import Ballot, Entry, EntryKind, NodeId
from distinv.storage.api import EntryRecord, IdentityRecord, PromiseRecord
from distinv.testing.simulator.hostile import Silent
from distinv.testing.virtual_network import EventQueue
from distinv.wire.batch import SessionCommand, decode_batch
from distinv.wire.messages import ORDERED, Beacon, BootstrapOffer, BootstrapReply
from support.core.core_builders import CLUSTER_ID, MS, bootstrap_entry, command, log_of, voter_set
from support.core.core_harness_server import Server
from support.core.invariant_checker import InvariantChecker

__all__ = [
    "CLUSTER_ID",
    "MS",
    "Held",
    "CoreCluster",
    "Server",
    "InvariantChecker",
    "bootstrap_entry",
    "command",
    "log_of",
    "voter_set",
]

_Which = Callable[[NodeId, NodeId, Any], bool]
"""A predicate on a message's source, target and content."""


@define
class _Link:
    """The ordered messages in flight from one process to another."""

    queue: deque[tuple[int, Any, int]] = Factory(deque)
    pumping: bool = False


@define
class Held:
    """A message that a test is holding back."""

    source: Server
    target: Server
    message: Any


class CoreCluster(EventQueue):
    """A cluster of `count` servers, with ids starting at 1 and a shared virtual clock.

    `learners` are additional servers that start uninitialized. With `bootstrapped=False`, all
    servers start uninitialized and discover each other. Otherwise the voters start with `logs` (by
    default only the bootstrap entry) and `promised`.
    """

    def __init__(
        self,
        count: int = 3,
        *,
        learners: int = 0,
        seed: int = 0,
        bootstrapped: bool = True,
        expect: int | None = None,
        election: ElectionFactory = Silent,
        timing: Timing | None = None,
        limits: Limits | None = None,
        preempt: bool = False,
        latency_us: int = 100,
        sync_us: int = 100,
        logs: dict[int, list[Entry]] | None = None,
        promised: dict[int, Ballot] | None = None,
    ) -> None:
        super().__init__(now=1_000_000)
        self.seed = seed
        self.random = Random(f"scene {seed}")
        self.timing = timing or Timing()
        self.limits = limits or Limits()
        self.election = election
        self.preempt = preempt
        self.latency_us = latency_us
        self.jitter: Callable[[], int] = lambda: 0
        self.loss: Callable[[], bool] = lambda: False
        self.checker = InvariantChecker()
        self.sent: list[tuple[NodeId, NodeId, Any]] = []
        self.cuts: set[tuple[NodeId, NodeId]] = set()
        self.lose: _Which = lambda *_: False
        """A filter set by the test. If it returns True, the message is lost, even if it is
        ordered.
        """
        self.on_message: Callable[[str, NodeId, NodeId, Any], None] = lambda *_: None
        """Called with the outcome of each message: "taken", "lost" or "held"."""
        self.on_step: Callable[[Server], None] = lambda _: None
        """Called after every step of a server."""
        self._holds: list[tuple[_Which, list[Held]]] = []
        self._links: dict[tuple[NodeId, NodeId], _Link] = {}
        self.servers: dict[NodeId, Server] = {}
        ids = [NodeId(number) for number in range(1, count + 1)]
        expected = count + learners if expect is None else expect
        for number in range(1, count + learners + 1):
            server = self.servers[NodeId(number)] = Server(self, NodeId(number), expected)
            server.sync_us = sync_us
            if bootstrapped and number <= count:
                entries = (logs or {}).get(number, log_of(ids))
                self._prepare_disk(server, entries, promised or {})
        for server in self.servers.values():
            server.start()
        if learners or not bootstrapped:
            self.announce()

    def _prepare_disk(
        self, server: Server, entries: list[Entry], promised: dict[int, Ballot]
    ) -> None:
        storage = server.storage
        storage.recover()
        ballot = promised.get(server.id, entries[-1].ballot)
        identity = IdentityRecord(server.id, "shop")
        storage.commit([identity, PromiseRecord(ballot), *map(EntryRecord, entries)])
        storage.crash()

    def __getitem__(self, id: int) -> Server:
        return self.servers[NodeId(id)]

    # --- time ---------------------------------------------------------------------------------

    def run(self, ms: int, until: Callable[[], bool] | None = None) -> bool:
        """Advance time by `ms`. Stop early and return True as soon as `until` holds."""
        return self.advance(self.now + ms * MS, until)

    # --- network ------------------------------------------------------------------------------

    def cut(self, *ways: tuple[int, int]) -> None:
        """Block all traffic from source to target for each given pair."""
        self.cuts.update((NodeId(one), NodeId(other)) for one, other in ways)

    def isolate(self, id: int) -> None:
        for other in self.servers:
            if other != id:
                self.cut((id, other), (other, id))

    def heal(self) -> None:
        self.cuts.clear()
        self.lose = lambda *_: False

    def hold(self, which: Callable[[Any], bool]) -> list[Held]:
        """Hold back the messages that match `which`, until `release` is called."""
        return self.hold_between(lambda source, to, message: which(message))

    def hold_between(self, which: _Which) -> list[Held]:
        held: list[Held] = []
        self._holds.append((which, held))
        return held

    def release(self, held: list[Held]) -> None:
        """Deliver the held messages immediately, and stop holding back new messages."""
        self._holds = [each for each in self._holds if each[1] is not held]
        for each in held:
            self.pass_on(each)
        held.clear()

    def pass_on(self, held: Held) -> None:
        """Deliver one message that was held back."""
        if held.target.alive:
            self.on_message("taken", held.source.id, held.target.id, held.message)
            held.target.turn(events.Received(held.source.id, held.message))
        else:
            self.on_message("lost", held.source.id, held.target.id, held.message)

    def post(self, source: Server, to: NodeId, message: Any) -> None:
        self.checker.on_send(source, message)
        self.sent.append((source.id, to, message))
        target = self.servers.get(to)
        if target is None or self.lose(source.id, to, message):
            self.on_message("lost", source.id, to, message)
            return
        for which, held in self._holds:
            if which(source.id, to, message):
                held.append(Held(source, target, message))
                self.on_message("held", source.id, to, message)
                return
        if type(message) in ORDERED:
            link = self._links.setdefault((source.id, to), _Link())
            ready = self.now + self.latency_us + self.jitter()
            link.queue.append((ready, message, source.cluster_id))
            if not link.pumping:
                link.pumping = True
                self.at(ready, self._pump, source, target)
        elif not self.loss():
            delay = self.latency_us + self.jitter()
            boots = (source.boot, target.boot)
            self.after(delay, self._arrive, source, target, message, source.cluster_id, boots)
        else:
            self.on_message("lost", source.id, to, message)

    def _pump(self, source: Server, target: Server) -> None:
        link = self._links[source.id, target.id]
        if not link.queue:
            link.pumping = False
        elif (source.id, target.id) in self.cuts or not target.alive or not source.alive:
            self.after(20 * MS, self._pump, source, target)
        elif link.queue[0][0] > self.now:
            self.at(link.queue[0][0], self._pump, source, target)
        else:
            _, message, cluster_id = link.queue.popleft()
            boots = (source.boot, target.boot)
            self._arrive(source, target, message, cluster_id, boots)
            self.after(1, self._pump, source, target)

    def _arrive(
        self, source: Server, target: Server, message: Any, cluster_id: int, boots: tuple[int, int]
    ) -> None:
        cut = (source.id, target.id) in self.cuts
        old = boots[0] < target.heard_boots.get(source.id, 0)
        if not target.alive or cut or old or boots[1] != target.boot:
            self.on_message("lost", source.id, target.id, message)
            return
        target.heard_boots[source.id] = boots[0]
        if cluster_id and target.cluster_id and cluster_id != target.cluster_id:
            return
        bootstrap = target.node.bootstrap
        if bootstrap is not None and not isinstance(message, (BootstrapOffer, BootstrapReply)):
            belongs = cluster_id != 0 and cluster_id == bootstrap.cluster_id
            if not belongs:
                # As in the engine, an uninitialized server accepts messages only from its own
                # cluster.
                return
        self.on_message("taken", source.id, target.id, message)
        target.deliver(events.Received(source.id, message))

    def reset_links(self, one: Server, other: Server) -> None:
        """Drop the ordered messages in flight between two servers, as after a restart."""
        for source, target in ((one, other), (other, one)):
            link = self._links.get((source.id, target.id))
            if link is not None:
                link.queue.clear()
            if source.alive and source is not target:
                self.after(self.latency_us, self._lost, source, source.boot, target.id)

    def _lost(self, server: Server, boot: int, peer: NodeId) -> None:
        if server.alive and server.boot == boot:
            server.turn(events.LinkLost(peer))

    def break_link(self, source: int, target: int) -> None:
        """Drop the ordered messages in flight from `source` to `target`, and notify `source`."""
        link = self._links.get((NodeId(source), NodeId(target)))
        if link is not None:
            link.queue.clear()
        self._lost(self[source], self[source].boot, NodeId(target))

    # --- beacons ------------------------------------------------------------------------------

    def announce(self) -> None:
        """Make every server send periodic beacons to all others."""
        for server in self.servers.values():
            if server.alive and server.node.identified:
                self._announce_one(server)
        self.after(self.timing.beacon_unjoined_us, self.announce)

    def _announce_one(self, server: Server) -> None:
        node = server.node
        beacon = Beacon(
            "shop",
            server.cluster_id,
            f"s{server.id}",
            (node.leader or 0) if node.bootstrap is None else 0,
            None,
            node.leader_ballot,
            node.log.last_index,
            server.expect,
            () if node.bootstrap is None else node.bootstrap.sees,
        )
        for other in self.servers.values():
            if other is not server and not self.loss():
                delay = self.latency_us + self.jitter()
                self.after(delay, self._hear, server.id, other, beacon)

    def _hear(self, source: NodeId, target: Server, beacon: Beacon) -> None:
        if target.alive and (source, target.id) not in self.cuts:
            foreign = beacon.cluster_id not in (0, target.cluster_id)
            if not (target.cluster_id and foreign):
                target.turn(events.BeaconSeen(source, beacon))

    # --- helpers for tests --------------------------------------------------------------------

    @property
    def leader(self) -> Server | None:
        """The serving leader with the highest ballot, or None."""
        serving = [server for server in self.servers.values() if server.serves]
        return max(serving, key=lambda server: server.node.leader_ballot, default=None)

    def elect(self, id: int, ms: int = 3_000) -> Server:
        """Make server `id` campaign as in a leadership transfer, and wait until it serves."""
        server = self[id]
        server.node.become_candidate("requested by the test", server.node.leader_ballot)
        server.turn()
        assert self.run(ms, lambda: server.serves), server.log_lines
        return server

    def settle(self, ms: int = 10_000) -> Server:
        """Wait until a leader serves and all running servers have applied its whole log."""

        def settled() -> bool:
            leader = self.leader
            return leader is not None and all(
                server.applied == leader.node.log.last_index
                for server in self.servers.values()
                if server.alive
            )

        assert self.run(ms, settled), {s.id: s.log_lines[-3:] for s in self.servers.values()}
        leader = self.leader
        assert leader is not None
        return leader

    @property
    def committed(self) -> list[Entry]:
        """The entries that any server has applied. There must be exactly one cluster."""
        (cluster_id,) = {server.cluster_id for server in self.servers.values() if server.cluster_id}
        return self.checker.history(cluster_id)

    def numbers(self) -> list[int]:
        """Return the numbers of the committed commands, in log order."""
        return [
            each.number
            for entry in self.committed
            if entry.kind == EntryKind.COMMANDS
            for each in decode_batch(entry.payload)
            if isinstance(each, SessionCommand)
        ]

    def messages(self, kind: type, source: int | None = None, to: int | None = None) -> list[Any]:
        """Return the sent messages of one type, in order."""
        return [
            message
            for one, other, message in self.sent
            if isinstance(message, kind) and source in (None, one) and to in (None, other)
        ]
