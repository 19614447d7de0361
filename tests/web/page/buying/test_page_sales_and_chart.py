"""The sales of the last four weeks, and the chart's times, in a store with a scripted clock."""

import re
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import pytest

from distinv import InventoryStore, calls
from distinv.api.arguments import time_us_of
from distinv.api.backend import backend_of
from distinv.api.history.movements import MovementReader
from distinv.inventory.protocol.commands import Archive
from distinv.inventory.protocol.history import fingerprint
from distinv.web.page.buying.recent_sales import SalesReader
from distinv.web.page.stock.chart import curve_of

pytestmark = pytest.mark.anyio

TODAY = datetime(2026, 6, 1, tzinfo=UTC)


def ago(days):
    return TODAY - timedelta(days=days)


class Clock:
    days_ago = 60

    def __call__(self):
        return time_us_of(ago(self.days_ago))


@pytest.fixture
def clock():
    return Clock()


@pytest.fixture
def store(clock):
    with InventoryStore(clock=clock) as store:
        store.put_item("MUG")
        store.receive({"MUG": 100})
        yield store


async def sold_and_days(store, sku="MUG", location="", at=TODAY):
    sales = await SalesReader().read(backend_of(store), time_us_of(at))
    return sales.amount(store.get_item(sku), location), sales.days(location)


async def test_sales_reader_dates_sales_and_their_corrections_by_the_event(store, clock):
    old = store.purchase({"MUG": 1})
    clock.days_ago = 1
    late = store.purchase({"MUG": 2}, occurred_at=ago(29))
    store.purchase({"MUG": 4}, occurred_at=ago(28))
    mixed = store.execute([calls.ship({"MUG": 8}, occurred_at=ago(40)), calls.ship({"MUG": 16})])
    recent = store.purchase({"MUG": 32})
    assert await sold_and_days(store) == (52, 28)
    for sale, left in (old, 52), (late, 52), (mixed, 36), (recent, 20):
        correction = store.reverse(sale.seq, reason="correction")
        assert await sold_and_days(store) == (left, 28)
        store.reverse(correction.seq, reason="correction")
        assert await sold_and_days(store) == (52, 28)


async def test_sales_reader_counts_short_and_counted_sales_but_no_other_movement(store, clock):
    clock.days_ago = 1
    store.reverse(store.purchase({"MUG": 1}), reason="returned")
    store.ship({"MUG": 2}, reason="damaged")
    store.set_on_hand("MUG", 5, reason="count", force=True)
    store.purchase({"MUG": 4}, occurred_at=ago(3))
    store.purchase({"MUG": 8}, happened=True)
    assert await sold_and_days(store) == (13, 28)


async def test_sales_reader_uses_the_age_of_a_new_shop_or_branch(store, clock):
    store.purchase({"MUG": 1})
    assert await sold_and_days(store, at=ago(60)) == (1, 1)
    assert await sold_and_days(store, at=ago(50)) == (1, 10)
    clock.days_ago = 7
    store.put_location("york", sellable=True)
    store.transfer({"MUG": 10}, "main", "york")
    store.purchase({"MUG": 3}, location="york")
    assert await sold_and_days(store, location="york") == (3, 7)
    assert await sold_and_days(store, location="main") == (0, 28)


async def test_sales_reader_starts_after_an_archive(store, clock):
    clock.days_ago = 10
    archived = store.purchase({"MUG": 1})
    clock.days_ago = 9.99
    store.purchase({"MUG": 2})
    store.purchase({"MUG": 4}, occurred_at=ago(20))
    clock.days_ago = 0
    operation = Archive(archived.seq, fingerprint(store.machine.last_record(archived.seq)), 0)
    store.execute([calls.Call((operation,), None, print)])
    assert await sold_and_days(store) == (2, pytest.approx(10, abs=0.02))


async def test_sales_reader_converts_scales_but_not_units_or_deleted_items(store, clock):
    clock.days_ago = 1
    for unit, scale in ("box", 0), ("kg", 1), ("kg", 3):
        store.put_item("TEA", unit=unit, scale=scale)
        store.receive({"TEA": 15})
        store.purchase({"TEA": 15})
    assert await sold_and_days(store, "TEA") == (Decimal("1.515"), 28)
    store.delete_item("TEA")
    store.put_item("TEA", unit="kg")
    assert await sold_and_days(store, "TEA") == (0, 28)


async def test_sales_reader_reads_no_older_command(store, clock, monkeypatch):
    clock.days_ago = 1
    sale = store.purchase({"MUG": 1})
    seqs = []
    read = MovementReader.read

    async def record(reader, command):
        seqs.append(command.seq)
        return await read(reader, command)

    monkeypatch.setattr(MovementReader, "read", record)
    await sold_and_days(store)
    assert seqs == [sale.seq]


def charted(store):
    """Return the stock at each step and at each mark, for a chart from 0 to 100."""
    curve = curve_of(store.ledger(newest_first=True).items, store.list_levels())
    steps = [100 - float(y) for y in re.findall(r"V([\d.]+)", curve.path)]
    return steps, [(mark.at, 100 - mark.y) for mark in curve.counts]


def test_chart_puts_a_late_sale_before_the_count_that_contains_it(store, clock):
    clock.days_ago = 1
    count = store.set_on_hand("MUG", 70, reason="count", force=True, occurred_at=ago(10))
    sale = store.purchase({"MUG": 20}, occurred_at=ago(20))
    store.purchase({"MUG": 5}, occurred_at=ago(5))
    assert charted(store) == ([100, 80, 70, 65], [(ago(10), 70)])
    store.reverse(sale, reason="correction")
    assert charted(store) == ([100, 100, 70, 65], [(ago(10), 70)])
    store.reverse(count.seq, reason="correction")
    assert charted(store) == ([100, 100, 100, 95], [])


def test_chart_marks_a_stocktake_when_it_was_counted(store, clock):
    clock.days_ago = 10
    stocktake = store.open_count()
    store.record_count(stocktake, {"MUG": 70})
    clock.days_ago = 5
    store.purchase({"MUG": 5})
    store.purchase({"MUG": 20}, occurred_at=ago(20))
    store.apply_count(stocktake)
    assert charted(store) == ([100, 80, 70, 65], [(ago(10), 70)])


def test_chart_starts_with_the_opening_stock_if_sales_are_dated_before_it(store):
    store.put_location("york", sellable=True)
    store.transfer({"MUG": 50}, "main", "york")
    store.purchase({"MUG": 20}, location="york", occurred_at=ago(70))
    store.purchase({"MUG": 5}, location="york", occurred_at=ago(65))
    assert charted(store) == ([100, 80, 75, 75, 75], [])


def test_chart_adds_earlier_sales_to_an_opening_count(clock):
    with InventoryStore(clock=clock) as store:
        store.put_item("MUG")
        store.set_on_hand("MUG", 70, reason="count", force=True, occurred_at=ago(61))
        store.purchase({"MUG": 30}, occurred_at=ago(70))
        assert charted(store) == ([100, 70, 70], [(ago(61), 70)])


def test_chart_keeps_a_shortfall_before_the_opening_of_another_location(store):
    store.purchase({"MUG": 105}, happened=True)
    store.put_location("york")
    store.receive({"MUG": 50}, location="york")
    assert curve_of(store.ledger(newest_first=True).items, store.list_levels()).lowest == -5
