"""A list of servers adds to any discovery, for servers, clients and the command line."""

import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import anyio
import pytest
from attrs import evolve

from distinv import Cluster, InventoryClient, NoServer
from distinv import config as presets
from distinv.config import Config, Network
from distinv.discovery import static
from distinv.discovery.api import Discovery, DiscoveryContext
from distinv.discovery.combined import CombinedDiscovery
from distinv.discovery.static import StaticDiscovery
from distinv.testing.ports import free_port
from distinv.transport.api import Address, Datagram
from distinv.transport.resolve import NameNotFound

pytestmark = pytest.mark.anyio

ONE, TWO = ("127.0.0.1", 1), ("127.0.0.1", 2)


class Broken:
    def targets(self) -> Sequence[Address]:
        raise OSError("the registry is down")

    async def refresh(self) -> None:
        await anyio.sleep_forever()

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        await anyio.sleep_forever()

    async def aclose(self) -> None:
        pass


class Broadcasting(StaticDiscovery):
    medium = "udp"


async def open_empty(context: DiscoveryContext) -> Discovery:
    return StaticDiscovery(())


async def combine(plugin: Discovery, *servers: Address) -> CombinedDiscovery:
    discovery = CombinedDiscovery(plugin, Config(), lambda text, error: None)
    await discovery.add_list(DiscoveryContext(Network(), servers, loopback_only=True, server=False))
    return discovery


def own_network() -> Config:
    """Return a configuration whose beacons no other process hears."""
    return evolve(presets.test(), network=Network(port=0, beacon_port=free_port()))


def server(folder: Path, **options: Any) -> Cluster:
    return Cluster("shop", data_dir=folder, **{"config": own_network(), "expect": 1, **options})


@pytest.fixture
def address() -> str:
    return f"127.0.0.1:{free_port()}"


async def test_list_adds_each_address_once() -> None:
    assert (await combine(StaticDiscovery([TWO]), ONE, TWO)).targets() == (ONE, TWO)


async def test_broadcast_address_is_not_connectable() -> None:
    discovery = await combine(Broadcasting([TWO]), ONE)
    assert discovery.connectable(discovery.targets()) == [ONE]


async def test_unusable_address_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    assert (await combine(StaticDiscovery([TWO]), ("127.0.0.1", 0))).targets() == (TWO,)
    assert "needs a port other than 0" in caplog.text


async def test_list_is_refreshed_beside_a_broken_plugin(monkeypatch: pytest.MonkeyPatch) -> None:
    answers = [NameNotFound("no address"), (ONE,)]

    async def resolve_all(servers: Sequence[Address], patience_s: float) -> dict[Address, Any]:
        return dict.fromkeys(servers, answers.pop(0))

    monkeypatch.setattr(static, "resolve_all", resolve_all)
    monkeypatch.setattr(static, "_MIN_LOOKUP_INTERVAL_S", -1)
    discovery = await combine(Broken(), ("branch", 1))
    assert not discovery.targets()
    assert "'branch'" in discovery.explain_missing_targets()
    async with anyio.create_task_group() as group:
        group.start_soon(discovery.listen, lambda datagram: None)
        await anyio.wait_all_tasks_blocked()
        group.cancel_scope.cancel()
    assert discovery.targets() == (ONE,)


@pytest.mark.slow
@pytest.mark.parametrize("discovery", ["beacon", open_empty])
async def test_server_joins_through_its_list(tmp_path: Path, address: str, discovery: Any) -> None:
    async with server(tmp_path / "branch", bind=address) as branch:
        await branch.ready()
        office = server(tmp_path / "office", expect=3, discovery=discovery, servers=[address])
        async with office:
            with anyio.fail_after(20):
                await office.ready()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("discovery", "transport"), [("beacon", "udp"), ("beacon", "tcp"), (open_empty, "udp")]
)
async def test_client_reaches_a_listed_server(
    tmp_path: Path, address: str, discovery: Any, transport: str
) -> None:
    client = InventoryClient("shop", discovery=discovery, servers=[address], config=own_network())
    async with server(tmp_path, bind=address, transport=transport), client:
        await client.put_item("MUG")


@pytest.mark.slow
async def test_only_an_explicit_discovery_looks_beyond_the_list(
    tmp_path: Path, address: str
) -> None:
    config = own_network()
    both = InventoryClient("shop", discovery="beacon", servers=[address], config=config)
    drill = InventoryClient("shop", servers=[address], config=config)
    async with server(tmp_path, config=config), both, drill:
        await both.put_item("MUG")
        with pytest.raises(NoServer):
            await drill.level("MUG", timeout=0.3)


@pytest.mark.slow
async def test_doctor_hears_beacons_beside_a_list(tmp_path: Path, address: str) -> None:
    config = own_network()
    command = [sys.executable, "-m", "distinv", "doctor", "--cluster=shpo", "--timeout=2"]
    command += [f"--beacon-port={config.network.beacon_port}", f"--servers={address}"]
    async with server(tmp_path, config=config, expect=3):
        ran = await anyio.run_process([*command, "--discovery=beacon"], check=False)
    assert b"found other clusters: 'shop'" in ran.stdout
