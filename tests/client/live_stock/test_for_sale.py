"""`LiveStock.for_sale` yields every figure that changes, and only does the work for those."""

import gc
from concurrent.futures import ThreadPoolExecutor
from queue import Queue

import anyio
import pytest
from attrs import evolve
from support.polling import eventually

from distinv import (
    ConfigError,
    InvalidRequest,
    LiveStock,
    PermissionDenied,
    UnknownLocation,
    calls,
    new_key,
    sync,
)
from distinv.api import for_sale
from distinv.client import live
from distinv.credentials import make_claims
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.cluster import quick
from distinv.transport.memory import MemoryNetwork
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio

OPENING = [
    calls.put_location("back"),
    calls.put_item("MUG"),
    calls.put_item("GIFT", components={"MUG": 2}),
    calls.receive({"MUG": 7}),
]


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request):
    return jumping_clock(request.param)


@pytest.fixture
async def shop():
    async with MemoryCluster(1) as shop:
        yield shop


@pytest.fixture
async def client(shop):
    async with shop.client() as client:
        await client.execute(OPENING)
        yield client


@pytest.fixture
async def stock(client):
    async with LiveStock(client) as stock:
        yield stock


@pytest.fixture
async def stream(stock):
    stream = stock.for_sale()
    assert await anext(stream) == {"GIFT": 3, "MUG": 7}
    return stream


@pytest.fixture
def computed(monkeypatch):
    """Record the SKU of each figure that is computed."""
    skus, compute = [], for_sale.units_for_sale

    def recorded(stock, item, *options):
        skus.append(item.sku)
        return compute(stock, item, *options)

    monkeypatch.setattr(for_sale, "units_for_sale", recorded)
    return skus


async def assert_silent(stream):
    with anyio.move_on_after(2):
        pytest.fail(f"unexpected value: {await anext(stream)}")


async def test_for_sale_follows_parts_expiries_and_closed_locations(client, stream):
    await client.reserve({"MUG": 2}, ttl=1)
    assert await anext(stream) == {"GIFT": 2, "MUG": 5}
    assert await anext(stream) == {"GIFT": 3, "MUG": 7}
    await client.ship({"MUG": 1})
    assert await anext(stream) == {"MUG": 6}
    await client.put_location("main", sellable=False)
    assert await anext(stream) == {"GIFT": 0, "MUG": 0}


async def test_for_sale_subtracts_the_shortfall_and_backorders_of_other_locations(client, stock):
    await client.purchase({"MUG": 1}, location="back", happened=True)
    await client.backorder({"MUG": 2}, location="back")
    await stock.catch_up()
    assert await anext(stock.for_sale()) == {"GIFT": 2, "MUG": 4}
    assert await anext(stock.for_sale(keep=1)) == {"GIFT": 1, "MUG": 3}
    assert await anext(stock.for_sale(locations=["main", "main"])) == {"GIFT": 3, "MUG": 7}


async def test_for_sale_merges_changes_for_a_slow_reader(client, stock, stream):
    await client.ship({"MUG": 3})
    await stock.catch_up()
    await client.receive({"MUG": 2})
    await stock.catch_up()
    assert await anext(stream) == {"MUG": 6}
    await assert_silent(stream)


async def test_for_sale_yields_a_deleted_item_once_even_if_it_was_sold_out(client, stream):
    await client.put_item("CUP")
    assert await anext(stream) == {"CUP": 0}
    await client.delete_item("CUP")
    assert await anext(stream) == {"CUP": 0}
    await client.put_location("roof")
    await assert_silent(stream)


async def test_for_sale_follows_a_kit_and_its_part_that_swap_roles(client, stock, stream):
    await client.ship({"MUG": 7})
    await client.put_item("GIFT", components={})
    await client.put_item("MUG", components={"GIFT": 3})
    await client.receive({"GIFT": 6})
    await stock.catch_up()
    assert await anext(stream) == {"GIFT": 6, "MUG": 2}


async def test_for_sale_begins_with_an_empty_value_in_an_empty_catalog(shop):
    async with shop.client() as client, LiveStock(client) as stock:
        assert await anext(stock.for_sale()) == {}


async def test_for_sale_compares_everything_after_a_reload():
    config = evolve(quick(), limits=evolve(quick().limits, watch_commands=4))
    async with (
        MemoryCluster(1, config=config) as shop,
        shop.client() as client,
        LiveStock(client) as stock,
    ):
        await client.execute([*OPENING, calls.put_item("CUP")])
        await stock.catch_up()
        stream, old_copy = stock.for_sale(), stock.copy
        await anext(stream)
        async with anyio.create_task_group() as group:
            for _ in range(50):
                group.start_soon(client.put_item, "CUP")
            group.start_soon(client.execute, [calls.delete_item("GIFT"), calls.ship({"MUG": 1})])
        assert await anext(stream) == {"GIFT": 0, "MUG": 6}
        assert stock.copy is not old_copy


