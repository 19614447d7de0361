"""The result and side effects of a multi-partition call after a retry, timeout or failover."""

from contextlib import AsyncExitStack
from typing import Any

import anyio
import pytest
from partitioned_shop import ORDER, SOLD, UNSOLD, A, B, C, before, client_of, cut, stock, stocked

from distinv import (
    FinishReport,
    OutcomeUnknown,
    PartitionedClient,
    Unavailable,
    calls,
)
from distinv.api.backend import backend_of
from distinv.inventory.protocol.commands import Commit, Fulfill, Receive, Reserve
from distinv.testing import MemoryCluster, jumping_clock

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@pytest.fixture
def anyio_backend() -> tuple[str, dict[str, Any]]:
    return jumping_clock("asyncio")


def respond_at_deadline(shop: PartitionedClient, sku: str, kind: type, *, lost: bool) -> None:
    """Apply the next `kind` operation, but delay its response until the call's deadline."""
    backend = backend_of(shop.partition(sku))
    send = backend.send

    async def command(call: Any, timeout: float) -> Any:
        answer = await send(call, timeout)
        if isinstance(call.operations[0], kind):
            del backend.send
            await anyio.sleep(timeout + 0.001)  # virtual time
            if lost:
                raise OutcomeUnknown
        return answer

    backend.send = command


@pytest.mark.parametrize("retry_decides", [True, False])
async def test_order_succeeds_if_a_concurrent_retry_reserved_its_stock(retry_decides: bool) -> None:
    lines = {A: 1, B: 10}
    async with stocked() as (shop, _):

        async def overtake() -> None:
            await shop.finish_orders()
            before(shop, B if retry_decides else A, Fulfill, lambda: 1 / 0)
            with pytest.raises(ZeroDivisionError):
                await shop.ship(lines, idempotency_key="k")

        before(shop, B, Reserve, overtake)
        assert (await shop.ship(lines, idempotency_key="k")).replayed == retry_decides
        assert await stock(shop) == [(9, 9), (0, 0), (10, 10)]


async def test_retrying_a_sold_order_never_raises_unavailable() -> None:
    async with stocked() as (shop, clusters):
        await shop.ship(ORDER, idempotency_key="k")
        cut(clusters[2])
        with pytest.raises(OutcomeUnknown, match="is sold"):
            await shop.ship(ORDER, idempotency_key="k")
        with pytest.raises(Unavailable):
            await shop.ship(ORDER, idempotency_key="new")


@pytest.mark.parametrize("half_way", [True, False])
async def test_retrying_a_partly_or_fully_applied_update_never_raises_unavailable(
    half_way: bool,
) -> None:
    async with stocked() as (shop, clusters):
        if half_way:
            before(shop, C, Receive, lambda: cut(clusters[2]))
            with pytest.raises(OutcomeUnknown):
                await shop.receive(ORDER, idempotency_key="k")
        else:
            await shop.receive(ORDER, idempotency_key="k")
            cut(clusters[0])
        with pytest.raises(OutcomeUnknown, match="1, 2" if half_way else "2, 3"):
            await shop.receive(ORDER, idempotency_key="k")
        with pytest.raises(Unavailable):
            await shop.receive(ORDER, idempotency_key="new")


async def test_primary_reservation_is_released_if_the_response_is_lost() -> None:
    async with stocked() as (shop, _):
        respond_at_deadline(shop, A, Reserve, lost=True)
        with pytest.raises(Unavailable):
            await shop.ship(ORDER)
        assert await stock(shop) == UNSOLD


@pytest.mark.parametrize("lost", [True, False])
async def test_order_is_completed_if_it_is_sold_just_as_the_call_times_out(lost: bool) -> None:
    async with stocked() as (shop, _):
        respond_at_deadline(shop, A, Fulfill, lost=lost)
        assert not (await shop.ship(ORDER)).replayed
        assert await stock(shop) == SOLD


async def test_resending_undecided_order_with_its_key_finishes_it() -> None:
    async with stocked() as (shop, clusters):
        async with client_of(clusters) as till:
            before(till, A, Fulfill, lambda: cut(clusters[0]))
            with pytest.raises(OutcomeUnknown) as unknown:
                await till.ship(ORDER, idempotency_key="k")
        clusters[0].heal()
        assert await shop.resolve("k", timeout=10) is None
        assert (await shop.level(B)).committed == 2  # `resolve` cannot find them by key.
        assert "send it again" in str(unknown.value)
        await shop.ship(ORDER, idempotency_key="k")
        assert await stock(shop) == SOLD


@pytest.mark.parametrize(
    ("sku", "steps"), [(A, [Reserve, Fulfill]), (B, [Reserve, Commit, Fulfill])]
)
async def test_orders_survive_a_failover_at_each_step(sku: str, steps: list[type]) -> None:
    """The leader applies a step of one order and crashes before its response is delivered."""
    clusters = [MemoryCluster(3 if each == sku else 1, name=each) for each in (A, B, C)]
    failing = clusters[(A, B, C).index(sku)]
    async with AsyncExitStack() as stack:
        for cluster in clusters:
            await stack.enter_async_context(cluster)
        shop = await stack.enter_async_context(client_of(clusters))
        await shop.execute([calls.put_item(each) for each in ORDER])
        await shop.receive({each: 4 * len(steps) * units for each, units in ORDER.items()})

        async def sell(reference: str, keyed: bool) -> None:
            key = reference if keyed else None
            await shop.ship(ORDER, reference=reference, idempotency_key=key, timeout=20)
            sold = [(each.sku, -each.delta) for each in await shop.ledger(reference=reference)]
            assert sorted(sold) == sorted(ORDER.items())

        async def fail_over(step: type) -> None:
            leader, reached = await failing.leader(), anyio.Event()
            servers, network = {each.address for each in failing.servers}, failing.network
            applied = []

            def lose_answers() -> None:
                network.connects = lambda source, target: target in servers
                applied.append(leader.cluster.status().applied)
                reached.set()

            before(shop, sku, step, lose_answers)
            async with anyio.create_task_group() as orders:
                for number in range(4):
                    orders.start_soon(sell, f"{step.__name__}-{number}", number % 2 == 0)
                await reached.wait()
                await failing._until(
                    "the step is applied", lambda: leader.cluster.status().applied > applied[0]
                )
                del network.connects
                await failing.crash(leader)
            assert await failing.leader() is not leader
            await failing.start(leader)
            await failing.converged()

        for step in steps:
            await fail_over(step)
        assert await stock(shop) == [(0, 0)] * 3
        assert await shop.finish_orders() == FinishReport(0, 0)
