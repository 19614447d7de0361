"""Tests of IP multicast: delivery, interface changes, errors and fault injection."""

import socket
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import anyio
import pytest
from attrs import evolve

from distinv.config import FaultSettings, Network
from distinv.errors import ConfigError
from distinv.transport import group_socket
from distinv.transport.api import Address, GroupListener, TransportContext
from distinv.transport.faulty import Cuts, faulty
from distinv.transport.memory import MemoryNetwork
from distinv.transport.udp import UdpTransport, open_udp

pytestmark = pytest.mark.anyio


def free_port() -> int:
    """Return an unused port, so that parallel test processes do not share a group."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.bind(("", 0))
        port: int = probe.getsockname()[1]
        return port


GROUP: Address = ("239.255.77.78", free_port())
ANY_PORT = Network(port=0)


@asynccontextmanager
async def opened(*networks: Network) -> AsyncIterator[list[UdpTransport]]:
    transports = [await open_udp(TransportContext(each, server=True)) for each in networks]
    try:
        yield transports
    finally:
        for transport in transports:
            await transport.aclose()


async def receive_payloads(listener: GroupListener, count: int) -> list[bytes]:
    found: list[bytes] = []
    with anyio.fail_after(5):
        while len(found) < count:
            found += [data for data, _ in await listener.receive()]
    return found


async def test_other_group_on_the_same_port_is_not_received() -> None:
    async with opened(ANY_PORT, ANY_PORT, ANY_PORT) as (one, two, three):
        other = ("239.255.77.79", GROUP[1])
        heard, _ = two.join_group(GROUP), three.join_group(other)
        one.send([(other, b"for three"), (GROUP, b"for two")])
        assert await receive_payloads(heard, 1) == [b"for two"]


@pytest.mark.parametrize("filtered", [True, False])
async def test_wildcard_socket_drops_its_own_multicast_datagrams(
    filtered: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not filtered:
        monkeypatch.setattr(group_socket, "drop_from", lambda *_: False)
    everywhere = evolve(ANY_PORT, host="0.0.0.0", group_interface="127.0.0.1")
    async with opened(everywhere, everywhere) as (one, two):
        heard = one.join_group(GROUP)
        one.send([(GROUP, b"own")])
        two.send([(GROUP, b"another's")])
        assert await receive_payloads(heard, 1) == [b"another's"]


@pytest.mark.skipif(sys.platform != "linux", reason="the socket option is specific to Linux")
async def test_loopback_server_ignores_the_memberships_of_other_processes() -> None:
    """A server without a key would otherwise receive the group's datagrams from the network."""
    listener = group_socket.join(("239.255.1.2", free_port()), ("127.0.0.1", 4747), Network())
    try:
        assert not listener._socket.getsockopt(socket.IPPROTO_IP, group_socket._IP_MULTICAST_ALL)
    finally:
        listener.close()


async def test_interfaces_that_come_up_later_are_joined(monkeypatch: pytest.MonkeyPatch) -> None:
    hosts = ["192.0.2.77", "127.0.0.1"]
    monkeypatch.setattr(group_socket, "_own_addresses", lambda: hosts)
    async with opened(evolve(ANY_PORT, host="0.0.0.0"), ANY_PORT) as (one, two):
        heard = one.join_group(GROUP)
        assert heard.join_interfaces(), "joining again must succeed"
        two.send([(GROUP, b"by loopback")])
        assert await receive_payloads(heard, 1) == [b"by loopback"]
        hosts.clear()
        assert not heard.join_interfaces()


async def test_restored_interface_rejoins_the_group() -> None:
    """A replugged network card keeps its address but loses its group membership."""
    async with opened(ANY_PORT, ANY_PORT) as (one, two):
        heard = one.join_group(GROUP)
        member = socket.inet_aton(GROUP[0]) + socket.inet_aton("127.0.0.1")
        heard._socket.setsockopt(socket.IPPROTO_IP, socket.IP_DROP_MEMBERSHIP, member)
        assert heard.join_interfaces()
        two.send([(GROUP, b"here again")])
        assert await receive_payloads(heard, 1) == [b"here again"]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux keeps using a removed address")
