"""A client behind a firewall, a load balancer or a tunnel, with real servers in virtual time."""

from collections.abc import Callable
from itertools import count
from random import Random

import pytest
from support.server.virtual_cluster import MS, CheckedServer, Till, VirtualCluster, level_of

from distinv.api import calls, query_builders
from distinv.client.availability import NO_SERVER_ADVICE
from distinv.client.context import Context
from distinv.client.routing.servers import Dialed, host_and_port
from distinv.client.session import ClientSession
from distinv.client.status import ClusterStatus
from distinv.client.status_assembly import cluster_status, known_servers
from distinv.config import Timing
from distinv.errors import LeaderUnreachable, NoServer
from distinv.testing.virtual_network import Host
from distinv.transport.api import Address
from distinv.wire.events import Notice

FRONT: Address = ("192.0.2.1", 4747)
SECOND = 1_000 * MS
TIMING = Timing()

either_transport = pytest.mark.parametrize("transport", [None, "tcp"])


class Socket(Host):
    """The client's end of a TCP connection. It connects again if its server has exited."""

    hears_broadcasts = False

    def __init__(self, till: EdgeTill, dialed: Address) -> None:
        super().__init__(till.network, ("10.0.1.1", next(till.ports)))
        self.till, self.dialed = till, dialed
        self.server = till.accept(host_and_port(dialed))

    def receive(self, data: bytes, source: Address) -> None:
        self.till.receive(data, self.dialed)

    def turn(self) -> None:
        self.till.turn()


class EdgeTill(Till):
    """A client that opens connections. `accept` returns the server that a new one leads to."""

    def __init__(
        self,
        cluster: VirtualCluster,
        named: list[Address],
        accept: Callable[[Address], Address | None],
        transport: str | None,
    ) -> None:
        super().__init__(cluster)
        self.accept = accept
        self.has_udp = False
        self.ports = count(7_000)
        self.sockets: dict[Address, Socket] = {}
        self.dials = 0
        context = Context(
            cluster_name="shop",
            endpoint=self.endpoint,
            timing=TIMING,
            limits=cluster.config.limits,
            random=Random(cluster.random.random()),
            name="till",
            targets=lambda: named,
            medium=transport or "udp",
            falls_back=transport is None,
        )
        self.session = ClientSession(context)
        cluster.till = self

    def finish_turn(self, datagrams: list[tuple[Address, bytes]], deadline: int | None) -> None:
        dialer, network = self.session.dialer, self.network
        for address, data in datagrams:
            if not dialer.is_tcp(address):
                if self.has_udp:
                    network.send(self.address, address, data)
                continue
            assert type(address) is not Dialed or dialer.is_open(address)
            socket = self.sockets.get(address)
            if socket is None or socket.server not in network.hosts:
                self.dials += 1
                socket = self.sockets[address] = Socket(self, address)
            if socket.server is not None:
                network.send(socket.address, socket.server, data)
        while dialer.closed:
            if socket := self.sockets.pop(dialer.closed.pop(), None):
                socket.stop()
        super().finish_turn([], deadline)

    def on_connection_refused(self, address: Address) -> None:
        pass


class EdgeCluster(VirtualCluster):
    till: EdgeTill

    def __init__(self, seed: int = 1) -> None:
        super().__init__(3, seed=seed)
        self.till.stop()
        self.settle()
        self.run(SECOND)
        self.sold = 0

    @property
    def follower(self) -> CheckedServer:
        return self.followers[0]

    def directly(self, named: list[CheckedServer], transport: str | None = None) -> EdgeTill:
        return EdgeTill(self, [each.address for each in named], lambda at: at, transport)

    def through(self, choose: Callable[[], CheckedServer], transport: str | None) -> EdgeTill:
        return EdgeTill(
            self, [FRONT], lambda at: choose().address if at == FRONT else None, transport
        )

    def balanced(self, transport: str | None) -> EdgeTill:
        random = Random(self.random.random())
        return self.through(lambda: random.choice(self.running), transport)

    def timed(self, call: calls.Call[object]) -> int:
        began = self.now
        assert self.ends(self.till.submit(call)).error is None
        return self.now - began

    def open_shop(self) -> int:
        return self.timed(calls.put_item("mug")) + self.timed(calls.receive({"mug": 1_000}))

    def sell(self, times: int = 1) -> int:
        """Sell mugs, check the stock, and return the duration of the slowest sale."""
        self.sold += times
        slowest = max([self.timed(calls.ship({"mug": 1})) for _ in range(times)])
        on_hand, _ = level_of(self.ends(self.till.ask(query_builders.level("mug"))))
        assert on_hand == 1_000 - self.sold
        return slowest

    def status(self) -> ClusterStatus:
        session = self.till.session
        replies = self.ends(session.status(self.now, self.now + 5 * SECOND, digest=False)).replies
        known = known_servers(session.servers, None, self.now, session.dialer.medium_of)
        return cluster_status(replies, {}, {each.node: each.transport for each in known})

    @property
    def transport(self) -> str | None:
        session = self.till.session
        assert session.router.connection_state.current is not None
        return session.dialer.medium_of(session.router.connection_state.current.address)


