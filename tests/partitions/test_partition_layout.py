"""The partition hash is stable, and a client with a different list of partitions is rejected."""

from contextlib import suppress
from pathlib import Path
from typing import Any

import anyio
import pytest
from partitioned_shop import (
    SKUS,
    A,
    B,
    C,
    client_of,
    cut,
    in_real_time,
    memory_clusters,
    on_one_loop,
    stocked,
)

from distinv import ConfigError, InvalidLocation, InventoryStore, PartitionedClient, Unavailable
from distinv.api.backend import backend_of
from distinv.partitions.routing import LAYOUT_SKU, partition_number
from distinv.testing import MemoryCluster

pytestmark = pytest.mark.anyio


def test_partition_hash_matches_the_documentation() -> None:
    for count in range(1, 65):  # The SHA-256 of "abc" begins with the digits below.
        assert partition_number("abc", count) == 1 + 0xBA7816BF8F01CFEA % count


@pytest.mark.parametrize("names", ["shop", [], ["a", "a"], {"a", "b"}, [*map(str, range(65))]])
def test_invalid_partition_list_is_rejected(names: list[str]) -> None:
    with pytest.raises(ConfigError):
        PartitionedClient(names)


@pytest.mark.slow
@on_one_loop
async def test_client_with_the_wrong_partition_list_is_rejected_for_every_sku() -> None:
    async with memory_clusters(4) as (one, two, three, four):
        async with client_of([one, two]) as reader:
            assert not await reader.list_items()  # Reading does not record a layout.
        async with client_of([one, two, three]) as shop:
            await shop.put_item(A)
        for wrong in ([one, two], [one, three, two], [one, two, four], [one, two, three, four]):
            async with client_of(wrong) as other:
                for sku in SKUS:
                    with pytest.raises(ConfigError):
                        await other.put_item(sku)
        async with four.client() as plain, client_of([four]) as other:
            assert not await plain.list_items()
            await plain.put_item(A)
            with pytest.raises(ConfigError, match="is not a partition"):
                await other.level(A)


@pytest.mark.slow
async def test_only_one_of_two_concurrent_layouts_is_created() -> None:
    winners = []

    async def create(client: PartitionedClient) -> None:
        async with client:
            with suppress(ConfigError):
                winners.append(await client.put_item(A))

    async with memory_clusters() as clusters, anyio.create_task_group() as group:
        group.start_soon(create, client_of(clusters))
        group.start_soon(create, client_of(clusters[::-1]))
    assert len(winners) == 1


@pytest.mark.slow
async def test_commands_stay_in_order_during_layout_check_if_a_partition_is_down() -> None:
    called = []
    async with stocked() as (_, clusters), client_of(clusters) as till:

        async def receive(quantity: int) -> None:
            called.append(quantity)
            await till.receive({B: quantity})

        cut(clusters[0])
        async with anyio.create_task_group() as group:
            for quantity in range(1, 20):
                group.start_soon(receive, quantity)
        assert [each.delta for each in await till.ledger(sku=B)] == [10, *called]


async def assert_second_is_rejected(
    clusters: list[MemoryCluster], path: Path, message: str
) -> None:
    """Assert that any first call touching partition 2 fails, while intact partitions still work."""
    uses: list[Any] = [
        lambda shop: shop.level(B),
        lambda shop: shop.list_levels(read="local"),
        lambda shop: shop.ledger(),
        lambda shop: shop.digest(),
        lambda shop: shop.export(path),
        lambda shop: anext(shop.watch(after=0)),
        lambda shop: shop.resolve("order-1"),
        lambda shop: shop.finish_orders(),
        lambda shop: shop.put_item(B),
        lambda shop: shop.put_location("back", sellable=None),
        lambda shop: shop.purchase({A: 1, B: 1}),
    ]
    for use in uses:
        async with client_of(clusters) as shop:
            with pytest.raises(ConfigError, match=message):
                await use(shop)
    assert not path.exists()
    async with client_of(clusters) as shop:
        assert (await shop.put_item(A)).sku == A


async def write_old_layout(clusters: list[MemoryCluster]) -> None:
    """Rewrite the layout records in the format of an older client, without inventory ids."""
    for cluster in clusters:
        async with cluster.client() as plain:
            await plain.put_item(LAYOUT_SKU, unit="each")


