"""The page, the command line, warnings and partitions do not wait for the servers row by row."""

import sys
from argparse import Namespace
from contextlib import asynccontextmanager
from datetime import timedelta
from functools import partial
from types import SimpleNamespace

import anyio
import pytest
from support.round_trips import DistantCluster, check_growth
from support.web.asgi_shop import AsgiShop, running_page

from distinv import PartitionedClient, calls
from distinv.api import many_lists, query_builders
from distinv.api.backend import backend_of
from distinv.cli.inventory.queries import _named_levels
from distinv.cli.inventory.watch import _print_changes
from distinv.partitions.abandoned import AbandonedOrders
from distinv.partitions.finishing import order_reference
from distinv.web.page.goods.queued import QueuedMovement

pytestmark = [pytest.mark.anyio, pytest.mark.slow]
check = partial(check_growth, sizes=(10, 70), trips=0.15)


@asynccontextmanager
async def stocked(size):
    skus = [f"SKU-{number:03}" for number in range(size)]
    async with DistantCluster() as cluster, cluster.client() as client:
        await client.execute([calls.put_item(sku) for sku in skus])
        await client.receive(dict.fromkeys(skus, 100))
        yield cluster, client, skus


async def start_of_ledger(client):
    return (await client.ledger(limit=1)).items[0].at


async def test_undo_finds_the_count_of_a_long_sales_last_line():
    async def cost_at(size):
        async with stocked(size) as (cluster, client, skus):
            sale = await client.ship(dict.fromkeys(skus, 1))
            await client.set_on_hand(skus[-1], 50, force=True, reason="count")
            async with running_page(client) as (app, stock):
                shop = AsgiShop(cluster, client, stock, app)
                with cluster.measure() as cost:
                    response = await shop.post(f"/ui/undo?seq={sale.seq}")
        assert b'name="returned"' in response.body
        return cost

    await check(cost_at)


async def test_queued_booking_looks_for_counts_in_a_busy_ledger_and_many_stocktakes():
    async def cost_at(size):
        async with stocked(size) as (cluster, client, skus):
            time = await start_of_ledger(client)
            for _ in range(25):
                await client.ship(dict.fromkeys(skus, 1))
            counts = [await client.open_count() for _ in range(size // 5)]
            await anyio.sleep(1)
            await client.record_count(counts[-1].id, {skus[-1]: 3})
            movement = QueuedMovement(SimpleNamespace(client=client), time, skus, ["main"])
            with cluster.measure() as cost:
                assert await movement.has_later_count()
        return cost

    await check(cost_at)


async def test_rows_of_each_returns_every_row_once_and_a_page_at_a_time(monkeypatch):
    monkeypatch.setattr(many_lists, "_ROWS_UNDER_WAY", 100)
    async with stocked(60) as (_, client, skus):
        for start in range(0, 60, 10):
            await client.ship(dict.fromkeys(skus[start:], 1))
        ledgers = [partial(query_builders.ledger, sku=sku) for sku in skus]
        rows = many_lists.rows_of_each(backend_of(client), ledgers)
        batches = [[first, *rows.take_ready()] async for first in rows]
        expected = [entry for sku in skus for entry in await client.ledger(sku=sku)]
    found = [entry for batch in batches for _, entry in batch]
    assert sorted(found, key=lambda entry: entry.sku) == expected
    assert max(map(len, batches)) <= 100


async def test_levels_command_reads_the_past_of_many_skus():
    async def cost_at(size):
        async with stocked(size) as (cluster, client, skus):
            sale = await client.ship(dict.fromkeys(skus, 1))
            options = Namespace(
                sku=skus, location=None, at=sale.seq - 1, read="linearizable", partitions=None
            )
            with cluster.measure() as cost:
                levels = await _named_levels(client, options)
        assert [(level.sku, level.on_hand) for level in levels] == [(sku, 100) for sku in skus]
        return cost

    await check(cost_at)


async def test_watch_command_looks_up_the_units_of_a_backlog(monkeypatch, capsys):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)

    async def cost_at(size):
        async with stocked(size) as (cluster, client, skus):
            sales = [await client.ship({sku: 1}) for sku in skus]
            options = Namespace(kind=None, prefix="", location=None, json=False, progress=False)
            options.after = sales[0].seq - 1
            options.limit = size - 1
            with cluster.measure() as cost:
                await _print_changes(options, client)
        assert capsys.readouterr().out.count("SKU-") == size - 1
        return cost

    await check(cost_at)


async def test_batch_of_corrections_of_counted_sales():
    async def cost_at(size):
        async with stocked(size) as (cluster, client, skus):
            sales = [await client.ship({sku: 1}) for sku in skus]
            await client.execute(
                [calls.set_on_hand(sku, 99, force=True, reason="count") for sku in skus]
            )
            with cluster.measure() as cost:
                await client.execute(
                    [calls.reverse(sale.seq) for sale in sales], reason="correction"
                )
        return cost

    await check(cost_at)


async def test_batch_of_dated_counts_with_a_capitalized_reason():
    async def cost_at(size):
        async with stocked(size) as (cluster, client, skus):
            time = await start_of_ledger(client) + timedelta(seconds=1)
            await anyio.sleep(3)
            counts = [
                calls.set_on_hand(sku, 9, force=True, reason="Count", occurred_at=time)
                for sku in skus
            ]
            with cluster.measure() as cost:
                await client.execute(counts)
        return cost

    await check(cost_at)


async def scan_twice(shop):
    backend = backend_of(shop)
    scanner = AbandonedOrders(lambda: backend.requests(None), backend.layout)
    await scanner.scan()
    await scanner.scan()


@pytest.mark.parametrize("finish", [PartitionedClient.finish_orders, scan_twice])
async def test_partitions_finish_many_interrupted_orders(finish):
    async def cost_at(size):
        async with DistantCluster() as cluster, PartitionedClient([cluster.client()]) as shop:
            await shop.put_item("MUG")
            await shop.receive({"MUG": size})
            for number in range(size):
                reference = order_reference(f"{number:032x}", (1,))
                await shop.partition("MUG").reserve({"MUG": 1}, reference=reference)
            with cluster.measure() as cost:
                await finish(shop)
            assert (await shop.level("MUG")).available == size
        return cost

    await check(cost_at)
