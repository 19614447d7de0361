"""Tests of IPv6 addresses and sockets that need only the loopback interface."""

import errno
import socket
import sys
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from ipaddress import IPv4Interface

import anyio
import pytest

from distinv._util.hosts import format_address, without_zone
from distinv.config import Network
from distinv.discovery.api import DiscoveryContext
from distinv.discovery.beacon import open_beacon
from distinv.errors import ConfigError, Unavailable
from distinv.http_errors import detail_of
from distinv.transport import addresses, interfaces
from distinv.transport.addresses import choose_binding, group_of, own_addresses, parse_address
from distinv.transport.api import Datagram, TransportContext
from distinv.transport.faulty import parse_cut
from distinv.transport.interfaces import Ipv6Interface
from distinv.transport.resolve import resolve
from distinv.transport.socket_filter import drop_from
from distinv.transport.sockets import can_bind, open_listener
from distinv.transport.tcp import open_tcp
from distinv.transport.tcp_sockets import connect
from distinv.transport.udp import UdpTransport, open_udp

pytestmark = [pytest.mark.anyio, pytest.mark.skipif(not can_bind("::1"), reason="needs IPv6")]

LOOPBACK = socket.if_indextoname(1)


@asynccontextmanager
async def udp(*hosts: str, **settings: object) -> AsyncIterator[list[UdpTransport]]:
    async with AsyncExitStack() as stack:
        opened = []
        for host in hosts:
            network = Network(**{"host": host, "port": 0, **settings})
            opened.append(await open_udp(TransportContext(network, server=True)))
            stack.push_async_callback(opened[-1].aclose)
        with anyio.fail_after(5):
            yield opened


async def bind(text: str | None, *, has_key: bool = False, **options):
    options = {"servers": (), **options}
    return await choose_binding(Network(), bind=text, has_key=has_key, insecure=False, **options)


def set_machine(monkeypatch, ipv4: list[str], ipv6: list[str]) -> None:
    found = [Ipv6Interface(host, "eth0") for host in (*ipv6, "::1")]
    own = [IPv4Interface(host) for host in ("127.0.0.1", *ipv4)]
    monkeypatch.setattr(addresses, "ipv4_interfaces", lambda: own)
    for module in (addresses, interfaces):
        monkeypatch.setattr(module, "ipv6_interfaces", lambda: found)


def set_records(monkeypatch, *hosts: str) -> None:
    async def look_up(name: str) -> list[str]:
        return list(hosts)

    monkeypatch.setattr("distinv.transport.resolve._lookup", look_up)


# --- addresses --------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("[::1]:4848", "[::1]:4848"),
        ("::1", "[::1]:4747"),
        ("[::]", "[::]:4747"),
        ("fd00::1:4848", "[fd00::1:4848]:4747"),
        (" [FD00:0::0002]:1 ", "[fd00::2]:1"),
        ("[fe80::1%eth7]:1", "[fe80::1%eth7]:1"),
        ("fe80::1%1", f"[fe80::1%{LOOPBACK}]:4747"),
        ("[fd00::2%eth7]:1", "[fd00::2]:1"),
        ("[::ffff:10.0.0.5]:1", "10.0.0.5:1"),
    ],
)
def test_ipv6_address_is_parsed_to_its_canonical_form(text: str, shown: str) -> None:
    assert format_address(parse_address(text, "127.0.0.1", 4747)) == shown


@pytest.mark.parametrize(
    "text",
    [
        "[::1",
        "::1:4747",
        "::1]",
        "[::1]:",
        "[::1]4747",
        "[::1]:65536",
        "[]:1",
        "[shop]:1",
        "[::g]",
        ":::1",
        "[10.0.0.5]:1",
        "[fe80::1%]:1",
        "fe80::1%eth0:4747",
        "[::1\x00]:1",
    ],
)
def test_malformed_ipv6_address_shows_the_expected_form(text: str) -> None:
    with pytest.raises(ConfigError, match=r"expected HOST:PORT.*\[fd00::5\]:4747"):
        parse_address(text, "127.0.0.1", 4747)


def test_zone_is_removed_for_other_machines() -> None:
    assert without_zone(("fe80::1%eth0", 1)) == ("fe80::1", 1)
    assert without_zone(None) is None


def test_cut_takes_an_ipv6_address() -> None:
    assert parse_cut("cut", "[::1]:4748") == ("::1", 4748)


@pytest.mark.parametrize(
    "address", ["[fd00::5]:4747", "[fe80::1%eth0.7]:1", "::1", "1:2:3:4:5:6:7:8"]
)
def test_http_error_hides_ipv6_addresses(address: str) -> None:
    error = Unavailable(f"north at {address}: silent since 12:30:05")
    assert detail_of(error) == "north at (address hidden): silent since 12:30:05"


