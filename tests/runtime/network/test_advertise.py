"""Shared-log servers that clients reach through published ports."""

from pathlib import Path

import pytest
from support.file_cluster import FileCluster, running
from support.polling import eventually

from distinv import Cluster, ConfigError
from distinv.sharedlog.memory import MemoryLogService
from distinv.transport.api import Address
from distinv.transport.memory import MemoryNetwork

pytestmark = pytest.mark.anyio

PUBLISHED = {("192.0.2.1", 14_747 + n): (f"198.51.100.{n + 1}", 4747) for n in range(2)}


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FileCluster:
    """A container-like network: servers connect directly, and clients only through the host."""
    carry, outside = MemoryNetwork._carry, {inner: outer for outer, inner in PUBLISHED.items()}

    def translate(self: MemoryNetwork, source: Address, target: Address, data: bytes) -> None:
        if source in outside:
            target = PUBLISHED.get(target, target)
            carry(self, source if target in outside else outside[source], target, data)
        elif target in PUBLISHED:
            carry(self, source, PUBLISHED[target], data)

    monkeypatch.setattr(MemoryNetwork, "_carry", translate)
    return FileCluster(tmp_path, log=MemoryLogService().open, insecure=True, storage="memory")


def listed(server: Cluster) -> list[Address]:
    return [each.address for each in server.status().servers if each.address is not None]


@pytest.mark.slow
async def test_client_fails_over_to_the_advertised_address(shop: FileCluster) -> None:
    first, second = (
        shop.server(n, bind=inner[0], advertise=f"{host}:{port}")
        for n, ((host, port), inner) in enumerate(PUBLISHED.items())
    )
    async with running(first, second):
        await eventually(lambda: first._engine.endpoint.address_of(second.node_id) is not None)
        await eventually(lambda: bool(listed(first)))
        assert listed(first) == [("192.0.2.1", 14_748)]
        async with shop.client(servers=["192.0.2.1:14747"], insecure=True) as till:
            await till.put_item("MUG")
            await till.cluster()
            await first.stop()
            assert (await till.receive({"MUG": 1})).seq == 2


@pytest.mark.slow
async def test_advertised_port_defaults_to_the_bound_one(shop: FileCluster) -> None:
    first, second = shop.server(0), shop.server(1, bind=":4800", advertise="192.0.2.1")
    async with running(first, second):
        await eventually(lambda: bool(listed(first)))
        assert listed(first) == [("192.0.2.1", 4800)]


async def test_server_with_advertised_address_does_not_fall_back_to_a_free_port(
    shop: FileCluster,
) -> None:
    async with shop.server(0):
        with pytest.raises(ConfigError, match="is in use"):
            await shop.server(1, advertise="192.0.2.1:14747").__aenter__()


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ({"advertise": "192.0.2.1", "log": None}, "requires a shared log"),
        ({"advertise": "192.0.2.1", "insecure": False}, "loopback only"),
        ({"advertise": "192.0.2.1:port"}, "is not an address"),
        ({"advertise": "0.0.0.0:4747"}, "cannot advertise"),
        ({"advertise": "255.255.255.255"}, "cannot advertise"),
        ({"advertise": ":4747"}, "cannot advertise"),
    ],
)
async def test_invalid_advertise_address_is_rejected(
    shop: FileCluster, settings: dict[str, object], error: str
) -> None:
    with pytest.raises(ConfigError, match=error):
        await shop.server(0, **settings).__aenter__()
