"""Tests of the UDP transport with real loopback sockets, on asyncio and trio."""

import errno
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import anyio
import pytest

from distinv.config import Limits, Network
from distinv.errors import ConfigError
from distinv.transport.api import Address, Datagram, Transport, TransportContext
from distinv.transport.udp import UdpTransport, is_loopback, open_udp

pytestmark = pytest.mark.anyio

ANY_PORT = Network(port=0)


@asynccontextmanager
async def udp(network: Network = ANY_PORT, *, server: bool = True) -> AsyncIterator[UdpTransport]:
    transport = await open_udp(TransportContext(network, server))
    try:
        yield transport
    finally:
        await transport.aclose()


async def receive(transport: Transport, count: int) -> list[Datagram]:
    """Receive `count` datagrams, failing instead of hanging if one is lost."""
    found: list[Datagram] = []
    with anyio.fail_after(5):
        while len(found) < count:
            found.extend(await transport.receive())
    return found


def free_port() -> int:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
    return port


async def test_datagram_arrives_with_its_source_address() -> None:
    async with udp() as one, udp() as two:
        one.send([(two.address, b"ping")])
        ((data, source),) = await receive(two, 1)
        assert (data, source) == (b"ping", one.address)
        two.send([(source, b"pong")])
        assert await receive(one, 1) == [(b"pong", two.address)]


async def test_burst_is_received_completely_in_batches() -> None:
    """anyio's UDP socket would keep only the last hundred of these datagrams."""
    count = Limits().turn_datagrams + 50
    async with udp() as one, udp() as two:
        one.send((two.address, number.to_bytes(4, "big")) for number in range(count))
        with anyio.fail_after(5):
            first = await two.receive()
        assert len(first) == Limits().turn_datagrams
        rest = await receive(two, 50)
        numbers = [int.from_bytes(data, "big") for data, _ in first + rest]
        assert numbers == list(range(count))
        assert two.stats.received == one.stats.sent == count


async def test_receive_waits_for_a_datagram() -> None:
    async with udp() as one, udp() as two, anyio.create_task_group() as tasks:
        heard: list[Datagram] = []

        async def listen() -> None:
            heard.extend(await receive(two, 1))

        tasks.start_soon(listen)
        await anyio.wait_all_tasks_blocked()
        assert heard == []
        one.send([(two.address, b"at last")])
    assert [data for data, _ in heard] == [b"at last"]


async def test_maximum_size_payload_is_delivered() -> None:
    async with udp() as one, udp() as two:
        assert one.payload_bytes == Network().payload_loopback_bytes
        data = bytes(one.payload_bytes)
        one.send([(two.address, data)])
        assert (await receive(two, 1))[0][0] == data


async def test_payload_limit_is_smaller_off_loopback() -> None:
    async with udp(Network(host="0.0.0.0", port=0)) as transport:
        assert transport.payload_bytes == Network().payload_bytes


@pytest.mark.parametrize(
    "target",
    [
        ("127.0.0.1", 0),
        ("127.0.0.1", 70_000),
        ("127.0.0.1", -1),
        ("no.such.host.invalid", 4747),
        ("", 4747),
        ("a\0b", 4747),
        ("2001:db8::1", 4747),
        ("::1%", 70_000),
        ("a:b", 4747),
        (b"\xff", 4747),
        ("127.0.0.1", "x"),
    ],
)
async def test_send_to_invalid_address_is_counted_not_raised(target: Address) -> None:
    async with udp() as one, udp() as two:
        one.send([(target, b"x"), (two.address, b"y")])
        assert await receive(two, 1) == [(b"y", one.address)]
        assert one.stats.dropped_failed == 1


async def test_oversized_datagram_is_dropped_and_counted() -> None:
    async with udp() as one:
        one.send([(one.address, bytes(70_000))])
        assert (one.stats.sent, one.stats.dropped_failed) == (0, 1)


class FailingSocket:
    """A fake socket whose `sendto` always raises the same error."""

    def __init__(self, error: OSError) -> None:
        self._error = error

    def getsockname(self) -> Address:
        return ("127.0.0.1", 1)

    def sendto(self, data: bytes, address: Address) -> int:
        raise self._error


