"""The TCP transport, against raw sockets on loopback that play the other side."""

import asyncio
import errno
import socket
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import Any, cast

import anyio
import msgspec
import pytest
from support.polling import eventually

from distinv.config import Network
from distinv.transport.api import Address, Datagram, TransportContext
from distinv.transport.sockets import can_bind
from distinv.transport.tcp import TcpTransport, open_tcp
from distinv.transport.tcp_connection import MAGIC, Connection, Shared, TcpStats
from distinv.transport.tcp_sockets import connect, connect_persistently
from distinv.transport.tcp_with_udp import UdpAndTcpTransport, open_udp_and_tcp
from distinv.transport.udp import UdpTransport, open_udp

pytestmark = pytest.mark.anyio

DEADLINE_S = 20
CLIENT = MAGIC + b"\0\0"


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def quick_ticks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("distinv.transport.tcp._TICK_S", 0.002)


class Rig:
    """Opens transports and raw sockets, and closes them after the test."""

    def __init__(self, stack: AsyncExitStack, tasks: Any) -> None:
        self.stack, self.tasks = stack, tasks

    async def open(self, factory: Any, *, server: bool = True, **settings: Any) -> Any:
        network = Network(**{"port": 0, **settings})
        transport = await factory(TransportContext(network, server, tasks=self.tasks))
        self.stack.push_async_callback(transport.aclose)
        return transport

    async def tcp(self, **settings: Any) -> TcpTransport:
        return cast("TcpTransport", await self.open(open_tcp, **settings))

    async def both(self, **settings: Any) -> UdpAndTcpTransport:
        return cast("UdpAndTcpTransport", await self.open(open_udp_and_tcp, **settings))

    def dial(self, address: Address, data: bytes = b"", port: int = 0) -> socket.socket:
        raw = self.stack.enter_context(socket.socket())
        raw.bind(("127.0.0.1", port))
        raw.connect(address)
        raw.sendall(data)
        raw.setblocking(False)
        return raw

    def listener(self) -> socket.socket:
        raw = self.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        raw.setblocking(False)
        return raw

    async def accept(self, listener: socket.socket) -> socket.socket:
        await anyio.wait_readable(listener)
        return self.stack.enter_context(listener.accept()[0])


@asynccontextmanager
async def rigged() -> AsyncIterator[Rig]:
    with anyio.fail_after(DEADLINE_S):
        async with anyio.create_task_group() as tasks:
            async with AsyncExitStack() as stack:
                yield Rig(stack, tasks)
            tasks.cancel_scope.cancel()


def frame(data: bytes) -> bytes:
    return len(data).to_bytes(2) + data


async def read_until(raw: socket.socket, wanted: bytes | None = None) -> bytes:
    """Read until `wanted` has arrived, or else until the connection ends."""
    data = b""
    with suppress(ConnectionResetError):
        while wanted is None or wanted not in data:
            await anyio.wait_readable(raw)
            if not (more := raw.recv(1 << 20)):
                break
            data += more
    return data


async def collect(transport: Any, count: int) -> list[Datagram]:
    received: list[Datagram] = []
    while len(received) < count:
        received += await transport.receive()
    return received


# --- framing --------------------------------------------------------------------------------------


async def test_stream_may_be_split_at_any_byte() -> None:
    async with rigged() as rig:
        server = await rig.tcp()
        raw = rig.dial(server.address)
        raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

        async def trickle() -> None:
            for byte in CLIENT + frame(b"one") + frame(b"") + frame(b"\0\0") + frame(b"two"):
                raw.send(bytes([byte]))
                await anyio.sleep(0.001)

        rig.tasks.start_soon(trickle)
        assert [data for data, _ in await collect(server, 3)] == [b"one", b"\0\0", b"two"]


async def test_one_turn_is_one_write_per_peer(monkeypatch: pytest.MonkeyPatch) -> None:
    async with rigged() as rig:
        client, one, two = await rig.tcp(server=False), await rig.tcp(), await rig.tcp()
        datagrams = [(one.address, b"a"), (two.address, b"b")] * 3
        client.send(datagrams)
        await collect(one, 3)
        await collect(two, 3)
        writes: list[tuple[int, bytes]] = []

        def send(raw: socket.socket, data: bytes, flags: int) -> int:
            writes.append((raw.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY), data))
            return len(data)

        with monkeypatch.context() as patch:
            patch.setattr(socket.socket, "send", send)
            client.send(datagrams)
        assert writes == [(1, frame(b"a") * 3), (1, frame(b"b") * 3)]


