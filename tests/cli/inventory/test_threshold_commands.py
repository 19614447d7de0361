"""`distinv reorder-point` and `distinv low-stock`."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
from support.cli.command_line import stocked

if TYPE_CHECKING:
    from support.cli.command_line import CommandLine


@pytest.mark.slow
def test_low_stock_lists_items_at_their_reorder_point(shop: CommandLine) -> None:
    stocked(shop, "low-1")
    stocked(shop, "low-2")
    assert shop("reorder-point", "low-1=10", "low-2=3").status == 0
    low = shop("low-stock", "--prefix", "low-", "--json").json["low_stock"]
    assert low == [{"sku": "low-1", "available": 10, "reorder_point": 10}]
    shop("ship", "low-2=8")
    head, _, *rows = shop("low-stock", "--prefix", "low-").out.splitlines()
    assert head.split() == ["sku", "available", "reorder_point"]
    assert [row.split() for row in rows] == [["low-1", "10", "10"], ["low-2", "2", "3"]]
    assert shop("reorder-point", "low-1=none", "low-2=none").status == 0
    assert shop("low-stock", "--prefix", "low-", "--json").json["low_stock"] == []


@pytest.mark.parametrize(
    ("point", "status", "text"),
    [
        ("a", 2, "not SKU=QUANTITY"),
        ("none", 2, "not SKU=QUANTITY"),
        ("a=soon", 2, "'soon' for a is not a whole number"),
        ("a=-1", 2, "-1"),
        ("=none", 2, "A SKU must be a string"),
        ("never-seen=none", 1, "There is no item 'never-seen'"),
    ],
)
def test_reorder_point_reports_invalid_arguments(
    shop: CommandLine, point: str, status: int, text: str
) -> None:
    ran = shop("reorder-point", point)
    assert ran.status == status
    assert text in ran.err
    assert ran.err.count("\n") == 1
