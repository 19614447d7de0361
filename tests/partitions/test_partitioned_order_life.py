"""Order changes, backorders, returns, late movements and barcodes with partitions."""

from datetime import UTC, datetime
from typing import Any

import pytest
from partitioned_shop import (
    ORDER,
    SOLD,
    UNSOLD,
    A,
    B,
    C,
    before,
    client_of,
    memory_clusters,
    stock,
    stocked,
)

from distinv import Change, Line, PartitionedClient, calls, errors
from distinv.inventory.protocol.commands import Fulfill
from distinv.testing import jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

LONG_AGO = datetime(1960, 1, 1, tzinfo=UTC)


@pytest.fixture
def anyio_backend() -> tuple[str, dict[str, Any]]:
    return jumping_clock("asyncio")


async def count(shop: PartitionedClient, quantities: dict[str, int]) -> None:
    for sku, quantity in quantities.items():
        await shop.set_on_hand(sku, quantity, force=True, reason="count")


async def test_unsupported_commands_are_rejected_with_advice() -> None:
    async with stocked() as (shop, _):
        cart = await shop.reserve({B: 1})
        for call, advice in [
            (calls.purchase(ORDER, locations=["main"]), "name the location of each line"),
            (calls.ship(ORDER, keep=1), "`locations` and `keep` cannot"),
            (calls.execute([calls.ship({A: 1}), calls.ship({C: 1}, keep=1)]), "`keep` cannot"),
            (calls.reserve(ORDER, commit=True), "a reservation cannot span"),
            (calls.reserve(ORDER, locations=["main"]), "a reservation cannot span"),
            (calls.backorder(ORDER), "backorder each SKU"),
            (calls.amend(cart, {B: 2, C: 1}), f"{C!r} is in partition 3; reserve that SKU"),
            (calls.amend(cart, {C: 1}, location="main"), f"{cart.id} is in partition 2"),
            (calls.reverse(3, {A: 1}, location="main"), r"\.partition\(sku\)\.reverse"),
            (calls.record_count(1, {A: 1}, add=True), "a stocktake covers a single"),
            (calls.remove_from_count(1, [A]), "a stocktake covers a single"),
            (calls.reserve({A: 1}, commit=True, reference="distinv:x"), "must not begin"),
            (calls.backorder({A: 1}, reference="distinv:x"), "must not begin"),
        ]:
            with pytest.raises(errors.InvalidRequest, match=advice):
                await shop.execute([call])
        with pytest.raises(errors.InvalidRequest, match=r"\.partitions"):
            await shop.list_uncounted(1)
        with pytest.raises(errors.QuantityExceeded):
            await shop.fulfill(cart, {B: 1, C: 1})
        assert await stock(shop) == [(10, 10), (10, 9), (10, 10)]


async def test_order_within_one_partition_keeps_its_global_id() -> None:
    async with stocked() as (shop, _):
        order = await shop.reserve({B: 5}, locations=["main"], keep=1, commit=True)
        steps = [
            await shop.amend(order, {B: 6}, if_version=order.version),
            await shop.fulfill(order, {B: 3}),
            await shop.release(order, {B: 1}),
            await shop.get_reservation(order.id),
        ]
        assert {each.id for each in steps} == {order.id} == {2_000_000_000_001}
        assert (steps[-1].lines[0].quantity, steps[-1].fulfilled[0].quantity) == (2, 3)
        await shop.ship({B: 1}, locations=["main"], keep=4)
        assert await shop.available(B, keep=1) == 3


async def test_backorder_is_listed_and_signalled_with_its_global_id() -> None:
    async with stocked() as (shop, _):
        order = await shop.backorder({C: 12})
        assert [each.id for each in await shop.list_reservations("waiting")] == [order.id]
        await shop.receive({A: 2, C: 2})
        async for event in shop.watch(after=0, kinds=["backorder_ready"]):
            if isinstance(event, Change):
                assert event.subject.id == order.id == 3_000_000_000_001
                break
        assert (await shop.commit(order)).state == "committed"


