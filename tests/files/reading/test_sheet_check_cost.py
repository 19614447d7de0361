"""The check of a sheet's unused dates reads history in proportion to the sheet."""

from __future__ import annotations

import pytest
from support.counting_shop import NINE, CountingShop, at

from distinv import AnswerNeeded, calls
from distinv.api import paging
from distinv.inventory.protocol.queries import LedgerQuery

CUPS = [f"CUP-{number}" for number in range(30)]


@pytest.fixture
def shop(tmp_path, monkeypatch):
    monkeypatch.setattr(paging, "PAGE_ROWS", 30)
    with CountingShop(tmp_path) as shop:
        shop.execute([*map(calls.put_item, CUPS)])
        shop.receive(dict.fromkeys(CUPS, 30), occurred_at=at(6))
        yield shop


def load(shop, figures):
    rows = [f"{sku},{figure},{NINE}" for sku, figure in figures.items()]
    count = shop.open_count()
    return shop.load("count", "sku,on_hand,Counted at", *rows, count=count, on_error="skip")


@pytest.mark.slow
def test_short_sheet_reads_one_page_of_a_busy_day(shop, monkeypatch):
    for _ in range(12):
        shop.ship(dict.fromkeys(CUPS, 1))
    query = type(shop._backend).query
    limits = []

    async def observed(backend, prepared):
        if isinstance(prepared.query, LedgerQuery):
            limits.append(prepared.query.limit)
        return await query(backend, prepared)

    monkeypatch.setattr(type(shop._backend), "query", observed)
    assert load(shop, dict.fromkeys(CUPS, 18)).applied == 30
    assert limits.count(paging.PAGE_ROWS) == 1


def test_one_figure_that_seems_current_does_not_end_the_check(shop):
    for _ in range(5):
        shop.ship(dict.fromkeys(CUPS, 1))
    with pytest.raises(AnswerNeeded):
        load(shop, dict.fromkeys(CUPS, 30) | {"CUP-0": 25})


@pytest.mark.slow
def test_single_sale_is_found_behind_many_other_movements(shop):
    shop.ship({"CUP-29": 1})
    shop.execute([calls.receive({"A": 1})] * 400)
    with pytest.raises(AnswerNeeded, match="CUP-29"):
        load(shop, dict.fromkeys([*CUPS, "MISTYPED"], 30))


@pytest.mark.slow
def test_sale_is_found_behind_later_movements_that_cancel_out(shop):
    shop.ship({"CUP-29": 1})
    shop.execute([calls.receive({"A": 1})] * 40)
    shop.reverse(shop.ship({"CUP-29": 2}).seq)
    with pytest.raises(AnswerNeeded, match="CUP-29"):
        load(shop, dict.fromkeys(CUPS, 30))
