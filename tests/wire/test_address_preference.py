"""Tests of peers that have an IPv4, a routable IPv6 and a link-local address at once."""

from itertools import permutations

import pytest
from lossy_network import SECOND, Faults, Host, Network

from distinv._util.hosts import host_rank
from distinv.config import Timing
from distinv.transport.api import Address
from distinv.wire.events import Notice, PeerSeen
from distinv.wire.preference import Strangers
from distinv.wire.seal import KeySeal

IPV4, ROUTABLE, LINK_LOCAL = HOSTS = ("10.0.0.1", "fd00::1", "fe80::1%eth0")


class DualStack(Network):
    """A network on which each host answers at all `HOSTS`, and is identified by its port."""

    def __init__(self, seed: int = 1, faults: Faults = Faults(delay_us=(100, 100))) -> None:  # noqa: B008
        super().__init__(seed, faults)
        self.down: set[tuple[str, int]] = set()
        """The addresses that receive nothing."""

    def send(self, source: Address, destination: Address, data: bytes) -> None:
        if destination not in self.down:
            super().send((destination[0], source[1]), (IPV4, destination[1]), data)


def beacon(sender: Host, receiver: Host, hosts: tuple[str, ...] = HOSTS) -> None:
    for host in hosts:
        sender.endpoint.send_to((host, receiver.address[1]), b"beacon", sender.network.now)
    sender.turn()


def connected(network: Network, host: str) -> tuple[Host, Host]:
    a, b = network.host(1), network.host(2)
    a.endpoint.connect(b.id, (host, 2), network.now)
    a.turn()
    network.run(SECOND)
    return a, b


def route(host: Host) -> list[str]:
    return [event.address[0] for event in host.events if isinstance(event, PeerSeen)]


