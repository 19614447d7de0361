"""A watch starts no later than the next command or query of its client."""

from contextlib import AsyncExitStack
from functools import partial

import anyio
import pytest

from distinv import Change, InventoryStore, PartitionedClient, Progress, new_key, sync
from distinv.api.backend import backend_of
from distinv.credentials import make_claims
from distinv.errors import NoLeader, NoQuorum, PermissionDenied, Unavailable
from distinv.testing import MemoryCluster, jumping_clock
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request):
    return jumping_clock(request.param)


async def changes_in(watch, events: int = 6) -> list[Change]:
    read = [await anext(watch) for _ in range(events)]
    return [event for event in read if isinstance(event, Change)]


@pytest.mark.parametrize("opened", [InventoryStore, lambda: MemoryCluster(1).blocking_client()])
def test_blocking_watch_includes_the_next_command(opened) -> None:
    with opened() as shop:
        shop.put_item("MUG")
        watch = shop.watch()
        receipt = shop.receive({"MUG": 1})
        event = next(watch)
        assert isinstance(event, Change)
        assert event.seq == receipt.seq


def test_watch_does_not_open_a_blocking_client() -> None:
    shop = sync.InventoryClient("shop", servers=())
    shop.watch()
    assert "unopened" in repr(shop)


@pytest.mark.parametrize(
    "query",
    [
        lambda shop: shop.available("MUG"),
        lambda shop: shop.available("MUG", read="local"),
        lambda shop: shop.resolve("order-1"),
        lambda shop: anext(shop.watch()),
    ],
)
async def test_watch_includes_changes_after_the_next_query(query) -> None:
    async with MemoryCluster(1) as cluster, cluster.client() as shop, cluster.client() as other:
        await other.put_item("MUG")
        watch = shop.watch()
        await query(shop)
        receipt = await other.receive({"MUG": 1})
        assert [change.seq for change in await changes_in(watch, 1)] == [receipt.seq]


@pytest.mark.slow
async def test_watch_includes_an_import(tmp_path) -> None:
    path = tmp_path / "delivery.csv"
    path.write_text("sku,quantity\nMUG,3\n")
    async with MemoryCluster(1) as cluster, cluster.client() as shop:
        await shop.put_item("MUG")
        watch = shop.watch()
        await shop.import_file(path, kind="receive")
        assert [change.kind for change in await changes_in(watch, 1)] == ["receive"]


async def test_commands_that_race_with_the_first_read_of_a_watch_keep_their_order() -> None:
    async with MemoryCluster(1) as cluster, cluster.client() as shop:
        await shop.put_item("MUG")
        watch = shop.watch()
        called = []

        async def receive(quantity: int) -> None:
            for _ in range(quantity):
                await anyio.lowlevel.checkpoint()
            called.append(quantity)
            await shop.receive({"MUG": quantity})

        async with anyio.create_task_group() as group:
            for quantity in range(1, 41):
                group.start_soon(receive, quantity)
            assert isinstance(await anext(watch), Progress)
        assert [change.lines[0].delta for change in await changes_in(watch, 40)] == called


@pytest.mark.slow
async def test_calls_keep_their_timeouts_while_a_watch_has_no_quorum() -> None:
    async with MemoryCluster() as cluster, cluster.client() as shop:
        await shop.put_item("MUG")
        followers = await cluster.followers()
        for server in followers:
            await cluster.crash(server)
        await anyio.sleep(2)
        watch = shop.watch()
        async with anyio.create_task_group() as group:
            group.start_soon(partial(shop.receive, {"MUG": 1}, timeout=60, idempotency_key="a"))
            await anyio.sleep(0.1)
            with anyio.fail_after(1.1), pytest.raises((NoLeader, NoQuorum)):
                await shop.receive({"MUG": 2}, timeout=1)
            assert await shop.available("MUG", read="local") == 0
            group.cancel_scope.cancel()
        await cluster.start(*followers)
        assert await shop.resolve("a") is None
        await shop.receive({"MUG": 3})
        assert [change.lines[0].delta for change in await changes_in(watch, 2)] == [3]


async def test_watch_without_the_read_right_fails_instead_of_the_command() -> None:
    key = new_key()
    credential = make_credential(key, make_claims("till", "receive"))
    async with (
        MemoryCluster(1, key=key) as cluster,
        cluster.client() as owner,
        cluster.client(key=credential) as shop,
    ):
        await owner.put_item("MUG")
        watch = shop.watch()
        await shop.receive({"MUG": 1})
        with pytest.raises(PermissionDenied):
            await anext(watch)


async def test_dropped_or_started_watch_delays_no_call() -> None:
    async with MemoryCluster(1) as cluster, cluster.client() as shop:
        _unread = shop.watch()
        await shop.put_item("MUG")
        _resumed = shop.watch(after=0)
        shop.watch()
        assert not backend_of(shop).watch_starter.unstarted


@pytest.mark.slow
async def test_watch_starts_in_every_partition_that_answers() -> None:
    async with AsyncExitStack() as stack:
        enter = stack.enter_async_context
        clusters = [await enter(MemoryCluster(1, name=name)) for name in ("one", "two")]
        shop = await enter(PartitionedClient([cluster.client() for cluster in clusters]))
        other = await enter(PartitionedClient([cluster.client() for cluster in clusters]))
        await shop.put_item("MUG")
        await shop.put_item("CUP")
        assert shop.partition("MUG") is not shop.partition("CUP")

        watch = shop.watch()
        await shop.receive({"MUG": 1})
        await other.receive({"CUP": 2})
        assert {change.lines[0].delta for change in await changes_in(watch)} == {1, 2}

        down = clusters[shop.partitions.index(shop.partition("CUP"))]
        await down.crash(down.servers[0])
        watch = shop.watch()
        await shop.receive({"MUG": 3}, timeout=0.5)
        with pytest.raises(Unavailable):
            await shop.receive({"CUP": 9}, timeout=0.5)
        await down.start(down.servers[0])
        await shop.receive({"CUP": 4})
        assert {change.lines[0].delta for change in await changes_in(watch)} == {3, 4}
