"""A client and scripted servers on a simulated network, with real endpoints and virtual time."""

from collections import OrderedDict
from collections.abc import Callable, Sequence
from random import Random

from attrs import define, field

from distinv.client.open_calls import Completion
from distinv.config import MILLISECOND, SECOND, Config, Limits, Timing
from distinv.entry import Ballot, NodeId
from distinv.testing.virtual_hosts import CLUSTER, Client
from distinv.testing.virtual_network import EndpointHost, Faults, VirtualNetwork
from distinv.transport.api import Address
from distinv.wire.codec import decode_untrusted, encode
from distinv.wire.events import EndpointEvent, Incoming, LinkReset
from distinv.wire.messages import (
    Answer,
    Beacon,
    ClusterDissolved,
    Discover,
    EndSession,
    HistoryAnswer,
    HistoryQuery,
    Message,
    OpenSession,
    Ping,
    Pong,
    Query,
    QueryFailed,
    Reply,
    Request,
    RequestNotAppended,
    Requests,
    ServerInfo,
    Servers,
    SessionEnded,
    SessionOpened,
    StatusReply,
    StatusRequest,
)
from distinv.wire.seal import KeySeal, PlainSeal

CLUSTER_ID = 77
CLIENT_ADDRESS: Address = ("10.0.0.100", 5000)
VOID = b"void"


@define
class FakeSession:
    nonce: int
    last: int = 0
    results: OrderedDict[int, bytes] = field(factory=OrderedDict)


@define
class FakeLog:
    """The state that all fake servers share: sessions, and the applied commands in order."""

    sessions: dict[int, FakeSession] = field(factory=dict)
    nonces: dict[int, int] = field(factory=dict)
    effects: list[bytes] = field(factory=list)
    opened: int = 0
    ended: list[int] = field(factory=list)
    ballot: int = 1

    def open(self, nonce: int) -> int:
        if nonce not in self.nonces:
            self.opened += 1
            self.nonces[nonce] = self.opened << 12
            self.sessions[self.nonces[nonce]] = FakeSession(nonce)
        return self.nonces[nonce]

    def expire_all(self) -> None:
        self.sessions.clear()
        self.nonces.clear()

    def apply(self, request: Request) -> bytes | str:
        """Apply a request, and return its result or the reason why it had no effect."""
        session = self.sessions.get(request.session)
        if session is None:
            return "session_expired"
        for number in [number for number in session.results if number < request.lowest]:
            del session.results[number]
        if request.number <= session.last:
            return session.results.get(request.number, "dropped")
        if request.number != session.last + 1:
            return "gap"
        session.last += 1
        if request.command:
            self.effects.append(request.command)
        result = b"ok:" + request.command if request.command else VOID
        session.results[request.number] = result
        return result


Intercept = Callable[["FakeServer", NodeId, Message], bool]
"""A hook that sees every message first, and returns True to suppress the default handling."""