@pytest.mark.parametrize(
    "error",
    [
        PermissionError(errno.EPERM, "firewall"),
        OSError(errno.ENETUNREACH, "no network"),
        OSError(errno.ENOBUFS, "no memory"),
        ConnectionRefusedError(errno.ECONNREFUSED, "ICMP error for an earlier send"),
    ],
)
async def test_network_error_on_send_is_counted_not_raised(error: OSError) -> None:
    transport = UdpTransport(FailingSocket(error), ANY_PORT)  # type: ignore[arg-type]
    transport.send([(("10.0.0.1", 4747), b"x")] * 3)
    assert (transport.stats.sent, transport.stats.dropped_failed) == (0, 3)


async def test_full_send_buffer_drops_and_counts_datagram() -> None:
    transport = UdpTransport(FailingSocket(BlockingIOError()), ANY_PORT)  # type: ignore[arg-type]
    transport.send([(("10.0.0.1", 4747), b"x")])
    assert transport.stats.dropped_full == 1


async def test_server_falls_back_if_default_port_is_in_use() -> None:
    port = free_port()
    async with udp(Network(port=port)) as first, udp(Network(port=port)) as second:
        assert first.address == ("127.0.0.1", port)
        assert second.address[1] not in (0, port)


async def test_explicit_port_in_use_raises_actionable_error() -> None:
    async with udp() as first:
        network = Network(port=first.address[1], port_explicit=True)
        with pytest.raises(ConfigError, match=r"in use: stop .* another port") as raised:
            await open_udp(TransportContext(network, server=True))
        assert "\n" not in str(raised.value)


async def test_client_binds_any_free_port() -> None:
    port = free_port()
    async with udp(Network(port=port), server=False) as client:
        assert client.address[1] != port


@pytest.mark.parametrize(
    ("host", "message"),
    [
        ("203.0.113.1", "has no address 203.0.113.1"),
        ("not..a.name", "cannot find an address"),
        ("2001:db8::1", "has no address 2001:db8::1|has no IPv6"),
    ],
)
async def test_binding_nonlocal_or_invalid_host_raises(host: str, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        await open_udp(TransportContext(Network(host=host, port=0), server=True))


async def test_bind_host_can_be_a_name() -> None:
    async with udp(Network(host="localhost", port=0)) as transport:
        assert transport.address[0] == "127.0.0.1"


async def test_probe_distinguishes_closed_port_from_open_port() -> None:
    async with udp() as one, udp() as two:
        assert not await one.probe(two.address)
        gone = two.address
        await two.aclose()
        assert await one.probe(gone)


async def test_probe_datagram_is_a_single_zero_byte() -> None:
    async with udp() as one, udp() as two:
        await one.probe(two.address)
        heard = await receive(two, Network().probe_tries)
        assert {data for data, _ in heard} == {b"\0"}


@pytest.mark.parametrize("target", [("no.such.host.invalid", 1), ("127.0.0.1", 70_000), ("", 0)])
async def test_probe_of_invalid_address_returns_false(target: Address) -> None:
    async with udp() as one:
        assert not await one.probe(target)


async def test_icmp_error_from_earlier_send_does_not_break_receive() -> None:
    async with udp() as one, udp() as two:
        one.send([(("127.0.0.1", free_port()), b"to nobody")])
        two.send([(one.address, b"hello")])
        assert await receive(one, 1) == [(b"hello", two.address)]


async def test_closing_wakes_the_receiver() -> None:
    transport = await open_udp(TransportContext(ANY_PORT, server=True))
    closed: list[bool] = []

    async def listen() -> None:
        with pytest.raises(anyio.ClosedResourceError):
            await transport.receive()
        closed.append(True)

    with anyio.fail_after(5):
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(listen)
            await anyio.wait_all_tasks_blocked()
            await transport.aclose()
    assert closed == [True]
    with pytest.raises(anyio.ClosedResourceError):
        await transport.receive()
    await transport.aclose()
    transport.send([(("127.0.0.1", 9), b"x")])
    assert transport.stats.dropped_failed == 1


def test_is_loopback_covers_the_whole_127_network() -> None:
    assert is_loopback("127.0.0.1")
    assert is_loopback("127.1.2.3")
    assert not is_loopback("0.0.0.0")
    assert not is_loopback("192.168.1.1")
