"""The values of `for_sale` agree with the servers' levels, whatever happens to the cluster."""

from collections import Counter
from contextlib import closing, suppress

import anyio
import pytest
from support.random_commands import LOCATIONS, OPENING, SKUS, RandomCommands
from support.sweeps import sweep

from distinv import (
    Cluster,
    HistoryMismatch,
    InvalidRequest,
    InventoryClient,
    LiveStock,
    NotFound,
    Rejected,
    calls,
)
from distinv.api.backend import backend_of
from distinv.api.calls import together
from distinv.runtime import driver
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.restore import restore
from distinv.testing.cluster import MemoryServer, quick
from distinv.transport.memory import MemoryNetwork
from distinv.wire.versions import NEWEST_PROTOCOL

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

ADDRESSES = [(f"127.0.0.{number}", 4747) for number in (1, 2, 3)]
OPTIONS = [{}, {"keep": 2}, {"locations": ["main"]}, {"locations": LOCATIONS, "keep": 1}]


@pytest.fixture
def anyio_backend(virtual_time):
    return virtual_time


class Commands(RandomCommands):
    """Adds kits, goods by weight, incoming goods, returns and carts that expire soon."""

    def draw(self, seq, now_us):
        if self.random.random() < 0.5:
            return super().draw(seq, now_us)
        pick, number = self.random.choice, self.random.randint
        here, there = self.random.sample(LOCATIONS, 2)
        kit = pick(["KIT", "GIFT"])
        parts = {part: number(1, 3) for part in self.random.sample([*SKUS, "TEA"], 2)}
        goods = {pick([*SKUS, "TEA"]): number(1, 15)}
        sold = {pick([*SKUS, "TEA", kit]): number(1, 3)}
        choices = [
            *[calls.put_item(kit, components=parts)] * 2,
            calls.put_item(kit, components={}),
            calls.delete_item(kit),
            calls.put_item(pick(SKUS), discontinued=pick([True, False, False])),
            calls.put_item("TEA", scale=pick([0, 1, 1])),
            calls.put_location(here, sellable=pick([True, True, False])),
            calls.reserve(sold, ttl=1, location=here),
            calls.ship(sold, location=here, reference="order"),
            calls.purchase(goods, location=here, happened=True),
            calls.take_back("order"),
            calls.expect(goods, location=here, reference=f"po-{seq % 3}"),
            calls.dispatch(goods, here, there, reference=f"po-{seq % 3}"),
            calls.close_incoming(f"po-{seq % 3}"),
            *[calls.receive(goods, location=here, reference=f"po-{seq % 3}")] * 3,
        ]
        return together(pick(choices).operations, None)


def expected_figures(items, places, levels, locations=None, keep=0):
    sellable = {place.name for place in places if place.sellable}
    counted = sellable if locations is None else sellable & set(locations)
    units = Counter()
    for level in levels:
        if level.location in counted:
            free = level.on_hand - level.reserved - level.committed
            free -= level.waiting + level.shortfall
            units[level.sku] += free - min(keep, max(free, 0))
    units = +units
    figures = {item.sku: units[item.sku] // 10**item.scale for item in items}
    for kit in items:
        if kit.components:
            figures[kit.sku] = min(units[part] // each for part, each in kit.components.items())
    return figures


class Reader:
    """Reads a stream now and then, and checks that each value is exactly the difference."""

    def __init__(self, stock, options):
        self.options = options
        self.stream = stock.for_sale(**options)
        self.expected = {}
        self.merged = {}

    def read(self):
        """Return the next value if there is one, without giving a cart the time to expire."""
        with closing(anext(self.stream)) as reading:
            try:
                reading.send(None)
            except StopIteration as ready:
                return ready.value
        return None

    def check(self, value, state):
        now = expected_figures(*state, **self.options)
        difference = dict(now.items() - self.expected.items())
        difference |= dict.fromkeys(self.expected.keys() - now.keys(), 0)
        assert value == (difference or None)
        self.expected = now
        self.merged |= value or {}
        assert self.merged == dict.fromkeys(self.merged, 0) | now


class Shop:
    def __init__(self, group, seed):
        self.group = group
        self.commands = Commands(seed, NEWEST_PROTOCOL)
        transport = MemoryNetwork().open_transport
        self.settings = {"transport": transport, "config": quick(), "servers": ADDRESSES}

    async def serve(self, folders):
        def make(server):
            bind = "{}:{}".format(*server.address)
            place = {"data_dir": server.name, "bind": bind, "expect": len(folders)}
            return Cluster("shop", **place, **self.settings)

        pairs = zip(folders, ADDRESSES, strict=False)
        self.servers = [MemoryServer(str(folder), address, make) for folder, address in pairs]
        for server in self.servers:
            await self.group.start(server.live)
        for server in self.servers:
            await server.cluster.ready()

    async def end(self):
        for server in self.servers:
            await server.end(orderly=False)

    def client(self):
        return InventoryClient("shop", timeout=60, **self.settings)

    async def trade(self, client, stock, readers, steps):
        for _ in range(steps):
            with suppress(Rejected, NotFound, InvalidRequest):
                call = self.commands.draw(stock.seq, driver.calendar_us())
                self.commands.saw(await backend_of(client).send(call, None))
            await compare(client, stock, self.commands.random.sample(readers, 2))
        await compare(client, stock, readers)


async def start_readers(client, stock):
    await anext(stock.for_sale())  # Wait until the copy is current.
    readers = [Reader(stock, options) for options in OPTIONS]
    await compare(client, stock, readers)
    return readers


async def compare(client, stock, readers):
    state = await settled_state(client, stock)
    for reader in readers:
        reader.check(reader.read(), state)


async def settled_state(client, stock):
    """Return the servers' items, locations and levels, as of the copy's position."""
    while True:
        await stock.catch_up()
        position = stock.copy.position
        state = await client.list_items(), await client.list_locations(), await client.list_levels()
        await stock.catch_up()
        if stock.copy.position == position:  # Otherwise, a cart has expired meanwhile.
            return state


@pytest.mark.parametrize("seed", sweep(range(12), default=1))
async def test_for_sale_matches_the_levels_despite_a_killed_leader_and_a_restore(seed, tmp_path):
    async with anyio.create_task_group() as group:
        shop = Shop(group, seed)
        await shop.serve([tmp_path / name for name in "abc"])
        async with shop.client() as client, LiveStock(client) as stock:
            await backend_of(client).send(OPENING, None)
            readers = await start_readers(client, stock)
            await shop.trade(client, stock, readers, 60)
            leader = max(shop.servers, key=lambda server: server.is_leader)
            await leader.end(orderly=False)
            backup = back_up(tmp_path / leader.name, tmp_path / "backup")
            await shop.trade(client, stock, readers, 60)
            await anyio.sleep(2)  # Let the last carts expire.
            await compare(client, stock, readers)
            await shop.end()
            restore(backup.path, tmp_path / "restored")
            await shop.serve([tmp_path / "restored"])
            for reader in readers:
                with pytest.raises(HistoryMismatch):
                    await anext(reader.stream)
        async with shop.client() as client, LiveStock(client) as stock:
            await client.put_location("back")
            readers = await start_readers(client, stock)
            await shop.trade(client, stock, readers, 40)
        await shop.end()
