"""Tests of beacon discovery, with real loopback sockets and fake interfaces."""

import socket
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from ipaddress import IPv4Interface

import anyio
import pytest

from distinv.config import Network
from distinv.discovery import beacon
from distinv.discovery.api import DiscoveryContext
from distinv.discovery.beacon import LOOPBACK_BROADCAST, BeaconDiscovery, open_beacon
from distinv.errors import ConfigError
from distinv.transport.api import Datagram, TransportContext
from distinv.transport.udp import open_udp

pytestmark = pytest.mark.anyio

LAN = IPv4Interface("192.168.7.5/24")
LOOPBACK = IPv4Interface("127.0.0.1/8")


@pytest.fixture(autouse=True)
def no_ipv6_links(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("distinv.transport.interfaces.ipv6_interfaces", list)


@pytest.fixture
def beacon_port() -> int:
    """Return a free port, so that no other cluster on this machine interferes."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
    return port


@asynccontextmanager
async def discovery(
    port: int, *, host: str = "127.0.0.1", loopback_only: bool = True, server: bool = True
) -> AsyncIterator[BeaconDiscovery]:
    network = Network(host=host, beacon_port=port)
    found = await open_beacon(
        DiscoveryContext(network, (), loopback_only=loopback_only, server=server)
    )
    try:
        yield found
    finally:
        await found.aclose()


async def heard_by(
    listeners: list[BeaconDiscovery], datagrams: list[tuple[tuple[str, int], bytes]]
) -> list[list[Datagram]]:
    """Send the datagrams, wait until every listener has received one, and return what each got."""
    heard: list[list[Datagram]] = [[] for _ in listeners]
    everybody = anyio.Event()
    sender = await open_udp(TransportContext(Network(port=0), server=True))

    async with anyio.create_task_group() as tasks:
        for listener, mine in zip(listeners, heard):

            def deliver(datagram: Datagram, mine: list[Datagram] = mine) -> None:
                mine.append(datagram)
                if all(heard):
                    everybody.set()

            tasks.start_soon(listener.listen, deliver)
        await anyio.wait_all_tasks_blocked()
        sender.send(datagrams)
        with anyio.fail_after(5):
            await everybody.wait()
        tasks.cancel_scope.cancel()
    assert {source for mine in heard for _, source in mine} == {sender.address}
    await sender.aclose()
    return heard


async def test_loopback_broadcast_reaches_every_local_server(beacon_port: int) -> None:
    async with discovery(beacon_port) as one, discovery(beacon_port) as two:
        assert one.targets() == ((LOOPBACK_BROADCAST, beacon_port),)
        heard = await heard_by([one, two], [(target, b"here") for target in one.targets()])
    assert [[data for data, _ in mine] for mine in heard] == [[b"here"], [b"here"]]


async def test_loopback_and_network_servers_share_the_beacon_port(
    beacon_port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(beacon, "ipv4_interfaces", lambda: [LOOPBACK])
    async with (
        discovery(beacon_port) as inside,
        discovery(beacon_port, host="0.0.0.0", loopback_only=False) as outside,
    ):
        await heard_by([inside, outside], [((LOOPBACK_BROADCAST, beacon_port), b"here")])


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux binds to a broadcast address")
async def test_keyless_server_receives_only_loopback_broadcasts(beacon_port: int) -> None:
    """Datagrams sent to any other address at the beacon port must be ignored."""
    async with discovery(beacon_port) as one:
        datagrams = [
            (("127.0.0.1", beacon_port), b"to the port"),
            ((LOOPBACK_BROADCAST, beacon_port), b"to all"),
        ]
        (heard,) = await heard_by([one], datagrams)
    assert [data for data, _ in heard] == [b"to all"]


async def test_targets_include_broadcast_multicast_and_loopback(
    beacon_port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    interfaces = [
        LOOPBACK,
        LAN,
        IPv4Interface("192.168.7.6/24"),  # a second address in the same network
        IPv4Interface("10.1.2.3/20"),
        IPv4Interface("10.9.9.9/32"),  # a tunnel
        IPv4Interface("10.9.9.8/31"),
    ]
    monkeypatch.setattr(beacon, "ipv4_interfaces", lambda: interfaces)
    async with discovery(beacon_port, host="0.0.0.0", loopback_only=False, server=False) as client:
        assert client.targets() == tuple(
            (host, beacon_port)
            for host in ("127.255.255.255", "192.168.7.255", "10.1.15.255", "239.255.47.46")
        )


def test_interface_list_is_refreshed_after_cache_expires(
    beacon_port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    now_ns = 0
    looks = 0
    interfaces = [LOOPBACK]

    def look() -> list[IPv4Interface]:
        nonlocal looks
        looks += 1
        return interfaces

    monkeypatch.setattr(beacon, "ipv4_interfaces", look)
    monkeypatch.setattr("time.monotonic_ns", lambda: now_ns)
    network = Network(beacon_port=beacon_port)
    client = BeaconDiscovery(network, loopback_only=False, shared=None)
    assert len(client.targets()) == 2
    interfaces.append(LAN)
    now_ns = network.interfaces_kept_us * 1_000 - 1
    assert len(client.targets()) == 2
    assert looks == 1
    now_ns += 1
    assert len(client.targets()) == 3
    assert looks == 2


async def test_beacon_works_if_system_lists_no_interfaces(
    beacon_port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Announcements then go out on the system's default interface."""
    monkeypatch.setattr(beacon, "ipv4_interfaces", list)
    async with discovery(beacon_port, host="0.0.0.0", loopback_only=False) as server:
        hosts = [host for host, _ in server.targets()]
        assert hosts == [LOOPBACK_BROADCAST, "255.255.255.255", "239.255.47.46"]
        await heard_by([server], [((LOOPBACK_BROADCAST, beacon_port), b"here")])


async def test_restored_interface_rejoins_the_group(
    beacon_port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A replugged network card keeps its address but loses its group membership."""
    monkeypatch.setattr(beacon, "ipv4_interfaces", lambda: [LOOPBACK])
    monkeypatch.setattr("time.monotonic_ns", lambda: now_ns)
    now_ns = 0
    joined = Joined()
    server = BeaconDiscovery(Network(), loopback_only=False, shared=joined)  # type: ignore[arg-type]
    for now_ns in (0, 10**10):  # noqa: B007 (the clock reads it)
        server.targets()
    assert joined.hosts == ["127.0.0.1", "127.0.0.1"]


class Joined:
    """A fake socket that records the interfaces on which a group is joined."""

    def __init__(self) -> None:
        self.hosts: list[str] = []

    def setsockopt(self, level: int, option: int, value: bytes) -> None:
        assert (level, option) == (socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP)
        self.hosts.append(socket.inet_ntoa(value[4:]))


async def test_interface_that_cannot_join_the_group_is_ignored(
    beacon_port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    gone = IPv4Interface("203.0.113.9/24")  # not an address of this machine
    monkeypatch.setattr(beacon, "ipv4_interfaces", lambda: [gone, gone, LOOPBACK])
    async with discovery(beacon_port, host="0.0.0.0", loopback_only=False) as server:
        assert ("203.0.113.255", beacon_port) in server.targets()


async def test_server_bound_to_loopback_announces_only_on_loopback(beacon_port: int) -> None:
    async with discovery(beacon_port, host="127.0.0.2", loopback_only=False) as server:
        assert server.targets() == ((LOOPBACK_BROADCAST, beacon_port),)


async def test_client_does_not_listen_for_beacons(beacon_port: int) -> None:
    async with discovery(beacon_port, server=False) as client:
        with anyio.fail_after(5):
            await client.listen(lambda datagram: pytest.fail("a client received a datagram"))


async def test_exclusively_bound_beacon_port_raises_actionable_error(
    beacon_port: int,
) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        other.bind(("", beacon_port))
        with pytest.raises(
            ConfigError, match="does not share it: stop that program, or list the servers"
        ):
            async with discovery(beacon_port):
                pytest.fail("opening the discovery should have failed")
        async with discovery(beacon_port, server=False) as client:
            assert client.targets()
