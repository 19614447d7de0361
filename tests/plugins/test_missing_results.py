"""A plugin's method that returns None gets an error that shows the right result."""

from contextlib import AsyncExitStack, closing
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import anyio
import pytest
from support.file_cluster import FileCluster, running

from distinv import PluginError, hookimpl
from distinv.config import Network
from distinv.discovery.static import StaticDiscovery
from distinv.election.bully import Bully
from distinv.multicast.group import GroupMulticast
from distinv.plugins.checks import checked
from distinv.plugins.manager import Plugins
from distinv.runtime.resources import open_resources
from distinv.sharedlog.api import SharedLog
from distinv.storage.journal import Journal
from distinv.transport.api import TransportContext
from distinv.transport.hosting import open_transport
from distinv.transport.memory import MemoryNetwork, MemoryTransport

pytestmark = pytest.mark.anyio

Patch = pytest.MonkeyPatch
GROUP = ("239.1.1.1", 4747)


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


def forget(*arguments: object) -> None:
    pass


async def forget_async(*arguments: object) -> None:
    await anyio.lowlevel.checkpoint()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "plugin", "method"),
    [
        ("election", Bully, "on_members"),
        ("election", Bully, "on_leader"),
        ("election", Bully, "on_suspect"),
        ("multicast", GroupMulticast, "on_send"),
        ("multicast", GroupMulticast, "on_message"),
    ],
)
async def test_server_logs_missing_actions_and_keeps_serving(
    kind: str,
    plugin: type,
    method: str,
    tmp_path: Path,
    monkeypatch: Patch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    monkeypatch.setattr(plugin, method, forget)
    shop = FileCluster(tmp_path, multicast="group")
    async with running(*map(shop.server, range(3))), shop.client() as client:
        await anyio.sleep(1)
        await client.put_item("mug")
    assert f"{method}() of the {kind} returned None" in caplog.text
    assert "`return []`" in caplog.text


@pytest.mark.slow
async def test_server_logs_missing_targets(
    tmp_path: Path, monkeypatch: Patch, caplog: pytest.LogCaptureFixture
) -> None:
    async def discovery(context: object) -> StaticDiscovery:
        return StaticDiscovery(())

    monkeypatch.setattr(StaticDiscovery, "targets", forget)
    async with running(FileCluster(tmp_path, 1).server(0, discovery=discovery)):
        assert "targets() of the discovery returned None, but must return a list" in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("plugin", "method", "member", "expected"),
    [
        (Journal, "recover", forget, "Recovered"),
        (MemoryTransport, "receive", forget_async, "a list of datagrams"),
        (MemoryTransport, "payload_bytes", property(forget), "the maximum size"),
    ],
)
async def test_server_stops_for_a_missing_result(
    plugin: type, method: str, member: object, expected: str, tmp_path: Path, monkeypatch: Patch
) -> None:
    monkeypatch.setattr(plugin, method, member)
    with pytest.raises(PluginError, match=f"{method}.* returned None, but must return {expected}"):
        async with FileCluster(tmp_path, 1).server(0) as server:
            await server.ready()


@pytest.mark.slow
async def test_storage_must_return_entries(tmp_path: Path, monkeypatch: Patch) -> None:
    monkeypatch.setattr(Journal, "read", forget)
    resources = await open_resources(FileCluster(tmp_path, 1).server(0)._plan)
    with closing(resources), pytest.raises(PluginError, match="a list of the entries"):
        resources.read_log(1, 1, 100)


@pytest.mark.parametrize(
    ("listener", "expected"),
    [(None, "a GroupListener"), (SimpleNamespace(receive=forget_async), "a list of datagrams")],
)
async def test_group_transport_must_return_results(
    listener: object, expected: str, monkeypatch: Patch
) -> None:
    monkeypatch.setattr(MemoryTransport, "join_group", lambda self, group: listener)
    context = TransportContext(Network(), server=True)
    async with AsyncExitStack() as stack:
        transport: Any = await open_transport(MemoryNetwork().open_transport, context, stack)
        with pytest.raises(PluginError, match=expected):
            await transport.join_group(GROUP).receive()


@pytest.mark.parametrize("method", ["append", "names", "warnings"])
async def test_log_must_return_results_except_for_missing_data(method: str) -> None:
    async def open_log(context: object) -> object:
        methods = [name for name in vars(SharedLog) if not name.startswith("_")]
        return SimpleNamespace(**dict.fromkeys(methods, forget_async))

    log = await checked("log", "mine", open_log)(None)
    assert await log.get("header") is None
    assert await log.last_index() == 0
    with pytest.raises(PluginError, match=f"{method}.* returned None, but must return"):
        await getattr(log, method)()


def test_factory_must_return_the_plugin() -> None:
    with pytest.raises(PluginError, match="must return the plugin"):
        checked("observer", "mine", forget)(None)


def test_hook_must_return_factories() -> None:
    class Plugin:
        @hookimpl
        def distinv_elections(self) -> None:
            pass

    with pytest.raises(PluginError, match='"my-election": MyElection'):
        Plugins([Plugin()], installed=False)