# --- falling back ---------------------------------------------------------------------------------


@pytest.mark.slow
def test_client_opens_no_connection_while_udp_works() -> None:
    shop = EdgeCluster()
    till = shop.directly([shop.follower])
    till.has_udp = True
    shop.open_shop()
    shop.status()
    shop.run(2 * SECOND)
    shop.sell()
    assert till.dials == 0


@pytest.mark.slow
@either_transport
def test_one_named_server_is_enough_to_outlive_it_behind_a_firewall(transport: str | None) -> None:
    shop = EdgeCluster()
    first = shop.leader
    shop.directly([first], transport)
    assert shop.open_shop() < 200 * MS
    first.crash()
    assert shop.sell(3) < SECOND
    assert (shop.till.session.current_server, shop.transport) == (shop.leader.id, "tcp")


@pytest.mark.slow
@pytest.mark.parametrize("outage_us", [0, 2 * SECOND])
def test_client_falls_back_in_mid_session_and_returns_to_udp(outage_us: int) -> None:
    shop = EdgeCluster()
    till = shop.directly(shop.servers)
    till.has_udp = True
    shop.open_shop()
    till.has_udp = False
    assert shop.sell(3) < 500 * MS
    assert shop.transport == "tcp"
    shop.run(outage_us)
    till.has_udp = True
    if outage_us:
        till.session.router.finder.search_at = shop.now  # This skips 30 to 60 seconds.
    shop.sell()
    shop.run(2 * SECOND)
    assert shop.sell() < 10 * MS
    assert (shop.transport, till.sockets) == ("udp", {})


@pytest.mark.slow
def test_far_client_replaces_connections_that_hang() -> None:
    """The round trip exceeds `client_silence_us`, so moving a link takes longer than that."""
    shop = EdgeCluster()
    till = shop.directly(shop.servers)
    near, one_way_us = {server.address for server in shop.servers}, 160 * MS
    open_at: dict[Address, int] = {}

    def delay(source: Address, destination: Address, data: bytes) -> bool:
        sent_at = shop.now
        if source not in near:
            sent_at = max(sent_at, open_at.setdefault(source, sent_at + 2 * one_way_us))
        elif destination in near:
            return True
        shop.at(sent_at + one_way_us, shop.deliver, source, destination, data)
        return False

    shop.intercept = delay
    shop.open_shop()
    shop.timed(calls.put_item("cup"))
    shop.partition([*till.sockets.values()], [*shop.servers])
    assert shop.sell(2) < 5 * SECOND


def test_server_reports_a_wrong_key_once_for_all_connections_of_a_host() -> None:
    shop = EdgeCluster()
    engine, logged = shop.leader.engine, []
    engine.endpoint.is_reliable = lambda address: address[0] == "10.0.1.1"
    announcer = engine.peers.announcer
    announcer._log = lambda text, level: logged.append(text.split(":")[0])
    for port in range(7_000, 7_003):
        for host in ("10.0.1.1", "10.0.1.2"):
            announcer.on_notice(Notice("wrong_key", (host, port), "another key"), shop.now)
    assert sorted(logged) == ["10.0.1.1", *["10.0.1.2"] * 3]


@pytest.mark.slow
def test_leader_crash_does_not_move_the_client_to_tcp() -> None:
    shop = EdgeCluster()
    shop.directly(shop.servers).has_udp = True
    shop.open_shop()
    crashed = shop.leader
    crashed.crash()
    shop.sell(3)
    crashed.start()
    shop.run(SECOND)
    assert [server.transport for server in shop.status().servers] == ["udp"] * 3


@pytest.mark.slow
@pytest.mark.parametrize(
    ("transport", "tried"), [(None, " over UDP and TCP."), ("tcp", " over TCP.")]
)
def test_error_says_what_was_tried(transport: str | None, tried: str) -> None:
    shop = EdgeCluster()
    till = EdgeTill(shop, [FRONT], lambda at: None, transport)
    error = shop.ends(till.submit(calls.put_item("mug"), seconds=5)).error
    assert isinstance(error, NoServer)
    assert str(error).endswith(f"Tried 192.0.2.1:4747{tried} {NO_SERVER_ADVICE}")
    assert len(till.sockets) < 10


@pytest.mark.slow
def test_chosen_udp_is_never_overridden() -> None:
    shop = EdgeCluster()
    till = shop.directly(shop.servers, "udp")
    assert isinstance(shop.ends(till.submit(calls.put_item("mug"), seconds=1)).error, NoServer)
    assert till.dials == 0


# --- load balancers -------------------------------------------------------------------------------