@pytest.mark.slow
@pytest.mark.parametrize("old", [False, True])
@on_one_loop
async def test_empty_partition_is_rejected(old: bool, tmp_path: Path) -> None:
    async with memory_clusters() as (one, two, three), MemoryCluster(1, name="shop-2") as empty:
        async with client_of([one, two, three]) as shop:
            await shop.put_item(C if old else B)  # With ids, the other partitions can be empty.
        if old:
            await write_old_layout([one, two, three])
        await assert_second_is_rejected(
            [one, empty, three], tmp_path / "a.csv", "'shop-2' is empty"
        )
        async with empty.client() as plain:
            assert not await plain.list_items()


@pytest.mark.slow
@on_one_loop
async def test_partition_of_another_inventory_is_rejected(tmp_path: Path) -> None:
    async with stocked() as (_, (one, _, three)), stocked() as (_, (_, other, _)):
        await assert_second_is_rejected([one, other, three], tmp_path / "a.csv", "different invent")


@pytest.mark.slow
async def test_layout_is_rechecked_if_cluster_changes_during_a_read() -> None:
    async with (
        stocked() as (shop, _),
        MemoryCluster(1, name="shop-2") as empty,
        empty.client() as moved,
    ):
        backend = backend_of(shop.partition(B))

        async def query(*arguments: Any) -> Any:
            backend.cluster_id = backend_of(moved).cluster_id
            return await backend_of(moved).query(*arguments)

        backend.query = query
        with pytest.raises(ConfigError, match="'shop-2' is empty"):
            await shop.list_levels()


@pytest.mark.slow
@pytest.mark.parametrize("sent", range(1, 6))
@on_one_loop
async def test_interrupted_layout_creation_is_completed(sent: int) -> None:
    async with memory_clusters() as clusters:
        async with client_of(clusters) as crashing:
            put, steps = backend_of(crashing).layout._put, iter(range(sent))

            async def put_until_crash(*arguments: Any, **options: Any) -> Any:
                if next(steps, None) is None:
                    raise Unavailable
                return await put(*arguments, **options)

            backend_of(crashing).layout._put = put_until_crash
            with pytest.raises(Unavailable):
                await crashing.put_item(A)
        async with client_of(clusters) as shop:
            assert not await shop.list_items()
            await shop.put_location("back")
            units = {(await each.get_item(LAYOUT_SKU)).unit for each in shop.partitions}
        assert len(units) == 1
        assert "pending" not in units.pop()


@pytest.mark.slow
async def test_concurrent_clients_create_a_single_inventory() -> None:
    async def create(sku: str) -> None:
        async with client_of(clusters) as shop:
            await shop.put_item(sku)

    async with memory_clusters() as clusters:
        async with anyio.create_task_group() as group:
            for sku in (A, B, C):
                group.start_soon(create, sku)
        async with client_of(clusters) as shop:
            assert [each.sku for each in await shop.list_items()] == sorted([A, B, C])


@pytest.mark.slow
async def test_partition_is_usable_while_all_others_are_down() -> None:
    async with stocked() as (_, clusters), client_of(clusters) as till:
        cut(clusters[0])
        cut(clusters[2])
        assert await till.available(B) == 10


@pytest.mark.slow
@on_one_loop
async def test_empty_cluster_can_be_declared_a_partition() -> None:
    async with stocked() as (_, (one, _, three)), MemoryCluster(1, name="shop-2") as new:
        async with one.client() as intact, new.client() as empty:
            item = await intact.get_item(LAYOUT_SKU)
            await empty.put_item(
                item.sku, name="partition 2 of 3", unit=item.unit, attributes=item.attributes
            )
        async with client_of([one, new, three]) as shop:
            await shop.put_item(B)
            assert [each.on_hand for each in await shop.levels([A, B])] == [10, 0]


@pytest.mark.slow
@in_real_time
async def test_repartitioning_never_puts_quarantined_stock_on_sale(tmp_path: Path) -> None:
    with InventoryStore() as old:
        old.put_item(A)
        old.put_location("damaged", sellable=False)
        old.receive({A: 3}, location="damaged")
        old.export(tmp_path / "items.csv", what="items")
        old.export(tmp_path / "stock.csv")
        locations = old.list_locations()
    async with memory_clusters() as clusters, client_of(clusters, timeout=60) as shop:
        for each in locations:
            await shop.put_location(each.name, sellable=each.sellable)
        await shop.import_file(tmp_path / "items.csv", kind="items")
        await shop.import_file(tmp_path / "stock.csv", kind="set")
        assert ((await shop.level(A, "damaged")).on_hand, await shop.available(A)) == (3, 0)
        with pytest.raises(InvalidLocation):
            await shop.purchase({A: 1}, location="damaged")
