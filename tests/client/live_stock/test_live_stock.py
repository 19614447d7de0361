"""`LiveStock` matches the servers, whatever changes during and after loading."""

import asyncio
from contextlib import suppress
from random import Random

import anyio
import pytest
from attrs import evolve
from support.polling import eventually
from support.sweeps import sweep

from distinv import (
    ConfigError,
    InvalidRequest,
    LiveStock,
    NotFound,
    PermissionDenied,
    Rejected,
    Unavailable,
    UnknownItem,
    UnknownLocation,
    new_key,
)
from distinv.api import calls
from distinv.client import live
from distinv.credentials import make_claims
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.cluster import quick
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request):
    return jumping_clock(request.param)


def any_call(random):
    sku, place = random.choice("ABCDEF"), random.choice(["main", "main", "back"])
    lines = {sku: random.randint(1, 3)}
    return random.choice(
        [
            calls.put_item(
                sku, name=str(random.random()), attributes={"ean": random.randint(1, 3)}
            ),
            calls.delete_item(sku),
            calls.put_location("back", sellable=random.random() < 0.7),
            calls.delete_location("back"),
            calls.receive(lines, location=place),
            calls.ship(lines, location=place),
            calls.set_on_hand(sku, random.choice([0, 0, 4]), location=place, force=True),
            calls.transfer(lines, "main", "back"),
            calls.reserve(lines, ttl=1, location=place),
            random.choice([calls.commit, calls.release, calls.fulfill])(random.randint(1, 4)),
            calls.set_reorder_point(sku, reorder_point=random.choice([None, 2, 5])),
        ]
    )


async def trade(client, random, commands):
    for _ in range(commands):
        with suppress(Rejected, NotFound, InvalidRequest):
            await client.execute([any_call(random) for _ in range(random.choice([1, 1, 2]))])


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["trio"], indirect=True)
@pytest.mark.parametrize("seed", sweep(range(4), default=1))
async def test_live_stock_matches_servers_under_random_commands(seed, monkeypatch):
    monkeypatch.setattr("distinv.api.paging.PAGE_ROWS", 1)
    random = Random(seed)
    async with MemoryCluster(1) as shop, shop.client() as client:
        await trade(client, random, 80)
        async with LiveStock(client) as stock:
            for _ in range(5):
                await trade(client, random, 40)
                await anyio.sleep(2)  # Let reservations expire.
                items = await client.list_items()
                await stock.wait(items.as_of)
                assert stock.copy.find("", "all", 0, 9)[1] == list(items)
                assert list(stock.iter_levels()) == [
                    e for e in await client.list_levels() if e.on_hand
                ]
                free = {item.sku: await client.available(item.sku) for item in items}
                assert {sku: stock.available(sku) for sku in free} == free
                low = [each.sku for each in await client.list_low_stock() if each.available]
                for selection, skus in ("low", low), ("sold-out", [s for s in free if not free[s]]):
                    assert [item.sku for item in stock.copy.find("", selection, 0, 9)[1]] == skus
                assert stock.copy.scanned("2") == [i.sku for i in items if i.attributes["ean"] == 2]


@pytest.mark.slow
@pytest.mark.parametrize("lost", sweep([2, 3], default=1))
async def test_live_stock_starts_before_servers_and_survives_outage(lost):
    async with MemoryCluster() as shop, shop.client() as client:
        await client.execute([calls.put_item("MUG"), calls.receive({"MUG": 5})])
        for server in shop.servers:
            await shop.crash(server)
        async with shop.client() as reader, LiveStock(reader) as stock:
            with pytest.raises(Unavailable):
                await stock.wait(timeout=15)
            await shop.start(*shop.servers)
            await eventually(lambda: stock.is_current)
            for server in shop.servers[:lost]:
                await shop.crash(server)
            await eventually(lambda: not stock.is_current)
            await anyio.sleep(20)
            assert (stock.available("MUG"), stock.is_current) == (5, False)
            await shop.start(*shop.servers[:lost])
            await stock.wait((await client.ship({"MUG": 1})).seq)
            assert stock.level("MUG").on_hand == 4
            await eventually(lambda: stock.is_current)
            with pytest.raises(UnknownItem):
                stock.available("CUP")
            with pytest.raises(UnknownLocation):
                stock.level("MUG", "roof")