@pytest.mark.slow
@either_transport
@pytest.mark.parametrize("seed", range(3))
def test_client_finds_each_leader_behind_a_balancer(transport: str | None, seed: int) -> None:
    shop = EdgeCluster(seed)
    till = shop.balanced(transport)
    assert shop.open_shop() < 250 * MS
    assert till.session.current_server == shop.leader.id
    assert all(server.answered for server in shop.status().servers)
    crashed = shop.leader
    crashed.crash()
    assert shop.sell(3) < SECOND
    assert shop.sell(3) < 10 * MS
    assert till.session.current_server == shop.leader.id
    shop.run(SECOND)  # A new leader needs a moment to find out which servers are down.
    down = [server.name for server in shop.status().servers if server.role == "unreachable"]
    assert down == [crashed.name]


@pytest.mark.slow
@either_transport
def test_client_bypasses_a_connection_that_hangs(transport: str | None) -> None:
    shop = EdgeCluster()
    till = shop.balanced(transport)
    shop.open_shop()
    shop.blocked |= {(each.address, each.server) for each in till.sockets.values() if each.server}
    assert shop.sell(3) < SECOND


@pytest.mark.slow
@either_transport
def test_client_follows_a_balancer_that_drops_its_connections(transport: str | None) -> None:
    shop = EdgeCluster()
    till = shop.balanced(transport)
    shop.open_shop()
    for _ in range(8):
        while till.sockets:
            till.sockets.popitem()[1].stop()
        assert shop.sell(2) < 700 * MS


@pytest.mark.slow
def test_spare_connections_are_closed() -> None:
    shop = EdgeCluster()
    till = shop.balanced(None)
    shop.status()
    shop.run(TIMING.client_read_us + SECOND)
    assert sorted(each.server for each in till.sockets.values()) == sorted(
        server.address for server in shop.servers
    )


# --- tunnels --------------------------------------------------------------------------------------


@pytest.mark.slow
@either_transport
def test_follower_forwards_through_a_tunnel_without_repeated_stalls(transport: str | None) -> None:
    shop = EdgeCluster()
    end = shop.follower
    till = shop.through(lambda: end, transport)
    assert shop.open_shop() < 400 * MS
    for _ in range(10):
        shop.run(300 * MS)
        assert shop.sell() < 20 * MS
    assert till.dials < 40
    shop.leader.crash()
    assert shop.sell(3) < SECOND


@pytest.mark.slow
def test_status_through_a_tunnel_tells_unchecked_from_down() -> None:
    shop = EdgeCluster()
    end = shop.follower
    shop.through(lambda: end, "tcp")
    status = shop.status()
    assert sorted(each.role for each in status.servers) == ["follower", "follower", "leader"]
    assert [each.name for each in status.servers if each.answered] == [end.name]
    assert len(status.unchecked) == 2
    (other,) = [each for each in shop.servers if each not in (end, shop.leader)]
    other.crash()
    shop.run(2 * SECOND)
    status = shop.status()
    assert [each.name for each in status.servers if each.role == "unreachable"] == [other.name]
    assert len(status.unchecked) == 1


@pytest.mark.slow
def test_request_for_the_leader_explains_the_tunnel() -> None:
    shop = EdgeCluster()
    end = shop.follower
    session = shop.through(lambda: end, "tcp").session
    error = shop.ends(session.admin_request("transfer", 0, shop.now, shop.now + SECOND)).error
    assert isinstance(error, LeaderUnreachable)
    assert "cannot be forwarded" in str(error)


@pytest.mark.slow
def test_tunnel_at_the_leaders_own_address_leads_to_a_follower() -> None:
    """A handshake meant for the leader would reset the link with the follower."""
    shop = EdgeCluster()
    end, front = shop.follower, shop.leader.address
    till = EdgeTill(shop, [front], lambda at: end.address if at == front else None, "tcp")
    shop.open_shop()
    for _ in range(10):
        shop.run(300 * MS)
        assert shop.sell() < 20 * MS
    assert end.engine.endpoint.stats.resets == till.endpoint.stats.resets == 0


@pytest.mark.slow
def test_stranger_at_an_advertised_loopback_address_is_ignored_through_a_tunnel() -> None:
    shop = EdgeCluster()
    end = shop.follower
    till = shop.through(lambda: end, None)
    shop.open_shop()
    stranger = shop.endpoint(shop.new_id(), cluster_id=99)
    stranger.send_to(till.address, b"hello", shop.now)
    ((_, data),) = stranger.flush(shop.now)
    till.receive(data, ("127.0.0.1", 4748))
    assert till.session.traffic.take_notices() == []
    till.receive(data, FRONT)
    assert [each.kind for each in till.session.traffic.take_notices()] == ["foreign_cluster"]


@pytest.mark.slow
def test_poll_is_resent_to_a_server_that_has_restarted() -> None:
    shop = EdgeCluster()
    shop.directly(shop.servers, "udp").has_udp = True
    shop.status()
    shop.run(100 * MS)
    restarted = shop.follower
    restarted.crash()
    restarted.start()
    shop.run(SECOND)
    assert all(server.answered for server in shop.status().servers)
