"""Orders whose caller has crashed are finished by other clients, without being asked to."""

from __future__ import annotations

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
    stock,
    stocked,
)

from distinv import ConfigError, InsufficientStock, PartitionedClient
from distinv.api.backend import backend_of
from distinv.inventory.protocol.commands import Commit, Fulfill
from distinv.inventory.protocol.queries import AskReservations
from distinv.partitions import abandoned
from distinv.partitions.abandoned import AbandonedOrders
from distinv.partitions.ordering import TTL_US
from distinv.testing import MemoryCluster

pytestmark = pytest.mark.anyio


@pytest.fixture
def often(monkeypatch: pytest.MonkeyPatch) -> None:
    """Servers send heartbeats also while the clock jumps, so minutes are not free."""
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
async def questions_to(shop: PartitionedClient, sku: str) -> AsyncIterator[list[Any]]:
    """The answers to questions about reservations."""
    backend, answers = backend_of(shop.partition(sku)), []
    ask = backend.ask

    async def record(question: Any) -> Any:
        answer = await ask(question)
        if isinstance(question.query, AskReservations):
            answers.append(answer)
        return answer

    backend.ask = record
    yield answers
    del backend.ask


def test_two_scans_are_further_apart_than_an_order_may_take() -> None:
    assert min(abandoned.SCAN_INTERVAL_S) * 1e6 >= TTL_US


@pytest.mark.usefixtures("often")
@pytest.mark.parametrize(("sku", "expected"), [(A, UNSOLD), (C, SOLD)])
async def test_sellers_finish_it_and_readers_do_not(sku: str, expected: object) -> None:
    async with stocked() as (reader, clusters):
        await crash(clusters, sku, Fulfill)
        await anyio.sleep(3)
        assert (await reader.level(C)).committed == 3
        async with client_of(clusters) as one, client_of(clusters) as other:
            await try_an_order(one)
            await try_an_order(other)
            await anyio.sleep(3)
        assert await stock(reader) == expected


async def test_an_order_that_one_scan_has_seen_is_left_alone() -> None:
    async with stocked() as (shop, _):
        before(shop, A, Fulfill, scanner(shop).look)
        await shop.ship(ORDER)
        assert [each.state for each in await shop.partition(A).list_reservations()] == ["fulfilled"]


async def test_it_is_finished_where_it_can_be_and_in_the_rest_later() -> None:
    async with stocked() as (shop, clusters):
        await crash(clusters, A, Fulfill)
        orders = scanner(shop)
        for down, blocked in ((0, [2, 3]), (2, [0, 3]), (None, [0, 0])):
            if down is not None:
                cut(clusters[down])
            await orders.look()
            await orders.look()
            if down is not None:
                clusters[down].heal()
            levels = await shop.levels([B, C], timeout=10)
            assert [each.committed for each in levels] == blocked
        assert await stock(shop) == UNSOLD


async def test_the_applications_reservations_are_not_read_again_and_again() -> None:
    async with stocked() as (shop, clusters):
        await shop.commit(await shop.reserve({B: 1}))
        orders = scanner(shop)
        await orders.look()
        await orders.look()
        async with questions_to(shop, B) as answers:
            await orders.look()
        assert [len(page) for page in answers] == [0, 0]
        await crash(clusters, C, Commit)
        await shop.commit(await shop.reserve({B: 1}))
        await orders.look()
        await orders.look()
        assert await stock(shop) == [(10, 10), (10, 8), (10, 10)]


async def test_one_that_cannot_be_finished_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    async with stocked() as (shop, _):
        await shop.partition(B).reserve({B: 1}, reference=f"distinv:order:{'0' * 32}:3:1")
        orders = scanner(shop)
        for _ in range(4):
            await orders.look()
        assert caplog.text.count("restored from a backup") == 1
        assert (await shop.level(B)).reserved == 1


async def test_a_closed_client_starts_nothing() -> None:
    async with stocked() as (shop, _):
        pass
    with pytest.raises(ConfigError):
        await shop.ship(ORDER)
