"""Clients of one cluster and of partitions accept UUIDs, timedeltas and receipts."""

from datetime import timedelta
from uuid import UUID

import pytest
from partitioned_shop import ORDER, SOLD, UNSOLD, A, B, C, on_one_loop, stock, stocked

from distinv import InvalidRequest, InventoryStore, LiveStock, TimedOut, calls

pytestmark = pytest.mark.anyio
both_clients = pytest.mark.parametrize("partitioned", [False, True])
ONE, TWO, THREE = (UUID(int=number) for number in (1, 2, 3))
MINUTE = timedelta(minutes=1)


@pytest.mark.slow
@both_clients
@on_one_loop
async def test_uuid_means_its_string(partitioned: bool) -> None:
    async with stocked() as (whole, _):
        shop, lines = (whole, ORDER) if partitioned else (whole.partition(A), {A: 1})
        sale = await shop.ship(lines, idempotency_key=ONE, reference=ONE)
        assert sale.idempotency_key == (await shop.resolve(ONE)).idempotency_key == str(ONE)
        assert (await shop.ship(lines, idempotency_key=str(ONE), reference=str(ONE))).replayed
        await shop.execute([calls.ship({A: 1})], idempotency_key=TWO, reference=TWO)
        assert [each.reference async for each in shop.iter_ledger(reference=TWO)] == [str(TWO)]
        async with shop.hold({A: 1}, idempotency_key=THREE, reference=THREE) as cart:
            assert list(await shop.list_reservations(reference=THREE)) == [cart]


@pytest.mark.slow
def test_uuid_is_an_import_id(tmp_path) -> None:
    (path := tmp_path / "delivery.csv").write_text("sku,quantity\nMUG,3\n")
    with InventoryStore() as store:
        store.put_item("MUG")
        assert store.import_file(path, kind="receive", import_id=ONE).import_id == str(ONE)
        store.undo_import(ONE)
        assert store.available("MUG") == 0


@pytest.mark.parametrize(("option", "most"), [("reason", "64"), ("reference", "255")])
def test_option_of_another_type_is_reported_with_its_own_limit(option: str, most: str) -> None:
    with pytest.raises(InvalidRequest, match=most):
        calls.ship({A: 1}, **{option: 7})


@pytest.mark.slow
@both_clients
@on_one_loop
async def test_timedelta_is_a_duration(partitioned: bool) -> None:
    assert calls.extend(1, ttl=MINUTE) == calls.extend(1, ttl=60)
    async with stocked() as (whole, _):
        shop = whole if partitioned else whole.partition(A)
        async with shop.hold({A: 1}, ttl=timedelta(days=2), timeout=MINUTE) as cart:
            assert cart.expires_at - cart.created_at == timedelta(days=2)
        assert await shop.available(A, timeout=MINUTE) == 9
        assert await shop.resolve(ONE, timeout=MINUTE) is None
        for name in "ttl", "timeout":
            with pytest.raises(InvalidRequest, match=f"{name} must be a positive"):
                await shop.reserve({A: 1}, **{name: -MINUTE})


@pytest.mark.slow
async def test_timedelta_is_a_timeout_of_clients_and_live_stock() -> None:
    async with stocked() as (_, clusters), clusters[0].client(timeout=MINUTE) as client:
        assert await client.check_commits(timeout=MINUTE)
        async with LiveStock(client) as live:
            with pytest.raises(TimedOut):
                await live.wait(1_000, timeout=timedelta(seconds=1))


@pytest.mark.slow
@on_one_loop
async def test_reverse_finds_the_partition_of_a_receipt() -> None:
    async with stocked() as (shop, _):
        sales = {sku: await shop.ship({sku: quantity}) for sku, quantity in ORDER.items()}
        with pytest.raises(InvalidRequest, match="several partitions"):
            await shop.execute([calls.reverse(sales[A]), calls.reverse(sales[B])])
        assert await stock(shop) == SOLD
        await shop.partition(A).reverse(sales[A])
        await shop.reverse(sales[B])
        await shop.execute([calls.receive({C: 1}), calls.reverse(sales[C], {C: 2})])
        assert await stock(shop) == UNSOLD
        with pytest.raises(InvalidRequest, match="receipt spans several partitions"):
            await shop.reverse(await shop.ship(ORDER))
        assert await stock(shop) == SOLD


@pytest.mark.slow
@on_one_loop
async def test_set_reorder_point_sets_and_removes_it() -> None:
    async with stocked() as (shop, _):
        for point in 5, None:
            await shop.set_reorder_point(B, point)
            assert await shop.get_reorder_point(B) == point
