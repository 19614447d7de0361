"""Tests that replies use the request's destination address. All of 127.0.0.0/8 is local."""

import socket
import sys
from collections.abc import AsyncIterator

import pytest

from distinv.config import Limits, Network
from distinv.transport.api import Address, TransportContext
from distinv.transport.reply_source import ReplySources
from distinv.transport.udp import UdpTransport, open_udp

pytestmark = [
    pytest.mark.anyio,
    pytest.mark.skipif(sys.platform != "linux", reason="IP_PKTINFO is used only on Linux"),
]


@pytest.fixture
async def server() -> AsyncIterator[UdpTransport]:
    transport = await open_udp(TransportContext(Network(host="0.0.0.0", port=0), server=True))
    yield transport
    await transport.aclose()


def ask(server: UdpTransport, host: str) -> socket.socket:
    """Send a request to `host` from a connected socket, which ignores other source addresses."""
    asking = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    asking.settimeout(5)
    asking.bind(("127.0.0.1", 0))
    asking.connect((host, server.address[1]))
    asking.send(b"who?")
    return asking


async def test_reply_comes_from_the_requested_address(server: UdpTransport) -> None:
    with ask(server, "127.0.0.7") as one, ask(server, "127.0.0.8") as other:
        sources: list[Address] = []
        while len(sources) < 2:
            sources += [source for _, source in await server.receive()]
        server.send((source, b"I") for source in sources)
        assert (one.recv(9), other.recv(9)) == (b"I", b"I")
    assert server.stats.sent == 2


async def test_reply_uses_default_source_if_address_is_gone(server: UdpTransport) -> None:
    with ask(server, "127.0.0.1") as asking:
        ((_, source),) = await server.receive()
        assert server._sources is not None
        gone = socket.inet_aton("203.0.113.9")  # not an address of this machine
        server._sources.note(source, [(0, 8, bytes(4) + gone + bytes(4))])
        server.send([(source, b"I")])
        assert asking.recv(9) == b"I"
        assert source not in server._sources.by_peer


def test_reply_source_table_is_bounded() -> None:
    sources = ReplySources()
    for port in range(Limits().peers_max + 5):
        sources.note(("10.0.0.1", port), [(0, 8, bytes(12))])
    assert len(sources.by_peer) == Limits().peers_max
    assert ("10.0.0.1", 4) not in sources.by_peer
