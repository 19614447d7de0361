"""The lifecycle that the clients, `LiveStock`, `Till`, `Cluster` and `MemoryCluster` share."""

import asyncio
import signal
from contextlib import asynccontextmanager
from contextvars import ContextVar

import anyio
import pytest

from distinv import Cluster, ConfigError, LiveStock, PartitionedClient, Till
from distinv._util.concurrency.lifecycle import Lifecycle
from distinv.client.driver import ClientDriver
from distinv.runtime.driver import Driver
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.cluster import CutNetwork

pytestmark = pytest.mark.anyio

KINDS = ["InventoryClient", "PartitionedClient", "LiveStock", "Till", "Cluster", "MemoryCluster"]
every_kind = pytest.mark.parametrize("kind", KINDS)


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request):
    return jumping_clock(request.param)


def task_ids():
    return {task.id for task in anyio.get_running_tasks()}


@asynccontextmanager
async def unopened(kind, folder):
    """Yield an object of a class, and then check that it has left no task behind."""
    network = CutNetwork()
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.put_item("MUG")
        before = task_ids()
        yield {
            "InventoryClient": cluster.client,
            "PartitionedClient": lambda: PartitionedClient([cluster.client()]),
            "LiveStock": lambda: LiveStock(client),
            "Till": lambda: Till(client, "counter", journal=folder / "counter.db"),
            "Cluster": lambda: Cluster(
                "other",
                data_dir=folder,
                server_name="one",
                storage="memory",
                transport=network.open_transport,
                discovery=network.open_discovery,
            ),
            "MemoryCluster": lambda: MemoryCluster(1),
        }[kind]()
        assert task_ids() <= before


async def in_another_task(function):
    async def run():
        await function()

    async with anyio.create_task_group() as group:
        group.start_soon(run)


class Running(Lifecycle):
    """Runs `task` in the background, and opens once `starting` has returned."""

    def __init__(self, task=anyio.sleep_forever, starting=anyio.lowlevel.checkpoint):
        self.task = task
        self.starting = starting

    async def _open_resources(self, stack):
        group = await stack.enter_async_context(anyio.create_task_group())
        stack.callback(group.cancel_scope.cancel)
        group.start_soon(self.task)
        await self.starting()


@pytest.mark.every_case
@every_kind
async def test_another_task_leaves_the_block(kind, tmp_path):
    async def fixture(thing):
        async with thing as opened:
            yield opened

    async with unopened(kind, tmp_path) as thing:
        generator = fixture(thing)
        assert await anext(generator) is thing
        await in_another_task(generator.aclose)


@pytest.mark.slow
@every_kind
async def test_open_and_aclose_work_in_any_task(kind, tmp_path):
    async with unopened(kind, tmp_path) as thing:
        await thing.aclose()
        await in_another_task(thing.open)
        with pytest.raises(ConfigError, match="already open"):
            await thing.open()
        await in_another_task(thing.aclose)
        await thing.aclose()


@pytest.mark.slow
@every_kind
async def test_aclose_works_inside_the_block(kind, tmp_path):
    async with unopened(kind, tmp_path) as thing:
        before = task_ids()
        async with thing:
            await in_another_task(thing.aclose)
            assert task_ids() <= before


@pytest.mark.slow
@every_kind
async def test_cancelled_block_closes_and_keeps_its_error(kind, tmp_path):
    async def use(thing):
        with anyio.CancelScope() as scope:
            async with thing:
                scope.cancel()
                raise KeyError

    async with unopened(kind, tmp_path) as thing:
        with pytest.raises(KeyError):
            await use(thing)


@pytest.mark.slow
@every_kind
async def test_open_in_a_cancelled_scope_leaves_no_task(kind, tmp_path):
    async with unopened(kind, tmp_path) as thing:
        with anyio.CancelScope() as scope:
            scope.cancel()
            async with thing:
                await anyio.sleep_forever()
        assert scope.cancelled_caught


async def fail_later(*_):
    await anyio.sleep(1)
    raise ZeroDivisionError


@pytest.mark.parametrize(
    ("kind", "owner", "task"),
    [
        ("InventoryClient", ClientDriver, "_tick"),
        ("PartitionedClient", ClientDriver, "_tick"),
        ("LiveStock", LiveStock, "_load"),
        ("Till", Till, "_keep_booking"),
        ("Cluster", Driver, "_read_discovery"),
    ],
)
async def test_background_failure_is_logged_and_raised_by_the_exit(
    kind, owner, task, tmp_path, monkeypatch, caplog
):
    async with unopened(kind, tmp_path) as thing:
        monkeypatch.setattr(owner, task, fail_later)
        with pytest.raises(ZeroDivisionError):
            async with thing:
                await anyio.sleep(2)
        assert "ZeroDivisionError" in caplog.text
        await thing.aclose()


async def test_failed_live_stock_refuses_reads(tmp_path, monkeypatch):
    monkeypatch.setattr(LiveStock, "_keep_up", fail_later)
    async with unopened("LiveStock", tmp_path) as stock:
        await stock.open()
        with pytest.raises(ZeroDivisionError):
            await stock.wait(99)
        with pytest.raises(ZeroDivisionError):
            stock.available("MUG")
        with pytest.raises(ZeroDivisionError):
            await stock.aclose()


async def test_failed_till_raises_the_cause(tmp_path, monkeypatch):
    async def fail(_):
        raise ZeroDivisionError

    monkeypatch.setattr(Till, "_keep_booking", fail)
    async with unopened("Till", tmp_path) as till:
        await till.open()
        await till._detached._ended.wait()
        with pytest.raises(ZeroDivisionError):
            await till.sell(1, {"MUG": 1})
        with pytest.raises(ZeroDivisionError):
            await till.aclose()


async def test_timeout_interrupts_a_hanging_open():
    before = task_ids()
    with pytest.raises(TimeoutError), anyio.fail_after(1):
        await Running(starting=anyio.sleep_forever).open()
    assert task_ids() <= before


async def test_background_tasks_have_the_context_of_the_opener():
    tenant = ContextVar("tenant")
    tenant.set("north")

    async def check():
        assert tenant.get() == "north"

    async with Running(check):
        await anyio.wait_all_tasks_blocked()


def test_asyncio_cancellation_during_the_exit_leaves_no_task():
    async def use():
        async with Running():
            asyncio.current_task().cancel()

    async def main():
        with pytest.raises(asyncio.CancelledError):
            await asyncio.create_task(use())
        assert len(asyncio.all_tasks()) == 1

    asyncio.run(main())


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_ctrl_c_in_a_background_task_interrupts_the_block(backend):
    async def press():
        await anyio.wait_all_tasks_blocked()
        signal.raise_signal(signal.SIGINT)

    async def main():
        async with Running(press):
            await anyio.sleep_forever()

    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            anyio.run(main, backend=backend)
    finally:
        signal.signal(signal.SIGINT, previous)


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_open_servers_stop_when_the_loop_ends(backend):
    async def main():
        return await MemoryCluster().open()

    cluster = anyio.run(main, backend=backend)
    assert not any(server.running for server in cluster.servers)
