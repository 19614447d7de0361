"""A discovery that cannot work with the chosen transport is reported at startup."""

from pathlib import Path
from typing import Any

import pytest
from support.configs import config_of_its_own, free_port

from distinv import Cluster, InventoryClient
from distinv.config import FaultSettings
from distinv.errors import ConfigError
from distinv.transport.api import Transport, TransportContext, TransportFactory
from distinv.transport.faulty import faulty
from distinv.transport.memory import MemoryNetwork
from distinv.transport.udp import open_udp

pytestmark = pytest.mark.anyio


class Undeclared:
    """A transport that does not name its medium, and may add a header to each datagram."""

    def __init__(self, inner: Transport, header: bytes) -> None:
        self.address, self.payload_bytes = inner.address, inner.payload_bytes
        self.receive, self.probe, self.aclose = inner.receive, inner.probe, inner.aclose
        self.send = lambda datagrams: inner.send((to, header + data) for to, data in datagrams)


def undeclared(inner: TransportFactory, header: bytes = b"") -> TransportFactory:
    async def make(context: TransportContext) -> Any:
        return Undeclared(await inner(context), header)

    return make


def server(directory: Path, **settings: Any) -> Cluster:
    config = config_of_its_own()
    return Cluster(
        "shop", data_dir=directory, storage="memory", bind=":0", config=config, **settings
    )


def client(**settings: Any) -> InventoryClient:
    return InventoryClient("shop", config=config_of_its_own(), **settings)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("transport", "found"),
    [
        (MemoryNetwork().open_transport, "uses memory"),
        (faulty(MemoryNetwork().open_transport), "uses memory"),
        (undeclared(MemoryNetwork().open_transport), "does not send plain udp"),
        (undeclared(open_udp, b"header"), "does not send plain udp"),
    ],
)
async def test_beacons_need_plain_udp(
    transport: TransportFactory, found: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("distinv.discovery.medium._ROUND_S", 0.001)
    for each in (server(tmp_path, transport=transport), client(transport=transport)):
        with pytest.raises(ConfigError, match=f"over udp, but the transport {found}.*--servers"):
            async with each:
                pass


async def test_memory_discovery_needs_the_memory_transport() -> None:
    with pytest.raises(ConfigError, match="over memory, but the transport uses udp"):
        await client(discovery=MemoryNetwork().open_discovery).open()


async def test_beacons_accept_a_lossy_udp_transport_that_declares_nothing() -> None:
    async with client(transport=undeclared(faulty(open_udp, FaultSettings(loss=0.8, seed=1)))):
        pass


async def test_listed_servers_work_with_any_transport() -> None:
    servers = [("127.0.0.1", free_port())]
    async with client(transport=MemoryNetwork().open_transport, servers=servers):
        pass


@pytest.mark.slow
async def test_single_server_only_warns(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async with server(tmp_path, transport=MemoryNetwork().open_transport, expect=1):
        assert "but the transport uses memory" in caplog.text
