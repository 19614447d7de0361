"""A transport with background tasks works and closes cleanly, in servers and in all clients."""

from collections.abc import Iterable
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import anyio
import anyio.lowlevel
import pytest
from support.file_cluster import FileCluster, running
from support.virtual_time import both_loops

from distinv import InventoryClient, PartitionedClient, hookimpl, sync
from distinv.errors import ConfigError, DistinvError, PluginError
from distinv.transport.api import Address, Transport, TransportContext
from distinv.transport.faulty import faulty
from distinv.transport.memory import MemoryNetwork


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


class Queued:
    """A transport that sends from a background task, as one built on streams does."""

    def __init__(self, inner: Transport, context: TransportContext) -> None:
        self.inner, self.context = inner, context
        self.address, self.payload_bytes = inner.address, inner.payload_bytes
        self.receive, self.probe = inner.receive, inner.probe
        self.queue: list[tuple[Address, bytes]] = []
        self.queued = anyio.Event()
        self.events: list[str] = []

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        self.queue += datagrams
        self.queued.set()

    async def write(self) -> None:
        try:
            while True:
                await self.queued.wait()
                self.queued, batch, self.queue = anyio.Event(), self.queue, []
                self.inner.send(batch)
        finally:
            self.events.append("task ended")

    async def aclose(self) -> None:
        await anyio.lowlevel.checkpoint()
        await self.inner.aclose()
        self.events.append("closed")


class QueuedPlugin:
    def __init__(self, network: MemoryNetwork) -> None:
        self.network = network
        self.made: list[Queued] = []
        self.settings: dict[str, Any] = {
            "transport": "queued:a:b",
            "discovery": network.open_discovery,
            "plugins": [self],
        }

    @hookimpl
    def distinv_transports(self) -> dict[str, Any]:
        return {"queued": self.open}

    async def open(self, context: TransportContext) -> Queued:
        assert context.tasks is not None
        self.made.append(made := Queued(await self.network.open_transport(context), context))
        context.tasks.start_soon(made.write)
        await anyio.lowlevel.checkpoint()
        return made

    def assert_closed(self, count: int) -> None:
        assert [each.events for each in self.made] == [["closed", "task ended"]] * count


async def fail() -> None:
    raise OSError("the tunnel collapsed")


@pytest.mark.slow
@pytest.mark.anyio
@both_loops
async def test_servers_and_clients_work_over_a_transport_with_tasks(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, expect=2)
    plugin = QueuedPlugin(shop.network)
    async with running(*(shop.server(each, **plugin.settings) for each in range(2))):
        async with InventoryClient("shop", **plugin.settings) as inventory:
            await inventory.put_item("MUG")
        for client in (
            InventoryClient("shop", **plugin.settings),
            PartitionedClient(["shop"], **plugin.settings),
        ):
            for step in (client.open, client.aclose):
                async with anyio.create_task_group() as group:
                    group.start_soon(step)
    plugin.assert_closed(5)
    contexts = [each.context for each in plugin.made]
    assert {(each.argument, each.cluster_name) for each in contexts} == {("a:b", "shop")}


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_blocking_client_closes_a_transport_with_tasks(backend: str) -> None:
    plugin = QueuedPlugin(MemoryNetwork())
    with sync.InventoryClient("shop", backend=backend, **plugin.settings) as client:
        client.counters()
    plugin.assert_closed(1)


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_transport_closes_when_the_loop_of_an_open_client_ends(backend: str) -> None:
    plugin = QueuedPlugin(MemoryNetwork())
    anyio.run(InventoryClient("shop", **plugin.settings).open, backend=backend)
    assert sorted(plugin.made[0].events) == ["closed", "task ended"]


@pytest.mark.slow
@pytest.mark.anyio
@both_loops
async def test_tasks_outlive_the_cancellation_of_their_server(tmp_path: Path) -> None:
    """A leader needs its transport to hand over."""
    shop = FileCluster(tmp_path)
    plugin = QueuedPlugin(shop.network)
    servers = [shop.server(each, transport=faulty(plugin.open)) for each in range(3)]
    with anyio.CancelScope() as scope:
        async with running(*servers):
            scope.cancel()
            await anyio.sleep_forever()
    assert scope.cancelled_caught
    plugin.assert_closed(3)


@pytest.mark.slow
@pytest.mark.anyio
@both_loops
async def test_failed_task_stops_the_server_and_fails_the_clients_calls(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, expect=1)
    plugin = QueuedPlugin(shop.network)
    async with (
        shop.server(0, **plugin.settings) as server,
        InventoryClient("shop", **plugin.settings) as inventory,
    ):
        for each in plugin.made:
            each.context.tasks.start_soon(fail)
        with pytest.raises(OSError, match="the tunnel collapsed"):
            await server.serve()
        with pytest.raises(DistinvError):
            await inventory.level("MUG")
        with pytest.raises(PluginError, match="the tunnel collapsed"):
            await inventory.level("MUG")


@pytest.mark.anyio
@both_loops
async def test_failed_task_interrupts_the_factory() -> None:
    async def never_ready(context: TransportContext) -> Any:
        context.tasks.start_soon(fail)
        await anyio.sleep_forever()

    with pytest.raises(PluginError, match="failed to start: OSError: the tunnel collapsed"):
        await InventoryClient("shop", transport=never_ready).open()


@pytest.mark.slow
@pytest.mark.anyio
@both_loops
async def test_transport_may_exit_its_own_task_group_when_it_closes(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, expect=1)

    async def open_own(context: TransportContext) -> Queued:
        made, stack = Queued(await shop.network.open_transport(context), context), AsyncExitStack()
        stack.push_async_callback(made.aclose)
        group = await stack.enter_async_context(anyio.create_task_group())
        stack.callback(group.cancel_scope.cancel)
        group.start_soon(made.write)
        made.aclose = stack.aclose
        return made

    client = InventoryClient("shop", transport=open_own, discovery=shop.network.open_discovery)
    async with running(shop.server(0, transport=open_own)), client:
        await client.put_item("MUG")


@pytest.mark.parametrize("name", ["udp:4747", "faulty:udp"])
def test_built_in_transports_reject_an_argument(name: str) -> None:
    with pytest.raises(ConfigError, match="take no argument"):
        anyio.run(InventoryClient("shop", transport=name).open)


@both_loops
@pytest.mark.anyio
async def test_hanging_close_is_cancelled_and_hides_no_error() -> None:
    async def open_hanging(context: TransportContext) -> Any:
        transport: Any = await MemoryNetwork().open_transport(context)
        transport.aclose = anyio.sleep_forever
        return transport

    with pytest.raises(ConfigError, match="uses memory"):
        async with InventoryClient("shop", transport=open_hanging):
            pass