class FakeServer(EndpointHost):
    """A server that accepts commands only while it is the leader, and applies them immediately."""

    alive = True
    """Whether the server is up. Tests set this flag. A server that is down keeps its address."""

    def __init__(self, world: World, number: int, key: bytes | None = None) -> None:
        self.world = world
        self.node = NodeId(number)
        self.name = f"server-{number}"
        self.cluster_id = CLUSTER_ID
        self.gone = ClusterDissolved(CLUSTER, -1, 0)
        """Reply to send to clients that still belong to the dissolved cluster."""
        self.intercept: Intercept | None = None
        self.received: list[Message] = []
        self.clients: dict[NodeId, None] = {}
        self._boots = 0
        self._key = key
        self.start()
        super().__init__(world, (f"10.0.0.{number}", 4747), self.endpoint)

    def start(self) -> None:
        self._boots += 1
        self.clients.clear()
        self.endpoint = self.world.endpoint(
            self.node,
            boot=self.node * 1_000 + self._boots,
            seal=PlainSeal() if self._key is None else KeySeal(self._key),
            random=Random(self.world.seed * 31 + self.node),
            cluster_id=self.cluster_id,
        )

    def received_of_type(self, kind: type) -> list[Message]:
        return [message for message in self.received if type(message) is kind]

    def send(self, peer: NodeId, message: Message) -> None:
        if type(message) is Pong:
            self.endpoint.send_now(peer, encode(message), self.world.now)
        else:
            self.endpoint.send(peer, encode(message), self.world.now)
        self.wake()

    def push_servers(self, term: int) -> None:
        world = self.world
        infos = tuple(
            ServerInfo(server.node, server.name, server.address, "follower", 0, True)
            for server in world.members
        )
        ballot = Ballot(term, world.leader or 0)
        for client in self.clients:
            self.send(client, Servers(world.leader or 0, ballot, infos))

    def receive(self, data: bytes, source: Address) -> None:
        if self.alive:
            super().receive(data, source)

    def turn(self) -> None:
        if self.alive:
            super().turn()

    def on_message(self, incoming: Incoming) -> None:
        message = decode_untrusted(incoming.body)
        if isinstance(message, Discover):
            if message.cluster_name == CLUSTER:
                gone = incoming.cluster_id == self.gone.cluster_id
                answer = self.gone if gone else self._beacon()
                self.endpoint.send_to(incoming.address, encode(answer), self.world.now)
        elif incoming.fresh:
            self.clients[incoming.peer] = None
            for each in message.requests if isinstance(message, Requests) else (message,):
                self.received.append(each)
                if self.intercept is None or not self.intercept(self, incoming.peer, each):
                    self.handle(incoming.peer, each)

    def on_event(self, event: EndpointEvent) -> None:
        if isinstance(event, LinkReset) and event.reason != "refused":
            self.clients.pop(event.peer, None)

    def _beacon(self) -> Beacon:
        world = self.world
        leader = world.leader or 0
        address = world.by_node[leader].address if leader else None
        ballot = Ballot(world.log.ballot, leader)
        return Beacon(CLUSTER, self.cluster_id, self.name, leader, address, ballot, 1, 0, ())

    def handle(self, peer: NodeId, message: Message) -> None:
        world = self.world
        leader = world.leader or 0
        leader_address = world.by_node[leader].address if leader else None
        leads = leader == self.node
        reason = "not_leader" if leader else "no_leader"
        match message:
            case Ping():
                self.send(peer, Pong(message.number, leader, leader_address))
            case HistoryQuery():
                self.send(peer, HistoryAnswer(message.mark, True))
            case OpenSession() if leads:
                self.send(peer, SessionOpened(message.nonce, world.log.open(message.nonce)))
            case OpenSession():
                self.reject(peer, 0, message.nonce, message.copy, reason)
            case Request() if leads:
                result = world.log.apply(message)
                if isinstance(result, bytes):
                    self.send(peer, Reply(message.session, message.number, result))
                elif result != "dropped":
                    self.reject(peer, message.session, message.number, message.copy, result)
            case Request():
                self.reject(peer, message.session, message.number, message.copy, reason)
            case Query() if leads or not message.linearizable:
                self.send(peer, Answer(message.number, b"answer:" + message.query))
            case Query():
                self.send(peer, QueryFailed(message.number, reason, "", leader, leader_address))
            case EndSession() if leads:
                world.log.sessions.pop(message.session, None)
                world.log.ended.append(message.session)
                self.send(peer, SessionEnded(message.session))
            case StatusRequest():
                self.send(peer, self._status(message.number))

    def reject(self, peer: NodeId, session: int, number: int, copy: int, reason: str) -> None:
        leader = self.world.leader or 0
        address = self.world.by_node[leader].address if leader else None
        self.send(peer, RequestNotAppended(session, number, copy, reason, "", leader, address))

    def _status(self, number: int) -> StatusReply:
        world = self.world
        leader = world.leader or 0
        role = "leader" if leader == self.node else "follower"
        infos = tuple(
            ServerInfo(server.node, server.name, server.address, "", 0, True)
            for server in world.servers
        )
        return StatusReply(
            number,
            self.node,
            self.name,
            CLUSTER,
            CLUSTER_ID,
            role,
            leader,
            Ballot(world.log.ballot, leader),
            9,
            9,
            9,
            len(world.log.effects),
            "state",
            "digest",
            "bully",
            infos,
            len(world.log.sessions),
        )


