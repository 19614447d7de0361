"""The days by which Reordering divides an item's sales, compared with a model of the shelf."""

from contextlib import suppress
from datetime import datetime, timedelta
from math import ceil
from random import Random
from typing import NamedTuple

import pytest
from support.inventory.past_stock import PastStockStore

from distinv.api.backend import backend_of
from distinv.errors import Refused
from distinv.web.page.buying.recent_sales import SalesReader
from distinv.wire.versions import NEWEST_PROTOCOL

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

DAY = timedelta(days=1)
DAY_S = 86_400
PLACES = "main", "north"


class Fact(NamedTuple):
    at: datetime
    kind: str
    location: str
    units: int


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
def shop():
    with PastStockStore(protocol=NEWEST_PROTOCOL) as opened:
        yield opened


def book(shop, fact):
    options = {"location": fact.location, "occurred_at": fact.at}
    if fact.kind == "sale":
        return shop.ship({"A": fact.units}, happened=True, **options)
    if fact.kind == "delivery":
        return shop.receive({"A": fact.units}, **options)
    if fact.kind == "stocktake":
        stocktake = shop.open_count(location=fact.location)
        shop.record_count(stocktake, {"A": fact.units}, occurred_at=fact.at)
        return shop.apply_count(stocktake)
    return shop.set_on_hand("A", fact.units, reason="count", force=True, **options)


def is_on_sale(facts, location, at):
    past = [fact for fact in facts if fact.location == location and fact.at <= at]
    stock = 0
    for fact in past:
        if fact.kind == "sale":
            stock -= fact.units
        elif fact.kind == "delivery":
            stock += fact.units
        else:
            stock = fact.units
    is_sold = any(fact.kind == "sale" and fact.at == at for fact in past)
    return stock > 0 or is_sold or {fact.kind for fact in past} == {"sale"}


def modelled_days(facts, locations, now):
    moments = [now - days * DAY for days in range(1, 29)]
    moments += [fact.at for fact in facts if fact.at >= now - 28 * DAY]
    ages = [
        (now - at) / DAY
        for at in moments
        if any(is_on_sale(facts, location, at) for location in locations)
    ]
    oldest = max(ages, default=0)
    return max(7, len(set(map(ceil, ages))) - (ceil(oldest) - oldest))


@pytest.mark.parametrize("seed", [0, 1, 2, 6, 10, 11, 13, 16, 19, 29])
async def test_days_on_sale_of_continued_and_new_readings_equal_the_model(shop, seed):
    random = Random(seed)
    reader = SalesReader()
    facts = {}
    for _ in range(40):
        now = shop.wait(random.randrange(3 * DAY_S))
        if facts and random.random() < 0.2:
            seq = random.choice(list(facts))
            with suppress(Refused):
                shop.reverse(seq, reason="correction")
                del facts[seq]
        else:
            at = now - random.choice([1, 1, 10, 35]) * random.uniform(0.1, 1) * DAY
            kind = random.choice(["sale"] * 4 + ["delivery", "delivery", "count", "stocktake"])
            fact = Fact(at, kind, random.choice(PLACES), random.randint(1, 4))
            with suppress(Refused):
                facts[book(shop, fact).seq] = fact
        continued = await reader.read(backend_of(shop), shop.now.now_us)
        new = await SalesReader().read(backend_of(shop), shop.now.now_us)
        moved = list(new.availability.get("A", ()))
        idle = set(PLACES) - set(moved)
        for location in "", *moved:
            days = new.days_on_sale("A", location, idle)
            assert continued.days_on_sale("A", location, idle) == days
            expected = modelled_days(sorted(facts.values()), [location] if location else moved, now)
            assert float(days) == pytest.approx(expected)


async def days_on_sale(shop):
    sales = await SalesReader().read(backend_of(shop), shop.now.now_us)
    return float(sales.days_on_sale("A", "main"))


@pytest.mark.parametrize("kind", ["delivery", "count", "stocktake"])
async def test_days_on_sale_span_the_sales_imported_after_a_stock_list(shop, kind):
    now = shop.wait(1)
    book(shop, Fact(now, kind, "main", 10))
    for days in 20, 3:
        book(shop, Fact(now - days * DAY, "sale", "main", 1))
    assert await days_on_sale(shop) == pytest.approx(20)


async def test_days_on_sale_ignore_the_stock_of_closed_locations(shop):
    now = shop.wait(1)
    book(shop, Fact(now - 20 * DAY, "delivery", "north", 5))
    book(shop, Fact(now - 10 * DAY, "delivery", "main", 5))
    sales = await SalesReader().read(backend_of(shop), shop.now.now_us)
    assert float(sales.days_on_sale("A", "")) == pytest.approx(20)
    assert float(sales.days_on_sale("A", "", ["north"])) == pytest.approx(10)


async def test_days_on_sale_leave_out_archived_days(shop):
    delivery = shop.receive({"A": 10})
    shop.wait(1)
    shop.ship({"A": 1})
    list(shop.archive(delivery.seq))
    assert await days_on_sale(shop) == pytest.approx(8, abs=0.01)
