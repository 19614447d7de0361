"""Atomic.

A command changes all of its lines or none. Stock never goes negative, and reservations never exceed
it.
"""

from contextlib import suppress

import pytest
from machinery import on_one_server

from distinv import InsufficientStock, Refused, UnknownItem

pytestmark = [pytest.mark.anyio, on_one_server]


async def test_command_changes_all_of_its_lines_or_none(shop):
    till = shop.till

    with pytest.raises(InsufficientStock):
        await till.ship({"MUG": 1, "PLATE": 2})
    with pytest.raises(InsufficientStock):
        await till.reserve({"MUG": 1, "PLATE": 2})
    with pytest.raises(UnknownItem):
        await till.receive({"MUG": 1, "UNICORN": 1})
    assert await till.available("MUG") == 5
    assert await till.available("PLATE") == 1

    await till.ship({"MUG": 1, "PLATE": 1})
    assert await till.available("MUG") == 4
    assert await till.available("PLATE") == 0


async def test_stock_never_goes_negative_and_reservations_never_exceed_it(shop):
    till = shop.till

    with pytest.raises(Refused):
        await till.adjust({"MUG": -6}, reason="broken")
    await till.reserve({"MUG": 4})
    with pytest.raises(InsufficientStock):
        await till.reserve({"MUG": 2})
    with suppress(Refused):
        await till.adjust({"MUG": -2}, reason="broken")

    level = await till.level("MUG")
    assert 0 <= level.reserved <= level.on_hand


async def test_iter_ledger_returns_every_line_of_a_command_that_spans_pages(shop, monkeypatch):
    monkeypatch.setattr("distinv.api.paging.PAGE_ROWS", 1)
    await shop.till.ship({"MUG": 2, "PLATE": 1})

    lines = [(entry.sku, entry.delta) async for entry in shop.till.iter_ledger()]

    assert lines == [("MUG", 5), ("PLATE", 1), ("MUG", -2), ("PLATE", -1)]
