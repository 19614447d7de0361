"""Multi-partition orders against complete in-memory servers."""

import anyio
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
    cut,
    on_one_loop,
    stock,
    stocked,
)

from distinv import (
    FinishReport,
    IdempotencyKeyReused,
    InsufficientStock,
    OutcomeUnknown,
    Shortage,
    StorageError,
    Unavailable,
    UnknownItem,
    new_key,
)
from distinv.api.backend import backend_of
from distinv.credentials import make_claims
from distinv.inventory.protocol.commands import Commit, Fulfill, Release, Ship
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio


@pytest.mark.slow
@on_one_loop
async def test_single_partition_order_is_one_command() -> None:
    async with stocked() as (shop, clusters):
        seq = (await shop.level(B)).as_of
        cut(clusters[0])
        cut(clusters[2])
        backend_of(shop.partition(B)).query = None  # Any query would fail.
        receipt = await shop.ship({B: 1})
        assert receipt.seq == seq + 1
        assert await shop.resolve(receipt.idempotency_key) == receipt


@pytest.mark.slow
async def test_unknown_outcome_in_one_partition_can_be_resolved() -> None:
    async with stocked() as (shop, clusters):
        before(shop, B, Ship, lambda: cut(clusters[1]))
        with pytest.raises(OutcomeUnknown) as unknown:
            await shop.ship({B: 1})
        clusters[1].heal()
        sold = await shop.resolve(unknown.value.idempotency_key, timeout=10) is not None
        assert await shop.available(B) == 10 - sold


@pytest.mark.slow
async def test_order_is_sold_once_when_a_till_retries_with_the_same_key() -> None:
    key = new_key()
    credential = make_credential(key, make_claims("till", "till"))
    async with stocked(key=key) as (_, clusters), client_of(clusters, key=credential) as till:
        first = await till.purchase(ORDER, reference="17", note="gift", idempotency_key="k")
        assert [(each.sku, each.on_hand) for each in first.levels] == [(C, 7), (A, 9), (B, 8)]
        assert (first.seq, first.replayed, first.reservations) == (0, False, ())
        again = await till.purchase(ORDER, reference="17", idempotency_key="k")
        assert (again.levels, again.at, again.replayed) == (first.levels, first.at, True)
        assert set((await till.resolve("k")).levels) == set(first.levels)
        for other in ({A: 1}, {C: 3}, {B: 2, C: 3}, {**ORDER, C: 4}):
            with pytest.raises(IdempotencyKeyReused):
                await till.purchase(other, reference="17", idempotency_key="k")
        lines = await till.ledger(reference="17")
        assert [(each.reason, each.note) for each in lines] == [("sold", "gift")] * 3
        assert await till.finish_orders() == FinishReport(0, 0)
        assert not await till.list_reservations()
        assert await stock(till) == SOLD


@pytest.mark.slow
@on_one_loop
async def test_rejected_order_lists_all_shortages_and_does_not_use_up_its_key() -> None:
    async with stocked() as (shop, _):
        for short in ([A, C], [B, C], [C], [C]):
            with pytest.raises(InsufficientStock) as rejected:
                await shop.ship(ORDER | dict.fromkeys(short, 11), idempotency_key="k")
            assert list(rejected.value.shortages) == [
                Shortage(sku, "main", 11, 10) for sku in short
            ]
        with pytest.raises(UnknownItem):
            await shop.ship({**ORDER, A: 11, "nothing": 1})
        assert await stock(shop) == UNSOLD
        assert await shop.resolve("k") is None
        await shop.receive({C: 1})
        assert not (await shop.ship(ORDER | {C: 11}, idempotency_key="k")).replayed


@pytest.mark.slow
@pytest.mark.parametrize("key", [None, "k"])
async def test_order_aborted_by_finish_orders_starts_over(key: str | None) -> None:
    async with stocked() as (shop, _):

        async def finish() -> None:
            assert await shop.finish_orders() == FinishReport(sold=0, released=1)
            assert await stock(shop) == UNSOLD

        before(shop, A, Fulfill, finish)
        await shop.ship(ORDER, idempotency_key=key)
        assert await stock(shop) == SOLD


async def test_finish_orders_completes_an_order_sold_just_before_it_would_abort() -> None:
    async with stocked() as (shop, _):
        before(shop, A, Fulfill, lambda: 1 / 0)  # The caller crashes before deciding.
        with pytest.raises(ZeroDivisionError):
            await shop.ship(ORDER)
        before(shop, A, Release, lambda: shop.partition(A).fulfill(1))  # A late decision.
        assert await shop.finish_orders() == FinishReport(sold=1, released=0)
        assert await stock(shop) == SOLD


@pytest.mark.slow
async def test_outage_before_the_decision_sells_nothing() -> None:
    async with stocked() as (shop, clusters):
        before(shop, C, Commit, lambda: cut(clusters[2]))
        with pytest.raises(Unavailable):
            await shop.ship(ORDER)
        assert [each.available for each in await shop.levels([A, B])] == [10, 10]
        with pytest.raises(Unavailable):
            await shop.finish_orders()
        clusters[2].heal()
        await shop.finish_orders(timeout=10)
        assert await stock(shop) == UNSOLD


@pytest.mark.slow
@pytest.mark.parametrize(("sku", "index"), [(A, 0), (C, 2)])
async def test_outage_at_or_after_the_decision_can_be_resolved(sku: str, index: int) -> None:
    async with stocked() as (shop, clusters):
        async with client_of(clusters) as till:
            before(till, sku, Fulfill, lambda: cut(clusters[index]))
            with pytest.raises(OutcomeUnknown) as unknown:
                await till.ship(ORDER)
        clusters[index].heal()
        found = await shop.resolve(unknown.value.idempotency_key, timeout=10)
        assert (found is None, await stock(shop)) == ((True, UNSOLD) if sku == A else (False, SOLD))


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "expected"), [(Commit, UNSOLD), (Fulfill, SOLD)])
async def test_cancelled_order_ends_its_reservations(kind: type, expected: object) -> None:
    async with stocked() as (shop, _):
        with anyio.CancelScope() as scope:
            before(shop, C, kind, scope.cancel)
            await shop.ship(ORDER)
        assert scope.cancelled_caught
        assert await stock(shop) == expected


@pytest.mark.slow
@on_one_loop
async def test_order_is_sold_even_if_its_key_was_reused_in_another_partition() -> None:
    async with stocked() as (shop, _):
        before(shop, C, Fulfill, lambda: shop.put_item(C, idempotency_key="k"))
        await shop.ship(ORDER, idempotency_key="k")
        assert await stock(shop) == SOLD


@pytest.mark.slow
@on_one_loop
async def test_finish_orders_raises_if_the_primary_reservation_is_lost() -> None:
    async with stocked() as (shop, _):
        await shop.fulfill(await shop.reserve({A: 1}))  # This reuses the id, as after a restore.
        await shop.partition(B).reserve({B: 1}, reference=f"distinv:order:{'0' * 32}:3:1")
        with pytest.raises(StorageError, match="restored from a backup"):
            await shop.finish_orders()
        assert (await shop.level(B)).reserved == 1
