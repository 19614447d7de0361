"""Ready-made servers and clusters on a virtual network."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from attrs import evolve

from distinv import config
from distinv.api import calls
from distinv.client.open_calls import Completion
from distinv.core.leader import Leader
from distinv.entry import (
    NO_BALLOT,
    ORIGIN,
    Ballot,
    Entry,
    EntryKind,
    NodeId,
    Voter,
    VoterSet,
    encode_voters,
    make_entry,
)
from distinv.inventory.protocol import query_results
from distinv.testing.virtual_hosts import Client, Server
from distinv.testing.virtual_network import VirtualNetwork
from distinv.transport.api import Address
from distinv.wire.batch import OpenCommand, encode_batch
from distinv.wire.messages import ServerInfo, StatusReply

MS = 1_000


def first_entry(cluster_id: int, voters: Mapping[int, int]) -> Entry:
    """Return a cluster's bootstrap entry. `voters` maps server numbers to ids."""
    members = tuple(Voter(node, f"s{number}") for number, node in voters.items())
    payload = encode_voters(VoterSet("shop", cluster_id, members))
    return make_entry(ORIGIN, NO_BALLOT, 0, EntryKind.VOTERS, payload)


def log_of(cluster_id: int, number: int, *, has_client_data: bool, voters: int = 1) -> list[Entry]:
    """Return the log of a cluster of `voters` servers, whose ids start at `number`."""
    entries = [first_entry(cluster_id, {each: each for each in range(number, number + voters)})]
    if has_client_data:
        batch = encode_batch([OpenCommand(5, "till")])
        ballot = Ballot(1, number)
        entries.append(make_entry(entries[0].position, ballot, 1, EntryKind.COMMANDS, batch))
    return entries


def new_network() -> VirtualNetwork:
    return VirtualNetwork(config=config.test())


def start(
    network: VirtualNetwork, number: int, log: Sequence[Entry] = (), **options: Any
) -> Server:
    """Start a server whose id is its number and whose election plugin never nominates."""
    server = Server(network, number, log, node=number, election="silent")
    server.start(**options)
    return server


class Till(Client):
    """A client that receives no broadcasts and does not detect closed ports."""

    hears_broadcasts = False

    def __init__(self, network: VirtualNetwork) -> None:
        super().__init__(network)
        self.homes: list[NodeId | None] = [None]
        """The servers that the client has used, in order, with None for the gaps."""

    def submit(self, call: calls.Call[object], seconds: int = 10) -> int:
        self.wake()
        now = self.network.now
        return self.session.submit(call.encode(), now, now + seconds * 1_000 * MS)

    def ask(self, ask: calls.Ask[object], seconds: int = 10, **options: Any) -> int:
        self.wake()
        now = self.network.now
        return self.session.query(ask.encode(), now, now + seconds * 1_000 * MS, **options)

    def turn(self) -> None:
        super().turn()
        if self.session.current_server != self.homes[-1]:
            self.homes.append(self.session.current_server)

    def on_refused(self, address: Address) -> None:
        pass


class CheckedServer(Server):
    """A server that asserts one entry per index and one leader per ballot across the cluster."""

    network: VirtualCluster

    def apply_next(self) -> None:
        super().apply_next()
        position = self.machine.position
        assert self.network.applied.setdefault(position.index, position) == position

    def turn(self) -> None:
        super().turn()
        self.network.turns += 1
        if isinstance(role := self.engine.node.role, Leader):
            process = (self.id, self.starts)
            assert self.network.leaders.setdefault(role.ballot, process) == process


class VirtualCluster(VirtualNetwork):
    """Three voters, any number of uninitialized servers, and one client.

    The last `late` servers are left for the test to start.
    """

    def __init__(
        self, servers: int, *, late: int = 0, seed: int = 1, limits: config.Limits | None = None
    ) -> None:
        super().__init__(seed, config=evolve(config.test(), limits=limits or config.Limits()))
        self.timing = self.config.timing
        self.turns = 0
        self.applied: dict[int, object] = {}
        self.leaders: dict[Ballot, object] = {}
        voters = dict(enumerate(sorted(self.new_id() for _ in range(3)), 1))
        log = [first_entry(self.new_id(), voters)]
        self.servers = [
            CheckedServer(self, n, log if n in voters else (), node=voters.get(n), expect=3)
            for n in range(1, servers + 1)
        ]
        self.till = Till(self)
        for server in self.servers[: servers - late]:
            server.start()

    def until(self, holds: Callable[[], object], within_us: int = 30_000 * MS) -> None:
        assert self.run(within_us, holds), f"the condition did not hold within {within_us} us"

    def ends(self, call: int) -> Completion:
        completion = self.till.wait(call)
        assert completion is not None, "the call did not end"
        return completion

    def isolate(self, server: Server) -> None:
        """Partition a server from the other servers, but not from the client."""
        self.partition([server], self.servers)

    @property
    def leader(self) -> Server:
        (leader,) = (server for server in self.servers if server.serves)
        return leader

    @property
    def running(self) -> list[Server]:
        return [server for server in self.servers if server.alive]

    @property
    def followers(self) -> list[Server]:
        return [server for server in self.running if not server.serves]

    def settle(self) -> Server:
        """Wait until a leader serves, and return it."""
        self.until(lambda: any(server.serves for server in self.servers))
        return self.leader

    def put_mugs(self) -> None:
        """Stock five mugs, which also connects the client and opens its session."""
        assert self.ends(self.till.submit(calls.put_item("mug"))).error is None
        assert self.ends(self.till.submit(calls.receive({"mug": 5}))).error is None

    def server_of(self, node: NodeId | None) -> Server:
        return next(server for server in self.servers if server.id == node)


def status(server: Server) -> StatusReply:
    return server.engine.control.status()


def shown(server: Server) -> dict[str, tuple[str, bool]]:
    """Return every server's role and vote, as `server` reports them."""
    return {info.name: (info.role, info.votes) for info in status(server).servers}


def info_of(server: Server, other: Server) -> ServerInfo:
    """Return what `server` reports about `other`."""
    return next(info for info in status(server).servers if info.node == other.id)


def level_of(completion: Completion) -> tuple[int, int]:
    """Return the quantity on hand and the seq at which it was read."""
    assert isinstance(completion.value, bytes)
    answer = query_results.decode_query_result(completion.value)
    assert isinstance(answer, query_results.Levels)
    return answer.levels[0].on_hand, answer.seq