async def test_name_resolves_to_ipv4_first(monkeypatch) -> None:
    set_records(monkeypatch, "fe80::1%eth0", "fd00::1", "10.0.0.1")
    assert [host for host, _ in await resolve("s1", 1)] == ["10.0.0.1", "fd00::1", "fe80::1%eth0"]


async def test_name_is_bound_at_an_address_that_the_machine_has(monkeypatch) -> None:
    set_records(monkeypatch, "203.0.113.9", "::1")
    assert (await bind("s1")).network.host == "::1"


async def test_localhost_with_a_link_local_record_needs_no_key(monkeypatch) -> None:
    set_records(monkeypatch, "::1", "127.0.0.1", "fe80::1%lo0")
    assert (await bind(None, servers=[("localhost", 4747)])).loopback_only


@pytest.mark.parametrize("text", ["::", "[fd00::1]:1", f"fe80::1%{LOOPBACK}", "::ffff:10.0.0.5"])
async def test_keyless_server_stays_on_loopback(text: str) -> None:
    with pytest.raises(ConfigError, match="there is no cluster key"):
        await bind(text)
    with pytest.raises(ConfigError, match="cannot advertise"):
        await bind(None, advertise=text)


async def test_keyless_process_rejects_a_remote_ipv6_server() -> None:
    with pytest.raises(ConfigError, match=r"server \[fd00::1\]:4747 is on another machine"):
        await bind(None, servers=[("fd00::1", 4747)])


@pytest.mark.parametrize(
    ("text", "host", "dual_stack", "port_explicit"),
    [
        (None, "0.0.0.0", True, False),
        (":4748", "0.0.0.0", True, True),
        ("0.0.0.0:4747", "0.0.0.0", False, True),
        ("::1", "::1", False, False),
    ],
)
async def test_only_an_unnamed_host_includes_ipv6(text, host, dual_stack, port_explicit) -> None:
    network = (await bind(text, has_key=True)).network
    assert network == Network(
        host=host, port=network.port, dual_stack=dual_stack, port_explicit=port_explicit
    )


async def test_advertised_name_has_the_family_of_the_bound_address(monkeypatch) -> None:
    set_records(monkeypatch, "127.0.0.1", "::1")
    assert (await bind("::1", advertise="s1:9")).advertised == ("::1", 9)
    assert (await bind(None, advertise="s1:9")).advertised == ("127.0.0.1", 9)


@pytest.mark.parametrize(
    ("ipv4", "ipv6", "published", "group"),
    [
        (["10.0.0.1"], ["fd00::1", "fe80::1"], ["10.0.0.1", "fd00::1"], "239.255."),
        ([], ["fd00::1", "fe80::1"], ["fd00::1"], "ff15::4745:"),
        ([], ["fe80::1"], ["fe80::1"], "ff15::4745:"),
        ([], [], ["127.0.0.1"], "239.255."),
    ],
)
def test_published_addresses_and_group_suit_the_machine(
    ipv4, ipv6, published, group, monkeypatch
) -> None:
    set_machine(monkeypatch, ipv4, ipv6)
    assert [host for host, _ in own_addresses(("0.0.0.0", 1), Network())] == published
    assert group_of("shop", None, Network(), "0.0.0.0")[0].startswith(group)
    assert ":" not in own_addresses(("0.0.0.0", 1), Network(dual_stack=False))[0][0]


def test_ipv6_addresses_are_listed_without_the_linux_table(monkeypatch, tmp_path) -> None:
    usual = interfaces.ipv6_interfaces()
    monkeypatch.setattr(interfaces, "_IPV6_TABLE", tmp_path / "missing")
    assert Ipv6Interface("::1", LOOPBACK) in usual
    assert sorted(interfaces.ipv6_interfaces()) == sorted(usual)


# --- sockets ----------------------------------------------------------------------------------


@pytest.mark.parametrize("bound", ["127.0.0.1", "0.0.0.0", "::"])
async def test_dual_stack_transport_answers_in_the_family_of_the_request(bound: str) -> None:
    async with udp(bound, "::1") as (server, ipv6), udp("127.0.0.1", dual_stack=False) as (ipv4,):
        assert server.address[0] == bound
        for client in (ipv6, ipv4, ipv6):
            target = (client.address[0], server.address[1])
            client.send([(target, b"ping")])
            assert await server.receive() == [(b"ping", client.address)]
            server.send([(client.address, b"pong")])
            assert await client.receive() == [(b"pong", target)]


