"""PartitionedClient apart from orders: updates, reservations, lists, watches and files."""

from functools import partial
from pathlib import Path
from typing import Any

import anyio
import pytest
from partitioned_shop import (
    ORDER,
    SKUS,
    SOLD,
    UNSOLD,
    A,
    B,
    C,
    before,
    client_of,
    cut,
    in_real_time,
    memory_clusters,
    on_one_loop,
    stock,
    stocked,
)
from support.files.exports import without_time

from distinv import Change, InventoryStore, LiveStock, calls, errors
from distinv.inventory.protocol.commands import Adjust, Receive

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


async def all_rows(listing: Any, limit: int) -> list[Any]:
    rows, after = [], None
    while True:
        page = await listing(after=after, limit=limit)
        assert len(page) <= limit
        rows += page
        if (after := page.next) is None:
            return rows


@on_one_loop
async def test_update_is_checked_in_all_partitions_first() -> None:
    async with stocked() as (shop, clusters):
        await shop.put_item(C, discontinued=True)
        with pytest.raises(errors.ItemDiscontinued) as rejected:
            await shop.execute([calls.receive({A: 1}), calls.receive({C: 1})])
        assert rejected.value.operation == 1
        with pytest.raises(errors.UnknownItem):
            await shop.adjust({**ORDER, "nothing": 1})
        with pytest.raises(errors.InsufficientStock, match="1 more"):
            await shop.adjust({A: 1, B: -11, C: -11})
        cut(clusters[2])
        with pytest.raises(errors.Unavailable):
            await shop.adjust(ORDER)
        with pytest.raises(errors.Unavailable):
            await shop.put_location("back")
        assert [each.on_hand for each in await shop.levels([A, B])] == [10, 10]


async def test_partial_update_is_completed_by_retry_with_its_key() -> None:
    lines = {A: -10, B: -10, C: -10}
    async with stocked() as (shop, _):
        before(shop, B, Adjust, lambda: shop.ship({B: 1}))
        with pytest.raises(errors.OutcomeUnknown, match=r"confirmed: 1\)") as unknown:
            await shop.adjust(lines)
        key = unknown.value.idempotency_key
        with pytest.raises(errors.OutcomeUnknown):
            await shop.resolve(key)
        await shop.receive({B: 1})
        with pytest.raises(errors.IdempotencyKeyReused):
            await shop.adjust(ORDER, idempotency_key=key)
        assert not (await shop.adjust(lines, idempotency_key=key)).replayed
        assert await shop.adjust(lines, idempotency_key=key) == await shop.resolve(key)
        with pytest.raises(errors.IdempotencyKeyReused):
            await shop.adjust({A: -10, B: -10}, idempotency_key=key)
        assert await stock(shop) == [(0, 0)] * 3


@on_one_loop
async def test_location_changes_apply_to_all_partitions() -> None:
    async with stocked() as (shop, _):
        assert await shop.put_location("back", sellable=False) in await shop.list_locations()
        await shop.transfer({B: 1, C: 1}, "main", "back")
        with pytest.raises(errors.ItemNotEmpty):
            await shop.delete_location("back")
        await shop.transfer({B: 1, C: 1}, "back", "main")
        await shop.delete_location("back")
        assert [len(await each.list_locations()) for each in shop.partitions] == [1, 1, 1]


@on_one_loop
async def test_reservation_id_encodes_its_partition() -> None:
    async with stocked() as (shop, _):
        with pytest.raises(KeyError):
            async with shop.hold({B: 5}):
                raise KeyError
        held = [await shop.reserve(lines, idempotency_key="k") for lines in shop.split(ORDER)]
        assert await shop.reserve({C: 3}, idempotency_key="k") == held[0]
        assert set(await all_rows(partial(shop.list_reservations, "held"), 1)) == set(held)
        assert await all_rows(partial(shop.list_reservations, sku=C), 1) == [held[0]]
        for mixed_up in (shop.release(1), shop.partition(C).release(held[0])):
            with pytest.raises(errors.UnknownReservation):
                await mixed_up
        for each in held:
            await shop.fulfill(await shop.commit(await shop.extend(each)))
        assert await stock(shop) == SOLD


@pytest.mark.parametrize("limit", [1, 7, 1_000])
@on_one_loop
async def test_lists_are_merged_across_partitions(limit: int) -> None:
    async with stocked() as (shop, _):
        await shop.execute([calls.set_reorder_point(sku, reorder_point=10) for sku in SKUS])
        for listing in (
            shop.list_items,
            shop.list_levels,
            shop.list_low_stock,
            shop.list_reorder_points,
        ):
            assert [each.sku for each in await all_rows(listing, limit)] == SKUS
        for sku in SKUS:
            await anyio.sleep(0.01)  # Give each shipment a distinct time.
            await shop.ship({sku: 1})
        oldest = [each.sku for each in await all_rows(shop.ledger, limit)]
        assert (sorted(oldest[:20]), oldest[20:]) == (SKUS, SKUS)
        rows = await all_rows(partial(shop.ledger, newest_first=True), limit)
        newest = [each.sku for each in rows]
        assert (newest[:20], sorted(newest[20:])) == (SKUS[::-1], SKUS)