async def test_waiting_units_hinder_only_sales_and_transfers_to_sellable_locations() -> None:
    async with stocked() as (shop, _):
        await shop.put_location("back")
        await shop.backorder({B: 12})
        with pytest.raises(errors.InsufficientStock) as short:
            await shop.ship({A: 11, B: 1})
        assert [(each.sku, each.available) for each in short.value.shortages] == [(A, 10), (B, 0)]
        with pytest.raises(errors.InsufficientStock):
            await shop.transfer({A: 1, B: 1}, "main", "back")
        assert await shop.available(A, location="back") == 0
        await shop.put_location("back", sellable=False)
        await shop.transfer({A: 1, B: 1}, "main", "back")
        await shop.adjust({A: -1, B: -1})
        await shop.execute([calls.set_on_hand(sku, 1, force=True) for sku in (A, B)])
        assert await stock(shop) == [(1, 1), (1, 0), (10, 10)]


async def test_location_with_backorders_is_deleted_in_no_partition() -> None:
    async with stocked() as (shop, _):
        await shop.put_location("back")
        await shop.backorder({C: 1}, location="back")
        with pytest.raises(errors.ItemNotEmpty, match="Backorders"):
            await shop.delete_location("back")
        assert len(await shop.list_locations()) == 2


async def test_item_with_barcodes_can_be_the_first_of_an_inventory() -> None:
    async with memory_clusters() as clusters, client_of(clusters) as shop:
        await shop.execute([calls.put_item(sku, barcodes=["036000291452"]) for sku in (A, C)])
        async with client_of(clusters) as other:
            assert [each.sku for each in await other.find_items("0036000291452")] == sorted([A, C])


async def test_order_is_returned_in_each_partition() -> None:
    async with stocked() as (shop, _):
        await shop.purchase(ORDER, reference="17")
        (entry,) = await shop.ledger(sku=C, reference="17")
        await shop.partition(C).reverse(entry.seq, {C: 1})
        assert [each.delta for each in await shop.ledger(sku=C, reference="17")] == [-3, 1]


@pytest.mark.parametrize(("method", "sign"), [("purchase", -1), ("receive", 1)])
async def test_receipt_lists_counted_lines_of_all_partitions(method: str, sign: int) -> None:
    async with stocked() as (shop, _):
        await count(shop, {A: 10, C: 10})
        expected = Line(C, 3 * sign, "main"), Line(A, sign, "main")
        for _ in range(2):
            receipt = await getattr(shop, method)(ORDER, occurred_at=LONG_AGO, idempotency_key="k")
            assert receipt.already_counted == expected
        assert set((await shop.resolve("k")).already_counted) == set(expected)
        assert [on_hand for on_hand, _ in await stock(shop)] == [10, 10 + 2 * sign, 10]


async def test_late_order_that_is_finished_later_keeps_its_reason_and_note() -> None:
    def fail() -> None:
        raise errors.TimedOut

    async with stocked() as (shop, _):
        await count(shop, {A: 10})
        before(shop, B, Fulfill, fail)
        await shop.purchase(ORDER, occurred_at=LONG_AGO, reason="market", note="till 7")
        entry = (await shop.ledger(sku=B)).items[-1]
        assert (entry.reason, entry.note, entry.occurred_at) == ("market", "till 7", LONG_AGO)


async def test_late_order_without_stock_is_rejected_with_advice_that_works() -> None:
    async with stocked() as (shop, _):
        await count(shop, {A: 10, B: 0, C: 10})
        with pytest.raises(errors.InsufficientStock, match=r"\.split\(lines\)") as short:
            await shop.purchase(ORDER, occurred_at=LONG_AGO)
        assert [each.sku for each in short.value.shortages] == [B]
        with pytest.raises(errors.InsufficientStock, match=r"\.split\(lines\)"):
            await shop.adjust({A: -1, B: -1}, occurred_at=LONG_AGO)
        for lines in shop.split(ORDER):
            assert (await shop.purchase(lines, occurred_at=LONG_AGO)).already_counted
        assert await stock(shop) == [(10, 10), (0, 0), (10, 10)]


async def test_precheck_does_not_rely_on_units_that_may_be_counted_already() -> None:
    async with stocked() as (shop, _):
        await count(shop, {C: 10})
        late = calls.adjust({C: 5}, occurred_at=LONG_AGO)
        with pytest.raises(errors.InsufficientStock):
            await shop.execute([late, calls.adjust({A: -1, C: -15})])
        assert await stock(shop) == UNSOLD


async def test_order_with_late_apply_moves_counted_stock() -> None:
    async with stocked() as (shop, _):
        await count(shop, dict.fromkeys(ORDER, 10))
        receipt = await shop.purchase(ORDER, occurred_at=LONG_AGO, late="apply")
        assert (receipt.already_counted, await stock(shop)) == ((), SOLD)
