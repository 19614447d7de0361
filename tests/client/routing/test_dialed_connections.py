"""How `Connections` gives each dialed connection a transport of its own."""

from contextlib import asynccontextmanager

import anyio
import pytest
from support.client.routing_kit import T, at

from distinv.client.routing.connections import Connections
from distinv.client.routing.servers import Dialed
from distinv.config import Network
from distinv.testing import jumping_clock
from distinv.transport.api import TransportContext

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


class FakeTransport:
    def __init__(self) -> None:
        self.sent = []
        self.is_closed = False
        self.is_refused = False
        self._arrived = anyio.Event()

    def arrive(self, result) -> None:
        """Make `receive` return or raise `result`."""
        self._result = result
        self._arrived.set()

    def send(self, datagrams) -> None:
        self.sent += datagrams

    async def receive(self):
        await self._arrived.wait()
        self._arrived = anyio.Event()
        if isinstance(self._result, Exception):
            raise self._result
        return self._result

    async def probe(self, address) -> bool:
        return self.is_refused

    def lend_line(self, address):
        return self, address

    async def aclose(self) -> None:
        self.is_closed = True


@asynccontextmanager
async def running():
    """Yield the connections, the transports that they open, and the datagrams that they deliver."""
    opened, delivered = [], []

    async def factory(context):
        opened.append(FakeTransport())
        return opened[-1]

    async with anyio.create_task_group() as group:
        connections = Connections(factory, TransportContext(Network(), server=False), group)
        connections.deliver = delivered.extend
        yield connections, opened, delivered
        group.cancel_scope.cancel()


async def settle() -> None:
    await anyio.sleep(1)  # In virtual time.


async def test_first_datagram_opens_a_connection_and_all_are_sent_in_order() -> None:
    line = Dialed(at(1), T)
    async with running() as (connections, opened, delivered):
        connections.send(line, [b"dropped"], may_open=False)
        connections.send(line, [b"a"], may_open=True)
        connections.send(line, [b"b"], may_open=False)
        await settle()
        connections.send(line, [b"c"], may_open=True)
        (transport,) = opened
        assert transport.sent == [(at(1), b"a"), (at(1), b"b"), (at(1), b"c")]
        for data in (b"x", b"y"):
            transport.arrive([(data, at(1))])
            await settle()
        assert delivered == [(b"x", line), (b"y", line)]


async def test_only_an_open_connection_is_probed_or_lent() -> None:
    line = Dialed(at(1), T)
    async with running() as (connections, opened, _):
        assert (await connections.probe(line), connections.lend_line(line)) == (False, None)
        connections.send(line, [b"a"], may_open=True)
        assert (await connections.probe(line), connections.lend_line(line)) == (False, None)
        await settle()
        assert connections.lend_line(line) == (opened[0], at(1))
        assert not await connections.probe(line)
        opened[0].is_refused = True
        assert await connections.probe(line)


async def test_closed_connection_delivers_nothing_more_and_leaves_the_others_open() -> None:
    lines = [Dialed(at(1), T) for _ in range(3)]
    async with running() as (connections, opened, delivered):
        for line in lines:
            connections.send(line, [b"a"], may_open=True)
            await settle()
        opened[0].arrive([(b"late", at(1))])
        connections.close(lines[0])
        connections.close(lines[0])
        await settle()
        assert ([each.is_closed for each in opened], delivered) == ([True, False, False], [])
        connections.close_all()
        await settle()
        assert [each.is_closed for each in opened] == [True] * 3


async def test_failed_connection_is_closed_and_can_be_opened_again() -> None:
    line = Dialed(at(1), T)
    async with running() as (connections, opened, _):
        connections.send(line, [b"a"], may_open=True)
        await settle()
        opened[0].arrive(OSError("broken"))
        await settle()
        connections.send(line, [b"b"], may_open=True)
        await settle()
        assert [each.is_closed for each in opened] == [True, False]
        assert opened[1].sent == [(at(1), b"b")]