@pytest.mark.parametrize("junk", [b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01", b"distinv\x02\0\0"])
async def test_other_protocols_are_closed_quietly(
    junk: bytes, caplog: pytest.LogCaptureFixture
) -> None:
    async with rigged() as rig:
        server = await rig.tcp()
        rig.dial(server.address).close()  # A balancer's health check.
        assert await read_until(rig.dial(server.address, junk)) == b""
        assert (server.stats.rejected, server.ready, caplog.text) == (1, {}, "")


async def test_datagrams_sent_just_before_closing_arrive() -> None:
    async with rigged() as rig:
        server = await rig.tcp()
        rig.dial(server.address, CLIENT + frame(b"goodbye")).close()
        assert (await server.receive())[0][0] == b"goodbye"


@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_loop_that_cannot_watch_sockets_as_on_windows(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def unsupported(*arguments: object) -> None:
        raise NotImplementedError

    with monkeypatch.context() as patch:
        for name in ("add_reader", "add_writer", "remove_reader", "remove_writer"):
            patch.setattr(asyncio.get_running_loop(), name, unsupported)
        async with rigged() as rig:
            client, server = await rig.tcp(server=False), await rig.tcp()
            client.send([(server.address, b"x" * 60_000)] * 8)
            server.send([(source, b"reply") for _, source in await collect(server, 8)])
            assert await collect(client, 8) == [(b"reply", server.address)] * 8


# --- addresses ------------------------------------------------------------------------------------


async def test_client_is_answered_on_its_connection_and_never_dialed() -> None:
    async with rigged() as rig:
        server = await rig.tcp()
        raw = rig.dial(server.address, CLIENT + frame(b"hello"))
        ((_, source),) = await server.receive()
        assert tuple(source) == raw.getsockname()
        assert msgspec.msgpack.encode(source) == msgspec.msgpack.encode(tuple(source))
        server.send([(source, b"reply")])
        await read_until(raw, frame(b"reply"))
        raw.close()
        while not server.stats.dropped_failed:
            server.send([(source, b"late")])
            await anyio.sleep(0.001)
        assert not await server.probe(source)
        assert server.stats.dialed == 0


@pytest.mark.parametrize("host", ["127.0.0.1", "0.0.0.0", "::1"])
async def test_ipv6_client_is_answered(host: str) -> None:
    if not can_bind("::1"):
        pytest.skip("this system has no IPv6")
    async with rigged() as rig:
        client, server = await rig.tcp(server=False), await rig.tcp(host=host)
        client.send([(("::1", server.address[1]), b"hello")])
        ((_, source),) = await server.receive()
        server.send([(source, b"reply")])
        assert source[0] == "::1"
        assert await client.receive() == [(b"reply", ("::1", server.address[1]))]


async def test_claiming_the_port_of_a_server_captures_nothing() -> None:
    async with rigged() as rig:
        server, peer = await rig.tcp(), await rig.tcp()
        peer.send([(server.address, b"real")])
        ((_, real),) = await server.receive()
        raw = rig.dial(server.address, MAGIC + peer.address[1].to_bytes(2) + frame(b"fake"))
        ((_, fake),) = await server.receive()
        assert real != fake
        server.send([(real, b"secret"), (peer.address, b"secret"), (fake, b"end")])
        assert [data for data, _ in await collect(peer, 2)] == [b"secret"] * 2
        assert b"secret" not in await read_until(raw, b"end")


async def test_server_is_dialed_once_its_connection_has_ended() -> None:
    async with rigged() as rig:
        server, peer = await rig.tcp(), await rig.tcp()
        peer.send([(server.address, b"hello")])
        ((_, source),) = await server.receive()
        await peer.aclose()
        assert await server.probe(source)
        restarted = await rig.tcp(port=source[1], port_explicit=True)
        while not restarted.ready:
            server.send([(source, b"again")])
            await anyio.sleep(0.001)


# --- failures -------------------------------------------------------------------------------------


async def test_closed_port_is_dialed_with_backoff(monkeypatch: pytest.MonkeyPatch) -> None:
    sleep, pauses = anyio.sleep, []

    async def recording(seconds: float) -> None:
        if sys._getframe(1).f_code.co_name == "_keep_dialing":
            pauses.append(seconds)
        await sleep(seconds)

    monkeypatch.setattr(anyio, "sleep", recording)
    async with rigged() as rig:
        client, gone = await rig.tcp(server=False), await rig.tcp()
        await gone.aclose()
        while client.stats.dialed < 4:
            client.send([(gone.address, b"anyone?")])
            await anyio.sleep(0.001)
        assert pauses[:4] == [0, 0.01, 0.02, 0.04]


async def test_unanswered_attempt_does_not_delay_a_fresh_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lost = iter(range(3))

    async def lossy(address: Address, own_host: str) -> socket.socket:
        if next(lost, None) is not None:
            await anyio.sleep_forever()
        return await connect(address, own_host)

    monkeypatch.setattr("distinv.transport.tcp_sockets.connect", lossy)
    async with rigged() as rig:
        address = rig.listener().getsockname()
        found = await connect_persistently(address, "127.0.0.1", retry_s=0.01, timeout_s=60)
        assert found is not None
        found.close()


@pytest.mark.usefixtures("quick_ticks")
async def test_silent_connection_is_replaced() -> None:
    async with rigged() as rig:
        client, listener = await rig.tcp(server=False, tcp_stall_us=10_000), rig.listener()
        client.send([(listener.getsockname(), b"first")])
        silent = await rig.accept(listener)
        await read_until(silent)
        assert client.stats.stalled == 1
        client.send([(listener.getsockname(), b"second")])
        assert await read_until(await rig.accept(listener), b"second") == CLIENT + frame(b"second")


@pytest.mark.usefixtures("quick_ticks")
async def test_datagram_without_a_reply_is_confirmed_by_an_empty_frame() -> None:
    async with rigged() as rig:
        server = await rig.tcp()
        raw = rig.dial(server.address, CLIENT + frame(b"hello"))
        greeting = MAGIC + server.address[1].to_bytes(2)
        assert await read_until(raw, greeting + frame(b"")) == greeting + frame(b"")


@pytest.mark.slow
@pytest.mark.usefixtures("quick_ticks")
async def test_slow_reader_gets_whole_datagrams_in_order_and_the_rest_is_dropped() -> None:
    async with rigged() as rig:
        client, server = await rig.tcp(server=False, tcp_queue_bytes=200_000), await rig.tcp()
        sent: list[bytes] = []
        while client.stats.dropped_full < 20:
            data, before = len(sent).to_bytes(4) * 15_000, client.stats.dropped_full
            client.send([(server.address, data)])
            sent += [data] * (client.stats.dropped_full == before)
            await anyio.sleep(0)
        assert [data for data, _ in await collect(server, len(sent))] == sent


async def test_flood_on_one_connection_does_not_starve_another() -> None:
    async with rigged() as rig:
        server = await rig.tcp()
        rig.dial(server.address, CLIENT + frame(b"x") * 10_000)
        rig.dial(server.address, CLIENT + frame(b"sale"))
        await eventually(lambda: len(server.ready) == 2)
        assert b"sale" in [data for data, _ in await server.receive()]


# --- limits ---------------------------------------------------------------------------------------


@pytest.mark.usefixtures("quick_ticks")
@pytest.mark.parametrize(
    ("setting", "data"),
    [("tcp_connect_us", b""), ("tcp_connect_us", b"dis"), ("tcp_idle_us", CLIENT)],
)
async def test_idle_connection_is_closed(setting: str, data: bytes) -> None:
    async with rigged() as rig:
        server = await rig.tcp(**{setting: 10_000})
        await read_until(rig.dial(server.address, data))


async def test_idle_strangers_do_not_lock_out_clients(caplog: pytest.LogCaptureFixture) -> None:
    async with rigged() as rig:
        server = await rig.tcp(tcp_connections_max=3)
        known = rig.dial(server.address, CLIENT + frame(b"hello"))
        ((_, source),) = await server.receive()
        server.send([(source, b"welcome")])
        for _ in range(10):
            rig.dial(server.address, CLIENT)
        rig.dial(server.address, CLIENT + frame(b"new"))
        assert (await collect(server, 1))[0][0] == b"new"
        server.send([(source, b"still here")])
        assert b"still here" in await read_until(known, b"still here")
        assert (server.stats.evicted, caplog.text) == (9, "")


async def test_connections_leave_descriptors_for_the_storage(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("distinv.transport.tcp.descriptors_max", lambda: 8)
    async with rigged() as rig:
        server = await rig.tcp()
        for _ in range(6):
            rig.dial(server.address, CLIENT + frame(b"hello"))
            server.send([(source, b"welcome") for _, source in await server.receive()])
        assert server.stats.evicted == 2
        assert caplog.text.count("all 4 tcp connections are in use") == 1
        server.send([(rig.listener().getsockname(), b"hello") for _ in range(3)])
        assert server.stats.evicted == 4


async def test_burst_of_connections_stays_within_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    accepted: list[socket.socket] = []
    counts: list[int] = []
    accept = socket.socket.accept

    def counting(listener: socket.socket) -> Any:
        new, remote = accept(listener)
        accepted.append(new)
        counts.append(sum(each.fileno() >= 0 for each in accepted))
        return new, remote

    monkeypatch.setattr(socket.socket, "accept", counting)
    async with rigged() as rig:
        server = await rig.tcp(tcp_connections_max=4)
        for _ in range(20):
            rig.dial(server.address)
        await eventually(lambda: len(counts) == 20)
    assert max(counts) == 5


async def test_input_of_ended_connections_is_bounded() -> None:
    async with rigged() as rig:
        server = await rig.tcp(tcp_connections_max=2)
        for _ in range(5):
            raw = rig.dial(server.address, CLIENT + frame(b"unread"))
            raw.shutdown(socket.SHUT_WR)
            await read_until(raw)
        await anyio.wait_all_tasks_blocked()
        assert len(server.ready) == 2


async def test_listener_survives_a_lack_of_descriptors(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    failures: Iterator[int] = iter([errno.EMFILE, errno.ECONNABORTED, errno.EMFILE])
    accept = socket.socket.accept

    def failing(listener: socket.socket) -> Any:
        if code := next(failures, 0):
            raise OSError(code, "Too many open files")
        return accept(listener)

    monkeypatch.setattr(socket.socket, "accept", failing)
    monkeypatch.setattr("distinv.transport.tcp._EXHAUSTED_PAUSE_S", 0)
    async with rigged() as rig:
        server = await rig.tcp()
        rig.dial(server.address, CLIENT + frame(b"hello"))
        assert await server.receive()
    assert caplog.text.count("ulimit -n") == 1


# --- together with UDP ----------------------------------------------------------------------------


async def test_udp_and_tcp_peers_with_the_same_port_get_their_own_replies() -> None:
    async with rigged() as rig:
        server, udp = await rig.both(), await rig.open(open_udp, server=False)
        try:
            raw = rig.dial(server.address, CLIENT + frame(b"tcp"), port=udp.address[1])
        except OSError:
            pytest.skip("another program has this TCP port")
        udp.send([(server.address, b"udp")])
        sources = dict(await collect(server, 2))
        assert tuple(sources[b"tcp"]) == sources[b"udp"] != sources[b"tcp"]
        assert [server.is_reliable(sources[each]) for each in (b"tcp", b"udp")] == [True, False]
        server.send([(source, b"for " + medium) for medium, source in sources.items()])
        assert await udp.receive() == [(b"for udp", server.address)]
        assert b"for udp" not in await read_until(raw, b"for tcp")


async def test_flood_of_tcp_does_not_starve_udp() -> None:
    async with rigged() as rig:
        server, udp = await rig.both(), await rig.open(open_udp, server=False)
        rig.dial(server.address, CLIENT + frame(b"x") * 10_000)
        await server.receive()
        udp.send([(server.address, b"heartbeat")])
        assert b"heartbeat" in dict(await server.receive() + await server.receive())


async def test_server_warns_and_uses_only_udp_if_the_tcp_port_is_taken(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with rigged() as rig:
        taken = rig.listener().getsockname()
        server = await rig.open(open_udp_and_tcp, port=taken[1], port_explicit=True)
        assert (type(server), server.address) == (UdpTransport, taken)
        assert f"cannot listen on 127.0.0.1:{taken[1]}/tcp" in caplog.text


async def test_automatic_port_is_free_for_both(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async with rigged() as rig:
        taken = rig.listener().getsockname()
        ports = iter([taken[1], 0])
        monkeypatch.setattr(
            "distinv.transport.tcp_with_udp.open_udp",
            lambda context: open_udp(TransportContext(Network(port=next(ports, 0)), True)),
        )
        server = await rig.both()
        assert server.tcp.address == server.udp.address != taken
        assert caplog.text == ""


async def test_connection_never_writes_ahead_of_queued_data() -> None:
    shared = Shared(0, 1 << 20, TcpStats(), lambda _: None, memoryview(bytearray(100)))
    connection = Connection(shared, lambda port: ("127.0.0.1", port))
    async with rigged() as rig:
        near, far = socket.socketpair()
        rig.stack.enter_context(far)
        near.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4_096)
        rig.tasks.start_soon(connection.run, near)
        await eventually(lambda: connection.connected)
        connection.send([bytes(60_000)])
        # The kernel has room again, but the task that empties the queue has not run yet.
        begun = far.recv(1 << 20)
        assert len(begun) < 60_000
        connection.send([b"later"])
        assert begun + await read_until(far, b"later") == frame(bytes(60_000)) + frame(b"later")