class World(VirtualNetwork):
    """Scripted servers and one client. The run is deterministic for a given `seed`."""

    def __init__(
        self,
        servers: int = 1,
        *,
        seed: int = 1,
        loss: float = 0.0,
        limits: Limits | None = None,
        timing: Timing | None = None,
        key: bytes | None = None,
        client_key: bytes | None = None,
    ) -> None:
        self.seed = seed
        self.limits = limits or Limits()
        self.timing = timing or Timing()
        faults = Faults(loss_percent=round(100 * loss), delay_us=(100, 399))
        config = Config(timing=self.timing, limits=self.limits)
        super().__init__(seed, faults, config=config, now=10 * SECOND)
        self.log = FakeLog()
        self.refusing = True
        """Whether probing a dead server's port yields "connection refused"."""
        self.sent = 0
        self.client_sent_bytes = 0
        self.servers_sent_bytes = 0
        self.misaddressed = 0
        """Number of datagrams sent to addresses that have no host."""
        self.servers = [FakeServer(self, number + 1, key) for number in range(servers)]
        self.members = list(self.servers)
        """Servers included in the server list that is pushed to the client."""
        self.by_node: dict[int, FakeServer] = {server.node: server for server in self.servers}
        self.by_address = self.hosts
        self.targets: Callable[[], Sequence[Address]] = lambda: [
            server.address for server in self.servers
        ]
        """Function that returns the addresses at which the client looks for servers."""
        self.leader: int | None = 1
        self.cut: set[Address] = set()
        """Addresses that can neither send nor receive."""
        self.intercept = lambda source, destination, _: self.cut.isdisjoint((source, destination))
        seal = PlainSeal() if client_key is None else KeySeal(client_key)
        self.client_endpoint = self.endpoint(900, boot=900_001, seal=seal, random=Random(seed + 5))
        host = Client(
            self,
            CLIENT_ADDRESS,
            endpoint=self.client_endpoint,
            targets=lambda: self.targets(),
            random=Random(seed + 6),
        )
        self.client, self.completions = host.session, host.completions

    # --- Test actions -------------------------------------------------------------------------

    def submit(self, command: bytes, seconds: float = 10, key: str | None = None) -> int:
        return self.client.submit(command, self.now, self.now + int(seconds * SECOND), key)

    def query(self, query: bytes, seconds: float = 10, linearizable: bool = True) -> int:
        deadline = self.now + int(seconds * SECOND)
        return self.client.query(query, self.now, deadline, linearizable=linearizable)

    def move_to_cluster(self, number: int, cluster_id: int) -> None:
        """Move a server to another cluster with the same name."""
        self.by_node[number].cluster_id = cluster_id
        self.restart(number)

    def lead(self, number: int | None, *, push: bool = True) -> None:
        self.leader = number
        self.log.ballot += 1
        for server in self.servers if push else ():
            if server.alive:
                server.push_servers(self.log.ballot)

    def crash(self, number: int) -> None:
        self.by_node[number].alive = False

    def restart(self, number: int) -> None:
        self.by_node[number].alive = True
        self.by_node[number].start()

    def move(self, number: int, address: Address) -> None:
        """Give a server a new address, and make the old address unreachable."""
        server = self.by_node[number]
        del self.by_address[server.address]
        server.address = address
        self.by_address[address] = server

    def run_for(self, duration_us: int) -> None:
        self.run_until(lambda: False, self.now + duration_us)

    def answer(self, *calls: int, seconds: float = 30) -> list[Completion]:
        """Run until the calls have ended, and return their completions."""
        end = self.now + int(seconds * SECOND)
        self.run_until(lambda: all(call in self.completions for call in calls), end)
        return [self.completions[call] for call in calls]

    def run_until(self, done: Callable[[], bool], end: int) -> None:
        for host in (self.hosts[CLIENT_ADDRESS], *self.servers):
            host.turn()  # The test may have changed any host.
        if not done():
            self.advance(end, done)

    # --- Network ------------------------------------------------------------------------------

    def send(self, source: Address, destination: Address, data: bytes) -> None:
        self.sent += 1
        if source == CLIENT_ADDRESS:
            self.client_sent_bytes += len(data)
        else:
            self.servers_sent_bytes += len(data)
        self.misaddressed += destination not in self.hosts
        super().send(source, destination, data)

    def probe(self, address: Address, on_connection_refused: Callable[[], None]) -> None:
        if self.refusing and not (address in self.hosts and self.hosts[address].alive):
            on_connection_refused()


__all__ = ["CLIENT_ADDRESS", "MILLISECOND", "SECOND", "VOID", "FakeServer", "Intercept", "World"]