@pytest.mark.slow
async def test_live_stock_reloads_when_too_far_behind():
    config = evolve(quick(), limits=evolve(quick().limits, watch_commands=4))
    async with (
        MemoryCluster(1, config=config) as shop,
        shop.client() as client,
        LiveStock(client) as stock,
    ):
        await stock.wait()
        first = stock.copy
        async with anyio.create_task_group() as group:
            for number in range(50):
                group.start_soon(client.put_item, f"sku-{number}")
        await stock.wait(50)
        assert stock.copy is not first
        assert len(stock.copy.items) == 50


@pytest.mark.slow
async def test_live_stock_raises_while_credential_is_revoked():
    key = new_key()
    credential = make_credential(key, make_claims("page", "read"))
    async with (
        MemoryCluster(1, key=key) as shop,
        shop.client() as boss,
        shop.client("page", key=credential) as reader,
        LiveStock(reader) as stock,
    ):
        await eventually(lambda: stock.is_current)
        await boss.revoke_credentials("page")
        with pytest.raises(PermissionDenied, match="revoked"):
            await stock.wait(1)
        await boss.allow_credentials("page")
        await eventually(lambda: stock.is_current)


@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_asyncio_cancellation_propagates_unchanged_from_live_stock():
    async def cancelled_inside():
        try:
            async with shop.client() as client, LiveStock(client) as stock:
                await stock.wait()
                asyncio.current_task().cancel("Ctrl-C")
                await anyio.sleep_forever()
        except asyncio.CancelledError as error:
            return error.args

    async with MemoryCluster(1) as shop:
        assert await asyncio.create_task(cancelled_inside()) == ("Ctrl-C",)


@pytest.mark.slow
async def test_live_stock_wait_fails_when_client_is_closed():
    """This mirrors the blocking client, whose copy runs until the client is closed."""
    async with MemoryCluster(1) as shop, anyio.create_task_group() as group:
        async with shop.client() as client:
            stock = LiveStock(client)
            group.start_soon(stock._follow)
            await stock.wait()
        with pytest.raises(ConfigError, match="closed"):
            await stock.wait(1)


@pytest.mark.slow
async def test_available_at_one_location():
    async with MemoryCluster(1) as shop, shop.client() as client, LiveStock(client) as stock:
        await client.put_item("A")
        await client.put_location("damaged", sellable=False)
        await client.put_location("back")
        for location, quantity in (("main", 1), ("back", 2), ("damaged", 4)):
            receipt = await client.receive({"A": quantity}, location=location)
        await stock.wait(receipt.seq)
        found = [stock.available("A", location=each) for each in (None, "back", "damaged")]
        assert found == [3, 2, 0]
        with pytest.raises(UnknownLocation):
            stock.available("A", location="nowhere")


@pytest.mark.slow
async def test_live_stock_loads_reorder_points_and_follows_the_stock_at_a_location(monkeypatch):
    monkeypatch.setattr(live, "RECENT_ROWS", 0)
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        for sku in "ABC":
            await client.put_item(sku)
        await client.receive({"A": 5, "C": 5})
        await client.set_reorder_point("A", reorder_point=2)
        async with LiveStock(client) as stock:
            await stock.wait()
            assert stock.copy.reorder_points == {"A": 2}
            assert stock.copy.stocked("main") == ["A", "C"]
            await stock.wait((await client.adjust({"A": 1, "B": 1, "C": -5})).seq)
            assert stock.copy.stocked("main") == ["A", "B"]


async def test_live_stock_offers_the_kits_that_the_parts_make():
    async with MemoryCluster(1) as cluster, cluster.client() as client:
        await client.put_item("CAN")
        await client.put_item("CASE", components={"CAN": 24})
        async with LiveStock(client) as stock:
            await stock.wait((await client.receive({"CAN": 50})).seq)
            assert stock.available("CASE") == 2
            assert stock.available("CASE", locations=["main"], keep=3) == 1
            assert stock.copy.shortage("CASE", "main") is None
            case = await client.put_item("CASE", components={"CAN": 12}, reason="correction")
            await stock.wait(case.version)
            assert stock.available("CASE") == 4
