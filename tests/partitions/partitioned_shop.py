"""Test helpers: three in-memory partitions, and a hook that runs between the steps of a call."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any

import pytest

from distinv import PartitionedClient, calls
from distinv.api.backend import backend_of
from distinv.partitions.routing import partition_number
from distinv.testing import MemoryCluster

SKUS = [f"SKU-{number:02}" for number in range(20)]
A, B, C = (next(sku for sku in SKUS if partition_number(sku, 3) == n) for n in (1, 2, 3))
ORDER = {C: 3, A: 1, B: 2}
UNSOLD = [(10, 10), (10, 10), (10, 10)]
SOLD = [(9, 9), (8, 8), (7, 7)]

in_real_time = pytest.mark.parametrize("anyio_backend", ["asyncio", "trio"])
"""Marker for tests with file I/O, during which a virtual clock would advance by hours."""
on_one_loop = pytest.mark.parametrize("anyio_backend", ["asyncio"], indirect=True)
"""Marker for tests without timeouts, cancellation or tasks that other tests do not cover."""


@asynccontextmanager
async def memory_clusters(count: int = 3, **settings: Any) -> AsyncIterator[list[MemoryCluster]]:
    async with AsyncExitStack() as stack:
        yield [
            await stack.enter_async_context(MemoryCluster(1, name=f"shop-{number}", **settings))
            for number in range(1, count + 1)
        ]


def client_of(
    clusters: list[MemoryCluster], timeout: float = 2, **settings: Any
) -> PartitionedClient:
    return PartitionedClient([each.client(timeout=timeout, **settings) for each in clusters])


@asynccontextmanager
async def stocked(**settings: Any) -> AsyncIterator[tuple[PartitionedClient, list[MemoryCluster]]]:
    """Yield a client and its clusters, with ten units of each SKU in stock."""
    async with memory_clusters(**settings) as clusters, client_of(clusters) as shop:
        await shop.execute([calls.put_item(sku) for sku in SKUS])
        await shop.receive(dict.fromkeys(SKUS, 10))
        yield shop, clusters


async def stock(shop: PartitionedClient) -> list[tuple[int, int]]:
    """Return the on-hand and available quantities of one SKU from each partition."""
    return [(level.on_hand, level.available) for level in await shop.levels([A, B, C])]


def before(shop: PartitionedClient, sku: str, kind: type, act: Callable[[], Any]) -> None:
    """Call `act` once, just before the next `kind` operation is sent to the partition of `sku`."""
    backend = backend_of(shop.partition(sku))
    send = backend.send

    async def command(call: Any, timeout: float | None) -> Any:
        if isinstance(call.operations[0], kind):
            del backend.send
            if isinstance(acting := act(), Awaitable):
                await acting
        return await send(call, timeout)

    backend.send = command


def cut(cluster: MemoryCluster) -> None:
    cluster.cut(*cluster.servers)