async def test_for_sale_computes_only_the_changed_item_and_its_kits(client, stock, computed):
    await client.execute([calls.put_item("CUP"), calls.put_item("SET", components={"CUP": 2})])
    await stock.catch_up()
    stream = stock.for_sale()
    await anext(stream)
    computed.clear()
    await client.ship({"MUG": 1})
    await anext(stream)
    assert sorted(computed) == ["GIFT", "MUG"]


async def test_for_sale_is_consistent_if_cancelled_amid_a_large_catalog(
    client, stock, computed, monkeypatch
):
    monkeypatch.setattr(for_sale, "_ITEMS_PER_UPDATE", 1)
    await eventually(lambda: stock.is_current)
    stream = stock.for_sale()
    with anyio.move_on_after(0):
        await anext(stream)
    assert len(computed) == 1
    await client.ship({"MUG": 5})
    await stock.catch_up()
    assert await anext(stream) == {"GIFT": 1, "MUG": 2}


async def test_abandoned_for_sale_leaves_nothing_behind(stock):
    async for _figures in stock.for_sale():
        assert len(stock.copy.outdated_by_reader) == 1
        break
    gc.collect()
    assert not stock.copy.outdated_by_reader


async def test_for_sale_outlasts_an_outage_and_never_begins_with_stale_stock(
    shop, client, stock, stream
):
    await shop.crash(shop.servers[0])
    await eventually(lambda: not stock.is_current)
    late = stock.for_sale()
    await assert_silent(late)
    await assert_silent(stream)
    await shop.start(*shop.servers)
    assert await anext(late) == {"GIFT": 3, "MUG": 7}
    await client.ship({"MUG": 1})
    assert await anext(stream) == {"MUG": 6}


async def test_for_sale_rejects_an_unknown_location_but_outlasts_a_deleted_one(client, stock):
    with pytest.raises(UnknownLocation, match="roof"):
        await anext(stock.for_sale(locations=["roof"]))
    stream = stock.for_sale(locations=["main", "back"])
    await anext(stream)
    await client.execute([calls.delete_location("back"), calls.ship({"MUG": 1})])
    assert await anext(stream) == {"MUG": 6}


@pytest.mark.parametrize("options", [{"keep": -1}, {"keep": 0.5}, {"locations": "main"}])
async def test_for_sale_rejects_invalid_arguments(stock, options):
    with pytest.raises(InvalidRequest):
        stock.for_sale(**options)


async def test_for_sale_raises_while_the_credential_is_revoked():
    key = new_key()
    async with (
        MemoryCluster(1, key=key) as shop,
        shop.client() as boss,
        shop.client("page", key=make_credential(key, make_claims("page", "read"))) as reader,
        LiveStock(reader) as stock,
    ):
        stream = stock.for_sale()
        await anext(stream)
        await boss.revoke_credentials("page")
        for each in stream, stock.for_sale():
            with pytest.raises(PermissionDenied):
                await anext(each)
        await boss.execute(OPENING)
        await boss.allow_credentials("page")
        await eventually(lambda: stock.is_current)
        assert await anext(stream) == {"GIFT": 3, "MUG": 7}


@pytest.mark.parametrize("closed", ["client", "stock"])
async def test_waiting_for_sale_fails_on_closing(client, stock, stream, closed):
    async with anyio.create_task_group() as group:
        group.start_soon({"client": client, "stock": stock}[closed].aclose)
        with pytest.raises(ConfigError):
            await anext(stream)


async def test_for_sale_needs_an_open_live_stock(client):
    with pytest.raises(ConfigError, match="not open"):
        LiveStock(client).for_sale()


def test_interrupted_blocking_for_sale_loses_no_value(monkeypatch):
    with MemoryCluster(1).blocking_client() as client:
        client.execute(OPENING)
        stock = sync.LiveStock(client)
        stream = stock.for_sale()
        assert next(stream) == {"GIFT": 3, "MUG": 7}
        client.ship({"MUG": 1})
        stock.catch_up()
        portal = client._backend.connection().portal
        call = portal.call

        def interrupted(*arguments):
            call(*arguments)  # Ctrl-C does not cancel the call in the loop.
            raise KeyboardInterrupt

        with monkeypatch.context() as patch:
            patch.setattr(portal, "call", interrupted)
            with pytest.raises(KeyboardInterrupt):
                next(stream)
        client.ship({"MUG": 1})
        stock.catch_up()
        assert next(stream) == {"GIFT": 2, "MUG": 5}


def test_blocking_for_sale_waits_for_servers_until_its_client_is_closed(monkeypatch):
    monkeypatch.setattr("distinv.sync.client._WAIT_PER_CALL_S", 0.001)
    waits, wait = Queue(), live.LiveStock._wait_for_figures

    async def announced(stock, changes):
        waits.put(None)
        await wait(stock, changes)

    monkeypatch.setattr(live.LiveStock, "_wait_for_figures", announced)
    transport = MemoryNetwork().open_transport
    client = sync.InventoryClient("shop", servers=["127.0.0.1:4747"], transport=transport)
    with ThreadPoolExecutor(1) as threads, client:
        value = threads.submit(next, sync.LiveStock(client).for_sale())
        for _ in range(2):
            waits.get(timeout=60)
    with pytest.raises(ConfigError):
        value.result()
