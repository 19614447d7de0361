"""A cluster buys, moves and sells at random, and agrees with a tally that shares none of its code.

On the way, the leader is killed, the history is archived, and a backup is restored.
"""

from collections import Counter
from itertools import product
from random import Random

import anyio
import pytest
from attrs import define, evolve
from support.file_cluster import FileCluster, running
from support.polling import eventually
from support.sweeps import sweep

from distinv import AnswerNeeded, InsufficientStock, calls
from distinv.model import TRANSIT
from distinv.runtime.maintenance.download import download_backup
from distinv.runtime.maintenance.ledger_archive import archive_cluster
from distinv.runtime.maintenance.restore import restore
from distinv.testing import MemoryCluster
from distinv.testing.cluster import quick

SKUS = ("MUG", "CUP")
LOCATIONS = ("main", "hamburg")
STEPS = 40


@pytest.fixture
def anyio_backend(virtual_time):
    return virtual_time


@define
class Record:
    location: str
    source: str | None
    outstanding: Counter


async def after_any_count(method, *arguments, **options):
    """Book an arrival. The tally's counts never include goods that are on the way."""
    try:
        await method(*arguments, **options)
    except AnswerNeeded as error:
        _included, later = error.questions[0].answers
        await method(*arguments, **later.added_to(options))


class Trader:
    """Makes random calls, and predicts from its own tally which of them are accepted."""

    def __init__(self, seed):
        self.random = Random(seed)
        self.client = None
        self.shelves = Counter()
        self.records = {}
        self.preorders = {}
        self.accepted = Counter()
        self.refused = Counter()
        self.steps = 0

    def incoming(self, sku, location):
        records = [each for each in self.records.values() if each.location == location]
        return sum(record.outstanding[sku] for record in records)

    def unclaimed(self, sku, location):
        waiting = [units for key, units in self.preorders.values() if key == (sku, location)]
        return self.shelves[sku, location] - sum(waiting)

    def projected(self, sku, location):
        return self.unclaimed(sku, location) + self.incoming(sku, location)

    async def attempt(self, name, call, *, fits):
        """Return the result of a call that fits, or None after its refusal."""
        if fits:
            self.accepted[name] += 1
            return await call
        self.refused[name] += 1
        with pytest.raises(InsufficientStock):
            await call
        return None

    async def buy(self, sku, location, units):
        lines = Counter({self.random.choice(SKUS): 3})
        lines[sku] += 2 * units
        reference = f"PO-{self.steps}"
        await self.client.expect(lines, reference=reference, location=location)
        self.records[reference] = Record(location, None, lines)

    async def dispatch(self, sku, source, units):
        (destination,) = set(LOCATIONS) - {source}
        reference = f"truck-{self.steps}"
        call = self.client.dispatch({sku: units}, source, destination, reference=reference)
        if await self.attempt("dispatch", call, fits=units <= self.unclaimed(sku, source)):
            self.shelves[sku, source] -= units
            self.records[reference] = Record(destination, source, Counter({sku: units}))

    async def receive(self, _sku, _location, units):
        if not self.records:
            return
        reference, record = self.random.choice(list(self.records.items()))
        sku = self.random.choice(list(record.outstanding))
        if record.source:  # Only a supplier can deliver too much.
            units = min(units, record.outstanding[sku])
        await after_any_count(self.client.receive, {sku: units}, against=reference)
        self.shelves[sku, record.location] += units
        record.outstanding -= Counter({sku: units})
        if not record.outstanding:
            del self.records[reference]

    async def close(self, *_):
        if not self.records:
            return
        reference = self.random.choice(list(self.records))
        record = self.records.pop(reference)
        goods = self.random.choice(["lost", "returned"]) if record.source else None
        await after_any_count(self.client.close_incoming, reference, goods=goods)
        if goods == "returned":
            for sku, units in record.outstanding.items():
                self.shelves[sku, record.source] += units

    async def preorder(self, sku, location, units):
        projected = self.projected(sku, location)
        units = max(1, self.random.choice([units, units, projected, projected + 1]))
        call = self.client.backorder({sku: units}, location=location, at_most="incoming")
        if order := await self.attempt("preorder", call, fits=units <= projected):
            self.preorders[order.id] = (sku, location), units

    async def end_preorder(self, *_):
        if not self.preorders:
            return
        number = self.random.choice(list(self.preorders))
        key, units = self.preorders.pop(number)
        if units <= self.shelves[key]:
            await self.client.fulfill(number)
            self.shelves[key] -= units
        else:
            await self.client.release(number)

    async def count(self, sku, location, units):
        found = max(0, self.shelves[sku, location] + units - 3)
        await self.client.set_on_hand(sku, found, location=location, reason="count", force=True)
        self.shelves[sku, location] = found

    async def trade(self):
        weights = {
            self.buy: 2,
            self.dispatch: 4,
            self.receive: 6,
            self.close: 1,
            self.preorder: 3,
            self.end_preorder: 2,
            self.count: 2,
        }
        for action in self.random.choices(list(weights), list(weights.values()), k=STEPS):
            self.steps += 1
            sku, location = self.random.choice(SKUS), self.random.choice(LOCATIONS)
            await action(sku, location, self.random.randint(1, 6))
            await self.compare()

    async def compare(self):
        levels = {(each.sku, each.location): each async for each in self.client.iter_levels()}
        for key in product(SKUS, LOCATIONS):
            level = levels.get(key) or await self.client.level(*key)
            expected = self.shelves[key], self.incoming(*key), self.projected(*key)
            assert (level.on_hand, level.incoming, level.projected) == expected
        for sku in SKUS:
            on_trucks = sum(each.outstanding[sku] for each in self.records.values() if each.source)
            level = levels.get((sku, TRANSIT))
            assert (level.on_hand if level else 0) == on_trucks
        found = {}
        for record in (await self.client.list_incoming()).items:
            outstanding = +Counter({line.sku: line.outstanding for line in record.lines})
            found[record.reference] = Record(record.location, record.source, outstanding)
        assert found == self.records


@pytest.mark.anyio
@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(10), default=1))
async def test_cluster_agrees_with_the_tally(seed, tmp_path):
    config = quick()
    config = evolve(config, limits=evolve(config.limits, keys_kept_us=1))  # To archive at once.
    trader = Trader(seed)
    async with MemoryCluster(3, config=config) as cluster, cluster.client() as client:
        trader.client = client
        await client.execute([*map(calls.put_item, SKUS), calls.put_location("hamburg")])
        await trader.trade()

        leader = await cluster.leader()
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(trader.trade)
            await eventually(lambda: trader.steps > STEPS + 5)
            await cluster.crash(leader)
            assert trader.steps < 2 * STEPS, "the leader must die while the trader is at work"
        await cluster.start(leader)

        last = await client.put_item("MUG", name="Blue mug")
        assert await archive_cluster(client, last.version, tmp_path / "archive")
        await trader.trade()
        await cluster.converged()
        await download_backup(client, tmp_path / "backup")

    restore(tmp_path / "backup", tmp_path / "node-0")
    restored = FileCluster(tmp_path, expect=1, config=config)
    async with running(restored.server(0)), restored.client() as trader.client:
        await trader.compare()
        await trader.trade()
    assert set(trader.accepted) == set(trader.refused) == {"dispatch", "preorder"}