def talk(a: Host, b: Host, hosts: tuple[str, ...], seconds: int) -> None:
    """Exchange messages every 10 ms, and beacons every 250 ms."""
    for step in range(seconds * 100):
        for one, other in ((a, b), (b, a)):
            one.send(other, b"message")
            if step % 25 == 0:
                beacon(one, other, hosts)
        a.network.run(SECOND // 100)


def test_hosts_are_ranked_by_their_use_to_others() -> None:
    assert [host_rank(host) for host in HOSTS] == [0, 1, 2]


def test_datagram_on_a_connection_is_reported_from_that_connection() -> None:
    network = DualStack()
    a, b = connected(network, IPV4)
    a.endpoint.is_reliable = lambda address: True
    beacon(b, a, (ROUTABLE,))
    network.run(1_000)
    assert [each.address for each in a.incoming] == [(ROUTABLE, 2)]
    assert route(a) == [IPV4]


def test_beacons_in_any_order_are_reported_from_one_address() -> None:
    network = DualStack()
    a, b = connected(network, IPV4)
    for order in permutations(HOSTS):
        for host in order:
            beacon(b, a, (host,))
            network.run(1_000)
        network.run(Timing().beacon_us // 2)
        a.send_to(b, b"still here")
    assert [each.address for each in a.incoming] == [(IPV4, 2)] * 18
    assert route(a) == route(b) == [IPV4]


@pytest.mark.parametrize("order", list(permutations(HOSTS)))
def test_handshake_starts_at_the_preferred_address(order: tuple[str, ...]) -> None:
    network = DualStack()
    a, b = network.host(1), network.host(2)
    for host in order:
        a.endpoint.connect(b.id, (host, 2), network.now)
    a.turn()
    network.run(SECOND)
    assert route(a) == route(b) == [IPV4]


def test_handshake_at_the_preferred_address_overtakes_an_earlier_one() -> None:
    network = DualStack()
    a, b = network.host(1), network.host(2)
    for host in (LINK_LOCAL, IPV4):
        a.endpoint.connect(b.id, (host, 2), network.now)
        a.turn()
        network.run(50)
    network.run(SECOND)
    assert route(a) == route(b) == [IPV4]


def test_handshake_moves_on_if_the_preferred_address_is_blocked() -> None:
    network = DualStack()
    network.down = {(IPV4, 2)}
    a, b = network.host(1), network.host(2)
    for _ in range(2):
        for host in HOSTS:
            a.endpoint.connect(b.id, (host, 2), network.now)
        a.turn()
        network.run(5 * SECOND)
    assert route(a) == [ROUTABLE]


@pytest.mark.parametrize("order", list(permutations(HOSTS)))
@pytest.mark.parametrize("working", HOSTS)
def test_handshake_finds_the_only_working_address(working: str, order: tuple[str, ...]) -> None:
    """A firewall may pass the beacons of an address at which it blocks the server's own port."""
    network = DualStack()
    network.down = {(host, 2) for host in HOSTS if host != working}
    a, b = network.host(1), network.host(2)
    for _ in range(6):
        for host in order:
            a.endpoint.connect(b.id, (host, 2), network.now)
        a.turn()
        network.run(Timing().beacon_unjoined_us)
    assert route(a) == [working]


@pytest.mark.parametrize("order", list(permutations((IPV4, "10.0.0.2", ROUTABLE))))
def test_two_blocked_addresses_of_one_rank_share_a_turn(order: tuple[str, ...]) -> None:
    network = DualStack()
    network.down = {(host, 2) for host in order if host != ROUTABLE}
    a, b = network.host(1), network.host(2)
    for _ in range(6):
        for host in order:
            a.endpoint.connect(b.id, (host, 2), network.now)
        a.turn()
        network.run(Timing().beacon_unjoined_us)
    assert route(a) == [ROUTABLE]


@pytest.mark.parametrize("seed", range(3))
def test_busy_link_moves_to_the_preferred_address_once(seed: int) -> None:
    a, b = connected(DualStack(seed, Faults(delay_us=(100, 15_000))), LINK_LOCAL)
    talk(a, b, (IPV4, LINK_LOCAL), 4)
    assert route(a) == route(b) == [LINK_LOCAL, IPV4]


def test_address_that_works_in_one_direction_is_not_used() -> None:
    network = DualStack()
    a, b = connected(network, ROUTABLE)
    network.down = {(IPV4, 1)}
    talk(a, b, (ROUTABLE,), 1)
    for _ in range(40):
        beacon(a, b)
        beacon(b, a)
        network.run(SECOND // 4)
    assert route(a) == route(b) == [ROUTABLE]


def test_tests_of_a_blocked_address_back_off() -> None:
    network = DualStack()
    a, b = connected(network, ROUTABLE)
    network.down = {(IPV4, 2)}
    before = a.endpoint.stats.sent_datagrams
    for _ in range(40):
        beacon(b, a)
        network.run(SECOND // 4)
    assert a.endpoint.stats.sent_datagrams - before == 4, "after 0, 1, 3 and 7 seconds"


@pytest.mark.slow
def test_link_survives_the_loss_of_ipv4() -> None:
    network = DualStack()
    a, b = connected(network, IPV4)
    network.down = {(IPV4, 1), (IPV4, 2)}
    talk(a, b, HOSTS, 5)
    assert route(a) == route(b) == [IPV4, ROUTABLE]
    assert a.bodies == b.bodies == [b"message"] * 500
    assert not a.resets() + b.resets()


@pytest.mark.parametrize("options", [{"seal": KeySeal(bytes(32))}, {"cluster_id": 8}])
def test_stranger_is_reported_at_one_address(options: dict[str, object]) -> None:
    network = DualStack()
    own, stranger = network.host(1, cluster_id=7), network.host(2, **options)

    def reported() -> list[str]:
        return [event.address[0] for event in own.events if isinstance(event, Notice)]

    beacon(stranger, own)
    network.run(Timing().link_idle_us + SECOND)
    assert reported() == [IPV4]
    beacon(stranger, own, (ROUTABLE, LINK_LOCAL))
    network.run(SECOND)
    assert reported() == [IPV4, ROUTABLE]


def test_table_of_strangers_is_bounded() -> None:
    strangers = Strangers(Timing(), 2)
    for boot in (1, 2, 3):
        assert not strangers.is_alias(boot, (IPV4, 1), 0)
    assert strangers.is_alias(2, (ROUTABLE, 1), 0)
    assert not strangers.is_alias(1, (ROUTABLE, 1), 0)


def test_small_mtu_notice_counts_the_ipv6_header() -> None:
    network = DualStack()
    a, b = connected(network, ROUTABLE)
    network.intercept = lambda source, destination, data: len(data) < 600
    for _ in range(60):
        a.send(b, bytes(3_000))
        network.run(SECOND // 10)
    (notice,) = [event for event in a.events if isinstance(event, Notice)]
    assert "below 1248" in notice.detail