async def test_busy_family_does_not_starve_the_other() -> None:
    async with udp("127.0.0.1", "127.0.0.1") as (server, client):
        client.send([(server.address, b"4")] * 1_000 + [(("::1", server.address[1]), b"6")])
        batches = []
        for _ in range(3):
            batches += await server.receive()
            await anyio.wait_all_tasks_blocked()
        assert b"6" in [data for data, _ in batches]


async def test_single_family_transport_drops_datagrams_for_the_other() -> None:
    async with udp("127.0.0.1", "::1", dual_stack=False) as (ipv4, ipv6):
        ipv4.send([(ipv6.address, b"x")])
        ipv6.send([(ipv4.address, b"x")])
        assert ipv4.stats.dropped_failed == ipv6.stats.dropped_failed == 1
        assert ipv6.payload_bytes == Network().payload_loopback_bytes


async def test_ipv6_port_in_use_does_not_stop_a_default_server(caplog) -> None:
    async with udp("::1") as (first,), udp("127.0.0.1", port=first.address[1]) as (second,):
        second.send([(first.address, b"x")])
        assert (await first.receive())[0][0] == b"x"
    assert "of ::1 is in use, so this server listens on [::1]:" in caplog.text


async def test_machine_without_ipv6_uses_ipv4(monkeypatch) -> None:
    class Ipv4Socket(socket.socket):
        def __init__(self, family=socket.AF_INET, *rest, **options):
            if family == socket.AF_INET6:
                raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
            super().__init__(family, *rest, **options)

    monkeypatch.setattr(socket, "socket", Ipv4Socket)
    monkeypatch.setattr("distinv.transport.addresses.ipv6_interfaces", list)
    async with udp("0.0.0.0") as (one,):
        one.send([(("::1", 9), b"x"), (("127.0.0.1", one.address[1]), b"y")])
        assert (await one.receive())[0][0] == b"y"
        assert not await one.probe(("::1", 9))
    for factory in (open_udp, open_tcp):
        with pytest.raises(ConfigError, match="this machine has no IPv6"):
            await factory(TransportContext(Network(host="::"), server=True))


async def test_probe_finds_a_closed_ipv6_port() -> None:
    async with udp("127.0.0.1", "::1") as (one, two):
        assert not await one.probe(two.address)
        await two.aclose()
        assert await one.probe(two.address)


async def test_server_on_ipv6_loopback_hears_ipv4_beacons() -> None:
    async with udp("127.0.0.1", "::1") as (client, server):
        network = Network(host="::1", beacon_port=server.address[1])
        listener = await open_beacon(DiscoveryContext(network, (), loopback_only=True, server=True))
        default = Network(beacon_port=network.beacon_port)
        seeker = await open_beacon(DiscoveryContext(default, (), loopback_only=True, server=False))
        heard: list[Datagram] = []
        client.send([(target, b"who?") for target in seeker.targets()])
        with anyio.CancelScope() as scope:
            await listener.listen(lambda datagram: (heard.append(datagram), scope.cancel()))
        await listener.aclose()
        assert heard == [(b"who?", ("::1", client.address[1]))]
        assert heard[0][1] in listener.targets()


@pytest.mark.skipif(sys.platform != "linux", reason="socket filters require Linux")
def test_socket_filter_compares_whole_ipv6_addresses() -> None:
    with ExitStack() as stack:
        hearing, own = [
            stack.enter_context(socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)) for _ in range(2)
        ]
        for each in (hearing, own):
            each.bind(("::1", 0))
        hearing.settimeout(5)
        for hosts, data in ((["::2", "::1"], b"dropped"), (["::2", "1::1", "::1:0:1"], b"passed")):
            assert drop_from(hearing, hosts, own.getsockname()[1])
            own.sendto(data, hearing.getsockname())
        assert hearing.recv(100) == b"passed"


def test_http_listener_on_the_ipv6_wildcard_accepts_both_families() -> None:
    with open_listener("::", 0) as listening:
        for host in ("127.0.0.1", "::1"):
            socket.create_connection((host, listening.getsockname()[1])).close()


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has the socket option")
@pytest.mark.parametrize("own_host", ["::", "0.0.0.0"])
async def test_tcp_connects_from_a_stable_address(own_host: str) -> None:
    address_preferences, prefer_public = 72, 2
    with (
        open_listener("::1", 0) as listener,
        await connect(listener.getsockname()[:2], own_host) as opened,
    ):
        assert opened.getsockopt(socket.IPPROTO_IPV6, address_preferences) & prefer_public
