"""Atomic.

A command changes all of its lines or none.
"""

import pytest
from machinery import ASYNC_CLIENTS, on_one_server, through

from distinv import InsufficientStock, UnknownItem, calls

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


@through("store", *ASYNC_CLIENTS)
async def test_rejected_operation_undoes_the_earlier_operations_of_its_command(shop):
    exchange = [calls.receive({"MUG": 1}), calls.ship({"PLATE": 2})]

    with pytest.raises(InsufficientStock):
        await shop.till.execute(exchange)

    assert await shop.till.available("MUG") == 5


async def test_iter_ledger_returns_every_line_of_a_command_that_spans_pages(shop, monkeypatch):
    monkeypatch.setattr("distinv.api.paging.PAGE_ROWS", 1)
    await shop.till.ship({"MUG": 2, "PLATE": 1})

    lines = [(entry.sku, entry.delta) async for entry in shop.till.iter_ledger()]

    assert lines == [("MUG", 5), ("PLATE", 1), ("MUG", -2), ("PLATE", -1)]
