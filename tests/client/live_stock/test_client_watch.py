"""A watch on a cluster neither misses nor repeats changes, despite crashes and leader changes."""

from functools import partial

import anyio
import pytest

from distinv import InventoryClient
from distinv.api import calls
from distinv.api.watching import Watch
from distinv.errors import ConfigError
from distinv.model import Change, Progress, Reservation
from distinv.testing import jumping_clock
from distinv.testing.cluster import MemoryCluster

pytestmark = pytest.mark.anyio

SALES = 30


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request):
    return jumping_clock(request.param)


async def sell(inventory: InventoryClient, sales: int) -> None:
    for _ in range(sales):
        await inventory.ship({"A": 1})


async def watch_until(inventory: InventoryClient, last: int, after: int | str) -> list[Change]:
    """Return the shipments that a watch reports between `after` and seq `last`."""
    seen = []
    async for change in inventory.watch(after=after, kinds=["ship"]):
        if isinstance(change, Change):
            seen.append(change)
            if change.seq >= last:
                break
    return seen


@pytest.mark.slow
async def test_watch_misses_nothing_when_leaders_crash() -> None:
    async with MemoryCluster() as cluster, cluster.client() as till, cluster.client() as screen:
        await till.put_item("A")
        start = (await till.receive({"A": SALES})).seq
        seen: list[Change] = []

        async def look() -> None:
            seen.extend(await watch_until(screen, start + SALES, start))

        async with anyio.create_task_group() as group:
            group.start_soon(look)
            for _ in range(3):
                await sell(till, SALES // 3)
                leader = await cluster.leader()
                await cluster.crash(leader)
                await cluster.start(leader)
        assert [change.seq for change in seen] == list(range(start + 1, start + SALES + 1))
        assert [change.lines[0].on_hand for change in seen] == list(reversed(range(SALES)))


@pytest.mark.slow
async def test_watch_resumes_from_token_on_any_server() -> None:
    async with MemoryCluster() as cluster, cluster.client() as till:
        await till.put_item("A")
        start = (await till.receive({"A": 10})).seq
        await sell(till, 10)
        whole = await watch_until(till, start + 10, start)
        await cluster.converged()
        for server in cluster.servers:
            machine = server.cluster._engine.machine
            watch = Watch(after=whole[4].token)
            ask = watch.query()
            assert list(watch.read(ask.value(machine.query(ask.encode())))) == whole[5:]


@pytest.mark.slow
async def test_watch_reports_expiry_in_idle_cluster() -> None:
    async with MemoryCluster() as cluster, cluster.client() as till:
        await till.put_item("A")
        await till.receive({"A": 10})
        held = await till.reserve({"A": 3}, ttl=0.05)
        async for change in till.watch(after=held.version, kinds=["expire"]):
            if isinstance(change, Change):
                break
        assert isinstance(change, Change)
        assert isinstance(change.subject, Reservation)
        assert (change.seq, change.subject.id) == (held.version, held.id)
        assert await till.available("A") == 10
        await cluster.converged()


@pytest.mark.slow
async def test_watch_yields_progress_when_nothing_changes() -> None:
    async with MemoryCluster(1) as cluster, cluster.client() as till:
        await till.put_item("A")
        changes = till.watch()
        first = await anext(changes)
        await till.put_item("B")
        second = await anext(changes)
        third = await anext(changes)
        assert isinstance(first, Progress)
        assert isinstance(second, Change)
        assert isinstance(third, Progress)
        assert (first.seq, second.seq, third.seq) == (1, 2, 2)
        assert third.token == second.token


async def test_watch_fails_when_its_client_is_closed() -> None:
    async with MemoryCluster(1) as cluster:
        async with cluster.client() as till:
            await till.execute([calls.put_item("A")])
            changes = till.watch()
            await anext(changes)
        with pytest.raises(ConfigError):
            await anext(changes)


@pytest.mark.slow
async def test_concurrent_watchers_see_the_same_changes() -> None:
    async with MemoryCluster(1) as cluster, cluster.client() as till:
        await till.put_item("A")
        start = (await till.receive({"A": 20})).seq
        seen: list[list[Change]] = []

        async def look(client: InventoryClient) -> None:
            seen.append(await watch_until(client, start + 20, start))

        async with anyio.create_task_group() as group:
            for _ in range(20):
                group.start_soon(partial(look, till))
            await sell(till, 20)
        assert all(each == seen[0] for each in seen)
        assert len(seen[0]) == 20
