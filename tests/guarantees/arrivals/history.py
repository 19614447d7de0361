"""The random events of one history. The books are compared with the tally after each."""

from collections import Counter
from collections.abc import Iterable
from datetime import datetime, timedelta
from functools import partial
from itertools import count
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

from arrivals.clerk import BY_HAND, Clerk, Statistics
from arrivals.clock import SkippingClock
from arrivals.routes import FileRoute, HttpRoute, PageRoute, PythonRoute
from arrivals.tally import KIT, LOCATIONS, PARTS, SKUS, Goods, Record, Sale, Tally, with_kit
from distinv import InventoryClient, LiveStock, calls

_EVENTS = 24
_PAUSES_IN_MINUTES = (1, 1, 1, 2, 2, 3, 7, 20, 90, 800)


class Shop(NamedTuple):
    client: InventoryClient
    app: Any
    stock: LiveStock
    folder: Path
    clock: SkippingClock


class History:
    def __init__(self, seed: int, shop: Shop, statistics: Statistics) -> None:
        self._random = Random(seed)
        self._client = shop.client
        self._now = shop.clock.now
        self._wait = shop.clock.skip
        self._statistics = statistics
        self._tally = Tally()
        self._files = FileRoute(shop.client, shop.folder)
        self.log: list[str] = []
        routes = {
            "python": PythonRoute(shop.client),
            "http": HttpRoute(shop.app),
            "page": PageRoute(shop.app, shop.client, shop.stock),
            "file": self._files,
        }
        self._clerk = Clerk(self._random, self._tally, routes, statistics, self.log, shop.clock)
        self._numbers = count(1001)
        self._pile: list[Goods] = []
        """The goods whose entry, or second entry, is still to be made."""
        self._sales: list[Sale] = []
        self._backorders: dict[int, Sale] = {}

    async def run(self) -> None:
        await self._open_shop()
        weights = {
            self._order: 4,
            self._dispatch: 4,
            self._deliver: 11,
            self._deliver_without_record: 3,
            self._turn_back: 3,
            self._move_before_entering: 1,
            self._sell: 4,
            self._backorder: 2,
            self._fulfill: 1,
            self._return: 7,
            self._count: 5,
            self._enter_from_pile: 12,
        }
        for event in self._random.choices(list(weights), list(weights.values()), k=_EVENTS):
            self._wait(self._random.choice(_PAUSES_IN_MINUTES))
            await event()
            await self._compare()
        while self._pile:
            self._wait(1)
            await self._enter_from_pile()
            await self._compare()
        await self._compare_records()

    async def _open_shop(self) -> None:
        items = [calls.put_item(sku) for sku in SKUS]
        await self._client.execute([*items, calls.put_location("york")])
        await self._client.put_item(KIT, components=dict(PARTS))
        for location in LOCATIONS:
            units = Counter(dict.fromkeys(SKUS, 12))
            await self._client.receive(units, location=location)
            self._tally.shelves[location] += units

    async def _compare(self) -> None:
        tally = self._tally
        keys = [(sku, location) for sku in SKUS for location in LOCATIONS]
        for level in await self._client.levels(keys):
            name = f"{level.sku} at {level.location}"
            found = level.on_hand - level.shortfall
            expected = tally.in_books(level.location)[level.sku]
            assert found == expected, f"wrong stock: {found} of {name}, not {expected}"
            records = [record for record in tally.records if record.location == level.location]
            expected = sum(record.outstanding[level.sku] for record in records)
            assert level.incoming == expected, f"wrong incoming: {level.incoming} of {name}"

    async def _compare_records(self) -> None:
        found = {}
        async for record in self._client.iter_incoming():
            lines = {line.sku: line.outstanding for line in record.lines}
            found[record.reference] = +Counter(lines)
        records = self._tally.records
        expected = {each.name: each.outstanding for each in records if each.outstanding}
        assert found == expected, f"wrong records: {found}, not {expected}"

    # --- helpers ----------------------------------------------------------------------------------

    def _note(self, text: str) -> None:
        self.log.append(f"{self._now():%d %R} {text}")

    def _chance(self, probability: float) -> bool:
        return self._random.random() < probability

    def _some_of(self, units: Counter[str]) -> Counter[str]:
        """Return a random part of `units`, which is empty only if they are."""
        skus = self._random.sample(sorted(units), min(len(units), self._random.randint(1, 3)))
        return Counter({sku: self._random.randint(1, min(units[sku], 9)) for sku in skus})

    def _any_units(self) -> Counter[str]:
        return self._some_of(Counter(dict.fromkeys(SKUS, 9)))

    def _available(self, location: str) -> Counter[str]:
        units = self._tally.in_books(location)
        for sale in self._backorders.values():
            if sale.location == location:
                units -= sale.units
        return units

    # --- orders, shipments and sales --------------------------------------------------------------

    def _add_record(
        self, prefix: str, location: str, units: Counter[str], source: str | None = None
    ) -> Record:
        name = f"{prefix}-{next(self._numbers)}"
        record = Record(name, location, self._now(), units.copy(), units.copy(), source)
        self._tally.records.append(record)
        if source:
            self._tally.shelves[source] -= units
        self._note(f"{name} begins: {dict(units)} for {location}")
        return record

    async def _order(self) -> None:
        units = self._any_units() + self._any_units()
        record = self._add_record("PO", self._random.choice(LOCATIONS), units)
        await self._client.expect(with_kit(units), reference=record.name, location=record.location)

    def _load_truck(self) -> Record | None:
        source, destination = self._random.sample(LOCATIONS, 2)
        units = self._some_of(self._available(source))
        return self._add_record("TRUCK", destination, units, source) if units else None

    async def _enter_dispatch(self, record: Record, time: datetime | None) -> int:
        receipt = await self._client.dispatch(
            record.outstanding,
            record.source,
            record.location,
            reference=record.name,
            occurred_at=time,
        )
        return receipt.seq

    async def _dispatch(self) -> None:
        record = self._load_truck()
        if record is None:
            return
        is_dated = self._chance(0.5)
        await self._enter_dispatch(record, self._now() if is_dated else None)
        if is_dated and self._chance(0.4):  # The clerk types the wrong hour of its arrival.
            self._wait(10)
            goods = self._arrive(record, record.on_the_way.copy(), record.location)
            await self._clerk.enter(goods, wrong_time=record.began_at - timedelta(hours=1))

    async def _move_before_entering(self) -> None:
        """Enter a dispatch, without its time, only after its goods have arrived."""
        record = self._load_truck()
        if record is None:
            return
        self._wait(10)
        goods = self._arrive(record, record.on_the_way.copy(), record.location, is_numbered=True)
        if self._chance(0.7):
            self._wait(10)
            await self._count_items(record.location, SKUS)
        self._wait(10)
        seq = await self._enter_dispatch(record, None)

        async def date_the_dispatch() -> None:
            await self._client.reverse(seq, reason="correction")
            await self._enter_dispatch(record, record.began_at)

        await self._clerk.enter(goods, date_the_dispatch=date_the_dispatch)

    async def _sell(self) -> None:
        location = self._random.choice(LOCATIONS)
        sale = Sale(str(next(self._numbers)), location, self._some_of(self._available(location)))
        if not sale.units:
            return
        is_imported = self._chance(0.5)
        self._note(f"sale {sale.number}: {dict(sale.units)} at {location}, {is_imported=}")
        lines = with_kit(sale.units)
        if is_imported:
            time = self._now().isoformat()
            columns = {"reference": sale.number, "location": location, "occurred_at": time}
            await self._files.load(lines, columns, kind="orders", kit_parts="extra")
        else:
            await self._client.purchase(lines, location=location, reference=sale.number)
        self._tally.shelves[location] -= sale.units
        self._sales.append(sale)

    async def _backorder(self) -> None:
        """Promise all units of an item that a purchase order will bring, and those in stock."""
        orders = [each for each in self._tally.records if each.on_the_way and not each.source]
        if not orders:
            return
        record = self._random.choice(orders)
        sku = self._random.choice(sorted(record.on_the_way))
        units = Counter({sku: record.on_the_way[sku] + self._available(record.location)[sku]})
        sale = Sale(str(next(self._numbers)), record.location, units)
        self._note(f"backorder {sale.number}: {dict(units)} at {sale.location}")
        order = await self._client.backorder(units, location=sale.location, reference=sale.number)
        self._backorders[order.id] = sale
        if self._chance(0.4):  # The supplier takes the promised goods to the other location.
            self._wait(5)
            location = _other_than(record.location)
            await self._handle(self._arrive(record, record.on_the_way.copy(), location))

    async def _fulfill(self) -> None:
        for order_id, sale in self._backorders.items():
            if sale.units <= self._tally.in_books(sale.location):
                self._note(f"backorder {sale.number} is shipped")
                await self._client.fulfill(order_id)
                self._tally.shelves[sale.location] -= sale.units
                self._sales.append(self._backorders.pop(order_id))
                return

    # --- goods that arrive ------------------------------------------------------------------------

    def _arrive(
        self,
        record: Record | None,
        units: Counter[str],
        location: str,
        *,
        is_numbered: bool = False,
    ) -> Goods:
        # An import skips the second of two equal deliveries that have no number.
        is_repeated = any(goods.units == units for goods in self._tally.goods)
        goods = Goods("delivery", units, location, self._now(), record)
        if is_numbered or is_repeated or self._chance(0.6):
            goods.number = f"DN-{next(self._numbers)}"
        name = record.name if record else "no record"
        self._note(f"{goods.number or 'a delivery'} arrives for {name}: {dict(units)}")
        return self._tally.arrive(goods)

    async def _deliver(self) -> None:
        records = [record for record in self._tally.records if record.on_the_way]
        if not records:
            await self._order()
            return
        record = self._random.choice(records)
        units = record.on_the_way.copy() if self._chance(0.4) else self._some_of(record.on_the_way)
        location = record.location
        if not record.source and self._chance(0.1):
            location = _other_than(location)
        goods = self._arrive(record, units, location)
        if goods.number and units <= record.on_the_way and self._chance(0.5):
            await self._clerk.enter(goods)
            self._wait(2)
            self._note("a second pallet arrives")
            second = Goods("delivery", units, location, self._now(), record, number=goods.number)
            second.is_second_pallet = True
            goods = self._tally.arrive(second)
        await self._handle(goods)

    async def _deliver_without_record(self) -> None:
        goods = self._arrive(None, self._any_units(), self._random.choice(LOCATIONS))
        await self._handle(goods)

    async def _turn_back(self) -> None:
        """Bring the rest of a shipment back to its source. Its arrivals have all been entered."""
        shipments = [each for each in self._tally.records if each.source and each.on_the_way]
        shipments = [each for each in shipments if each.on_the_way == each.outstanding]
        if not shipments:
            await self._dispatch()
            return
        record = self._random.choice(shipments)
        self._note(f"the rest of {record.name} comes back")
        goods = Goods("turned back", record.on_the_way.copy(), record.source, self._now(), record)
        await self._handle(self._tally.arrive(goods))

    async def _return(self) -> None:
        if not self._sales:
            await self._sell()
            self._wait(30)
        if not self._sales:
            return
        sale = self._sales.pop(self._random.randrange(len(self._sales)))
        one_of_each = Counter(sale.units.keys())
        units = self._random.choice([sale.units.copy(), self._some_of(sale.units), one_of_each])
        self._note(f"{dict(units)} of sale {sale.number} come back")
        goods = Goods("return", units, sale.location, self._now(), sale=sale)
        goods.number = f"{sale.number}-R"
        await self._handle(self._tally.arrive(goods))

    async def _handle(self, goods: Goods) -> None:
        """Enter goods now, or after a count, or leave their paperwork on the pile."""
        self._pile.append(goods)
        if self._chance(0.2):
            self._wait(1)
            await self._count_items(goods.location, SKUS)
            self._wait(1)
        if self._chance(0.5):
            await self._enter(goods)

    async def _enter_from_pile(self) -> None:
        if self._pile:
            await self._enter(self._random.choice(self._pile))

    async def _enter(self, goods: Goods) -> None:
        self._note("paperwork")
        is_first = not goods.is_entered
        if is_first and goods.kind == "delivery" and self._chance(0.12):
            await self._enter_and_reverse(goods)
        await self._clerk.enter(goods)
        if not is_first or self._chance(0.3):
            self._pile.remove(goods)

    async def _enter_and_reverse(self, goods: Goods) -> None:
        await self._clerk.enter(goods, routes=BY_HAND)
        await self._compare()
        (entry,) = await self._client.ledger(newest_first=True, limit=1)
        self._note("that entry is reversed")
        await self._client.reverse(entry.seq, reason="correction", happened=True)
        self._tally.take_out_again(goods)
        await self._compare()

    # --- counts -----------------------------------------------------------------------------------

    async def _count(self) -> None:
        skus = SKUS if self._chance(0.5) else self._random.sample(SKUS, 2)
        await self._count_items(self._random.choice(LOCATIONS), skus)

    async def _count_items(self, location: str, skus: Iterable[str]) -> None:
        found = {sku: self._tally.count(sku, location, self._now()) for sku in skus}
        self._note(f"count at {location}: {found}")
        if self._chance(0.5):
            stocktake = await self._client.open_count(location=location)
            await self._client.record_count(stocktake, found)
            await self._client.apply_count(stocktake)
        else:
            count_item = partial(self._client.set_on_hand, location=location, force=True)
            for sku, quantity in found.items():
                await count_item(sku, quantity, reason="count")
        for goods in self._tally.goods:
            if goods.counted and "count" not in goods.routes:
                self._statistics.add_route(goods, "count")


def _other_than(location: str) -> str:
    (other,) = set(LOCATIONS) - {location}
    return other