async def test_multicast_sending_recovers_after_address_change(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The kernel keeps using the original source address, so sends fail until it is renewed."""
    by_loopback = evolve(ANY_PORT, host="0.0.0.0", group_interface="127.0.0.1")
    async with opened(by_loopback, ANY_PORT) as (one, two):
        heard = two.join_group(GROUP)
        gone = (
            bytes(4)
            + socket.inet_aton("203.0.113.9")
            + socket.if_nametoindex("lo").to_bytes(4, sys.byteorder)
        )
        # The index selects loopback, but the guard can read only the address.
        monkeypatch.setattr("support.loopback_guard.multicasts_on_loopback", lambda sock: True)
        one._socket.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, gone)
        one.send([(GROUP, b"lost"), (GROUP, b"here again")])
        assert await receive_payloads(heard, 1) == [b"here again"]
        assert one.stats.dropped_failed == 1


async def test_idle_group_socket_polls_for_new_interfaces(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(group_socket, "_own_addresses", lambda: ["127.0.0.1"])
    monkeypatch.setattr(group_socket, "_POLL_INTERVAL_S", 0.0)
    looked = anyio.Event()
    async with opened(evolve(ANY_PORT, host="0.0.0.0")) as (one,):
        heard = one.join_group(GROUP)
        monkeypatch.setattr(heard, "join_interfaces", looked.set)
        with anyio.fail_after(5):
            async with anyio.create_task_group() as group:
                group.start_soon(heard.receive)
                await looked.wait()
                group.cancel_scope.cancel()


async def test_join_fails_without_a_multicast_interface(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(group_socket, "_own_addresses", list)
    async with opened(evolve(ANY_PORT, host="0.0.0.0")) as (one,):
        with pytest.raises(ConfigError, match="no interface of this machine supports multicast"):
            one.join_group(GROUP)


async def test_join_fails_if_port_is_bound_exclusively() -> None:
    async with opened(ANY_PORT) as (one,):
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as selfish:
            selfish.bind(("", 0))
            port = selfish.getsockname()[1]
            with pytest.raises(ConfigError, match=rf"239\.255\.77\.78:{port}/udp: Address already"):
                one.join_group((GROUP[0], port))


async def test_nonexistent_group_interface_is_rejected() -> None:
    with pytest.raises(ConfigError, match=r"cannot send to multicast groups via 192\.0\.2\.77"):
        await open_udp(TransportContext(evolve(ANY_PORT, group_interface="192.0.2.77"), True))


async def test_closing_transport_wakes_group_listener() -> None:
    for transport in (
        await open_udp(TransportContext(ANY_PORT, server=True)),
        await MemoryNetwork().open_transport(TransportContext(ANY_PORT, server=True)),
    ):
        heard = transport.join_group(GROUP)
        with anyio.fail_after(5):
            async with anyio.create_task_group() as group:
                group.start_soon(transport.aclose)
                with pytest.raises(anyio.ClosedResourceError):
                    await heard.receive()


# --- faults -----------------------------------------------------------------------------------


async def test_group_receivers_lose_datagrams_independently() -> None:
    network, count = MemoryNetwork(), 1_000
    factory = faulty(network.open_transport, FaultSettings(loss=0.2, duplicate=0.1, seed=3))
    transports = [await factory(TransportContext(Network(), server=True)) for _ in range(4)]
    sender, *others = transports
    heard = [transport.join_group(GROUP) for transport in transports][1:]
    for number in range(count):
        sender.send([(GROUP, number.to_bytes(2, "big"))])
    arrived = [await all_of(network, sender.address, listener) for listener in heard]
    for numbers in arrived:
        assert 0.75 * count < len(set(numbers)) < 0.85 * count
        assert len(numbers) > len(set(numbers))
    lost_by_all = set(range(count)) - set().union(*arrived)
    assert len(lost_by_all) < 0.03 * count, "expected 0.8 % if losses are independent"
    assert sender.stats.lost == 0
    assert all(transport.stats.lost for transport in others)


async def all_of(network: MemoryNetwork, source: Address, listener: GroupListener) -> list[int]:
    """Receive numbers up to the end marker, which is resent until it gets through."""
    numbers: list[int] = []
    with anyio.fail_after(5):
        while True:
            network._carry_to_group(source, GROUP, b"end")
            for data, _ in await listener.receive():
                if data == b"end":
                    return numbers
                numbers.append(int.from_bytes(data, "big"))


async def test_cuts_also_apply_to_group_datagrams() -> None:
    network, cuts = MemoryNetwork(), Cuts()
    context = TransportContext(Network(), server=True)
    one, other = [await network.open_transport(context) for _ in range(2)]
    cut_off = await faulty(network.open_transport, FaultSettings(), cuts)(context)
    heard, others_heard = cut_off.join_group(GROUP), other.join_group(GROUP)
    cuts.cut(one.address)
    one.send([(GROUP, b"of one")])
    other.send([(GROUP, b"of the other")])
    assert await receive_payloads(heard, 1) == [b"of the other"]
    cuts.cut_to(("*", 0))
    cut_off.send([(GROUP, b"to nobody")])
    one.send([(GROUP, b"of one again")])
    assert await receive_payloads(others_heard, 2) == [b"of one", b"of one again"]


class Plain:
    """A transport without multicast support."""

    address = ("127.0.0.1", 1)


async def test_faulty_join_fails_if_inner_transport_lacks_multicast() -> None:
    async def make(context: TransportContext) -> Plain:
        return Plain()

    transport = await faulty(make, FaultSettings())(  # type: ignore[arg-type]
        TransportContext(Network(), server=True)
    )
    with pytest.raises(ConfigError, match="does not support multicast groups"):
        transport.join_group(GROUP)
