"""Other clients automatically finish the orders of a crashed caller."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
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
    on_one_loop,
    stock,
    stocked,
)

from distinv import ConfigError, InsufficientStock, PartitionedClient
from distinv.api.backend import backend_of
from distinv.inventory.protocol.commands import Commit, Fulfill
from distinv.inventory.protocol.queries import ReservationsQuery
from distinv.partitions import abandoned
from distinv.partitions.abandoned import AbandonedOrders
from distinv.partitions.ordering import TTL_US
from distinv.testing import MemoryCluster

pytestmark = pytest.mark.anyio


@pytest.fixture
def frequent_scans(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the scan interval, because even virtual minutes cost real time for heartbeats."""
    monkeypatch.setattr(abandoned, "SCAN_INTERVAL_S", (1, 1))


async def crash(clusters: list[MemoryCluster], sku: str, kind: type) -> None:
    async with client_of(clusters) as till:
        before(till, sku, kind, lambda: 1 / 0)
        with pytest.raises((ZeroDivisionError, ExceptionGroup)):
            await till.ship(ORDER)


async def try_an_order(shop: PartitionedClient) -> None:
    with pytest.raises(InsufficientStock):
        await shop.ship(dict.fromkeys(SKUS, 11))


def scanner(shop: PartitionedClient) -> AbandonedOrders:
    return AbandonedOrders(lambda: backend_of(shop).requests(None), backend_of(shop).layout)


@asynccontextmanager
async def record_queries(shop: PartitionedClient, sku: str) -> AsyncIterator[list[Any]]:
    """Record the results of reservation queries sent to the partition of `sku`."""
    backend, answers = backend_of(shop.partition(sku)), []
    ask = backend.query

    async def record(request: Any) -> Any:
        answer = await ask(request)
        if isinstance(request.query, ReservationsQuery):
            answers.append(answer)
        return answer

    backend.query = record
    yield answers
    del backend.query


def test_scans_for_abandoned_orders_are_at_least_one_order_timeout_apart() -> None:
    assert min(abandoned.SCAN_INTERVAL_S) * 1e6 >= TTL_US


@pytest.mark.slow
@pytest.mark.usefixtures("frequent_scans")
@pytest.mark.parametrize(("sku", "expected"), [(A, UNSOLD), (C, SOLD)])
async def test_only_clients_that_sell_finish_abandoned_orders(sku: str, expected: object) -> None:
    async with stocked() as (reader, clusters):
        await crash(clusters, sku, Fulfill)
        await anyio.sleep(3)
        assert (await reader.level(C)).committed == 3
        async with client_of(clusters) as one, client_of(clusters) as other:
            await try_an_order(one)
            await try_an_order(other)
            await anyio.sleep(3)
        assert await stock(reader) == expected


@pytest.mark.slow
@on_one_loop
async def test_order_seen_by_only_one_scan_is_not_aborted() -> None:
    async with stocked() as (shop, _):
        before(shop, A, Fulfill, scanner(shop).scan)
        await shop.ship(ORDER)
        assert [each.state for each in await shop.partition(A).list_reservations()] == ["fulfilled"]


@pytest.mark.slow
async def test_abandoned_order_is_finished_as_partitions_come_back() -> None:
    async with stocked() as (shop, clusters):
        await crash(clusters, A, Fulfill)
        orders = scanner(shop)
        for down, blocked in ((0, [2, 3]), (2, [0, 3]), (None, [0, 0])):
            if down is not None:
                cut(clusters[down])
            await orders.scan()
            await orders.scan()
            if down is not None:
                clusters[down].heal()
            levels = await shop.levels([B, C], timeout=10)
            assert [each.committed for each in levels] == blocked
        assert await stock(shop) == UNSOLD


@pytest.mark.slow
@on_one_loop
async def test_scan_skips_reservations_known_not_to_belong_to_an_order() -> None:
    async with stocked() as (shop, clusters):
        await shop.commit(await shop.reserve({B: 1}))
        orders = scanner(shop)
        await orders.scan()
        await orders.scan()
        async with record_queries(shop, B) as answers:
            await orders.scan()
        assert [len(page) for page in answers] == [0, 0]
        await crash(clusters, C, Commit)
        await shop.commit(await shop.reserve({B: 1}))
        await orders.scan()
        await orders.scan()
        assert await stock(shop) == [(10, 10), (10, 8), (10, 10)]


@pytest.mark.slow
@on_one_loop
async def test_unfinishable_order_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    async with stocked() as (shop, _):
        await shop.partition(B).reserve({B: 1}, reference=f"distinv:order:{'0' * 32}:3:1")
        orders = scanner(shop)
        for _ in range(4):
            await orders.scan()
        assert caplog.text.count("restored from a backup") == 1
        assert (await shop.level(B)).reserved == 1


@pytest.mark.slow
async def test_closed_client_rejects_orders() -> None:
    async with stocked() as (shop, _):
        pass
    with pytest.raises(ConfigError):
        await shop.ship(ORDER)