async def test_watch_resumes_from_every_token() -> None:
    async def take(watch: Any, count: int) -> list[Change]:
        found: list[Change] = []
        while len(found) < count:
            if isinstance(change := await anext(watch), Change):
                found.append(change)
        return found

    async with stocked() as (shop, clusters):
        watch = shop.watch()
        await anext(watch)
        held = {await shop.reserve({sku: 1}) for sku in SKUS[:6]}
        changes = await take(watch, 6)
        assert {each.subject for each in changes} == held
        for done, change in enumerate(changes, 1):
            rest = await take(shop.watch(after=change.token), 6 - done)
            assert {each.subject for each in changes[:done] + rest} == held
        items = await take(shop.watch(after=0, kinds=iter(["put_item"])), 3)
        assert sorted(item.sku for each in items for item in each.subjects) == SKUS
        cut(clusters[0])
        await shop.ship({C: 1})
        assert (await take(watch, 1))[0].kind == "ship"


@on_one_loop
async def test_watch_reports_which_operation_each_line_belongs_to() -> None:
    async with stocked() as (shop, _):
        watch = shop.watch(kinds=["receive"])
        await anext(watch)
        await shop.execute([calls.receive({A: n, B: n}, reference=f"PO-{n}") for n in (1, 2)])
        found: list[tuple[str, str | None, int]] = []
        for _ in range(2):
            while not isinstance(change := await anext(watch), Change):
                pass
            found += [(each.sku, each.reference, each.delta) for each in change.entries]
        assert sorted(found) == sorted((sku, f"PO-{n}", n) for sku in (A, B) for n in (1, 2))


@in_real_time
async def test_export_and_import_move_an_inventory_into_partitions(tmp_path: Path) -> None:
    with InventoryStore() as store:
        skus = [*SKUS, *map(str.lower, SKUS)][10:30]
        store.execute([calls.put_location("back"), *map(calls.put_item, skus)])
        store.receive(dict.fromkeys(skus, 3), location="back")
        async with memory_clusters() as clusters, client_of(clusters, timeout=60) as shop:
            for what, kind in (("items", "items"), ("levels", "set")):
                old, new = tmp_path / f"{what}.csv", tmp_path / "new.csv"
                store.export(old, what=what)
                assert (await shop.import_file(old, kind=kind)).applied == 20
                await shop.export(new, what=what)
                assert without_time(new) == without_time(old)
            assert (await shop.digest()).value == store.digest().value


async def test_interrupted_import_applies_each_line_once(tmp_path: Path) -> None:
    path = tmp_path / "lines.csv"
    path.write_text("reference,sku,quantity\n" + "".join(f"r,{s},{n}\n" for s, n in ORDER.items()))
    async with stocked() as (shop, _):
        assert (await shop.import_file(path, kind="orders")).applied == 3
        assert (await shop.import_file(path, kind="orders")).replayed == 3
        before(shop, C, Receive, lambda: 1 / 0)
        with pytest.raises(ZeroDivisionError):
            await shop.import_file(path, kind="receive")
        assert not (await shop.import_file(path, kind="receive")).errors
        assert await stock(shop) == UNSOLD


@on_one_loop
async def test_calls_unsupported_with_partitions_are_rejected() -> None:
    async with stocked() as (shop, _):
        for call in (
            lambda: shop.reserve(ORDER),
            lambda: shop.reserve({A: 1}, reference="distinv:order:1"),
            lambda: shop.ship({A: 1}, idempotency_key="distinv:1"),
            lambda: shop.delete_item("distinv:partition"),
            lambda: shop.execute([calls.ship({A: 1}), calls.receive({B: 1})]),
            lambda: shop.execute([calls.ship({A: 1}, reference="x"), calls.ship({B: 1})]),
            lambda: shop.execute([calls.set_on_hand(sku, 1, if_on_hand=10) for sku in ORDER]),
            lambda: shop.reverse(3),
            shop.open_count,
            shop.list_counts,
            lambda: shop.level(A, min_seq=1),
            lambda: shop.ledger(since=1),
            lambda: shop.ledger(after=1),
            lambda: shop.ledger(after='{"9": null}'),
            lambda: shop.watch(after=1),
            lambda: shop.resolve("s0000000000000001:1"),
            lambda: shop.import_file("lines.csv", kind="receive", on_error="skip"),
        ):
            with pytest.raises(errors.InvalidRequest, match=r"partition|distinv:"):
                await call()
        with pytest.raises(errors.ConfigError):
            LiveStock(shop)
        assert await stock(shop) == UNSOLD
