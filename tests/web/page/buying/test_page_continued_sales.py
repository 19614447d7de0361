"""Reordering continues from the previous visit, with the figures of a new reading."""

from contextlib import suppress
from datetime import timedelta
from itertools import count
from random import Random
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from support.checked_store import intercept
from support.inventory.past_stock import PastStockStore

from distinv import calls
from distinv.api import paging
from distinv.api.backend import backend_of
from distinv.errors import Refused, Unavailable
from distinv.web.page.buying.recent_sales import SalesReader
from distinv.web.page.buying.reordering import ReorderingView
from distinv.wire.versions import NEWEST_PROTOCOL

pytestmark = [pytest.mark.anyio, pytest.mark.slow]

DAY_S = 86_400


@pytest.fixture
def shop():
    with PastStockStore(protocol=NEWEST_PROTOCOL) as opened:
        opened.receive({"A": 10_000})
        yield opened


async def visit(reader, shop):
    """Return the sales of A, after comparing all figures with those of a new reading."""
    continued = await reader.read(backend_of(shop), shop.now.now_us)
    new = await SalesReader().read(backend_of(shop), shop.now.now_us)
    for location in "", "main":
        assert continued.days(location) == new.days(location)
        for item in shop.list_items():
            assert continued.amount(item, location) == new.amount(item, location)
    return continued.amount(shop.get_item("A"), "")


def trade(shop, random):
    now = shop.wait(random.choice([0, 1, 4]) * DAY_S)
    times = [now - timedelta(random.choice([0, 9, 27, 30])) for _ in range(2)]
    match random.choice(["sell", "sell", "correct", "correct", "unit", "delete"]):
        case "sell":
            shop.receive({"B": 2})
            shop.execute([calls.ship({"A": 3, "B": 1}, occurred_at=at) for at in times])
        case "correct":
            seq = random.randint(max(3, shop.seq - 15), shop.seq + 1)
            shop.reverse(seq, random.choice([None, {"A": 2}]), reason="correction")
        case "unit":
            shop.put_item("B", unit="kg", scale=random.randrange(3))
        case "delete":
            shop.delete_item("B")
            shop.put_item("B")


@pytest.mark.parametrize("seed", range(5))
async def test_continued_reading_equals_a_new_one(shop, seed):
    random = Random(seed)
    reader = SalesReader()
    shop.wait(seed * 10 * DAY_S)
    for _ in range(60):
        with suppress(Refused):
            trade(shop, random)
        if random.random() < 0.4:
            await visit(reader, shop)


@pytest.mark.parametrize("days", [10, 60])
async def test_second_visit_reads_only_the_new_sale(shop, days):
    for _ in range(days):
        shop.wait(DAY_S)
        shop.ship({"A": 1})
    reader = SalesReader()
    await visit(reader, shop)
    shop.wait(DAY_S)
    sale = shop.ship({"A": 1})
    seqs = set()

    def record(query, prepared):
        answer = query(prepared)
        seqs.update(row.seq for row in getattr(answer, "rows", ()))
        return answer

    intercept(shop, "query", record)
    await reader.read(backend_of(shop), shop.now.now_us)
    assert seqs == {1, sale.seq}  # The first command shows that nothing is archived.


async def test_reading_lets_other_tasks_run_between_groups_of_sales(shop, monkeypatch):
    for _ in range(100):
        shop.ship({"A": 1})
    checkpoint = AsyncMock()
    monkeypatch.setattr("distinv.web.page.buying.recent_sales._Progress.pause", checkpoint)
    await SalesReader().read(backend_of(shop), shop.now.now_us)
    assert 2 <= checkpoint.await_count <= 10


@pytest.mark.parametrize("failing", range(8))
async def test_failed_reading_counts_nothing_twice(shop, failing, monkeypatch):
    monkeypatch.setattr(paging, "PAGE_ROWS", 2)
    shop.wait(30 * DAY_S)
    reader = SalesReader()
    await visit(reader, shop)
    for _ in range(2):
        shop.ship({"A": 1})
        shop.reverse(shop.receive({"A": 1}))
    numbers = count()

    def fail_once(query, prepared):
        if next(numbers) == failing:
            raise Unavailable
        return query(prepared)

    intercept(shop, "query", fail_once)
    with pytest.raises(Unavailable):
        await reader.read(backend_of(shop), shop.now.now_us)
    assert await visit(reader, shop) == 2


@pytest.mark.parametrize(("archived", "left"), [(0, 6), (1, 4), (2, 0)])
async def test_reading_survives_an_archive(shop, archived, left):
    reader = SalesReader()
    sales = []
    for units in 1, 2, 4:
        await visit(reader, shop)
        shop.wait(DAY_S)
        sales.append(shop.ship({"A": units}))
    shop.wait(1)
    list(shop.archive(sales[archived].seq))
    assert await visit(reader, shop) == await visit(reader, shop) == left


async def test_reading_starts_again_if_the_seqs_are_reused(shop):
    reader = SalesReader()
    shop.ship({"A": 1})
    await visit(reader, shop)
    with PastStockStore(protocol=NEWEST_PROTOCOL) as restored:
        restored.receive({"A": 10_000})
        restored.ship({"A": 2})
        restored.ship({"A": 4})
        assert await visit(reader, restored) == 6


async def test_reordering_stays_open_if_the_day_of_the_last_sale_is_archived(shop):
    archived = shop.receive({"B": 1})
    shop.wait(1)
    shop.receive({"B": 1})
    list(shop.archive(archived.seq))
    now = shop.wait(22 * DAY_S)
    shop.ship({"A": 2}, happened=True, occurred_at=now - timedelta(days=35))
    latest = await SalesReader().read(backend_of(shop), shop.now.now_us)
    assert latest.idle_days("") == 35
    visit = SimpleNamespace(location="", client=shop, stock=SimpleNamespace(copy=None))
    assert await ReorderingView()._until_last_sale(visit, latest) is latest
