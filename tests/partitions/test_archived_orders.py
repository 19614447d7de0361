"""Archiving a partition never makes an interrupted order end with the wrong outcome."""

from typing import Any

import anyio
import pytest
from attrs import evolve
from partitioned_shop import ORDER, SOLD, A, B, C, before, client_of, on_one_loop, stock, stocked

from distinv import PartitionedClient, StorageError
from distinv.api.backend import backend_of
from distinv.config import SECOND, Limits
from distinv.inventory.protocol.commands import Fulfill
from distinv.inventory.protocol.history import fingerprint
from distinv.testing import MemoryCluster
from distinv.testing.cluster import quick
from distinv.testing.reference.archiving import archive_call

pytestmark = pytest.mark.anyio

SETTINGS: dict[str, Any] = {"config": evolve(quick(), limits=Limits(keys_kept_us=SECOND))}


async def archive(shop: PartitionedClient, cluster: MemoryCluster, sku: str) -> None:
    machine = cluster.servers[0].cluster._engine.machine
    last = machine.last_record(machine.seq)
    await anyio.sleep(2)
    await backend_of(shop.partition(sku)).send(archive_call(last.seq, fingerprint(last), 100), None)


@pytest.mark.slow
@on_one_loop
async def test_archived_sale_is_not_taken_for_an_aborted_order() -> None:
    async with stocked(**SETTINGS) as (shop, clusters):
        async with client_of(clusters) as till:
            before(till, C, Fulfill, lambda: 1 / 0)
            with pytest.raises((ZeroDivisionError, ExceptionGroup)):
                await till.ship(ORDER)
        await archive(shop, clusters[0], A)
        with pytest.raises(StorageError, match="archived"):
            await shop.finish_orders()
        assert (await stock(shop))[2] == (10, 7)


@pytest.mark.slow
@pytest.mark.parametrize("is_archived", [False, True])
@on_one_loop
async def test_reservation_of_a_caller_that_resumed_late_is_not_sold(is_archived: bool) -> None:
    async with stocked(**SETTINGS) as (shop, clusters):
        await shop.ship(ORDER)
        second = shop.partition(B)
        (sold,) = await second.list_reservations("fulfilled")
        if is_archived:
            await archive(shop, clusters[1], B)
        surplus = await second.reserve({B: 2}, reference=sold.reference)
        await second.commit(surplus)
        if is_archived:
            with pytest.raises(StorageError, match="archived"):
                await shop.finish_orders()
            await second.release(surplus)
        await shop.finish_orders()
        assert await stock(shop) == SOLD
