"""A web shop imports its orders every night, and counts for four hours by the screen's rule.

An import that subtracts orders before they ship runs right before the count, and the staff leave
out the goods of those orders. Only if it uses the order date do they also leave out the orders that
arrive during the count. A shop that imports only shipped orders counts everything.

Every difference between the stock and the shelf must have one of the causes in `cause_of_loss`.
"""

from __future__ import annotations

from collections import Counter
from datetime import datetime
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from week.shelf import DAY, DAYS
from week.web_shop import (
    COUNT_END,
    COUNT_START,
    HOUR,
    OPENING_STOCK,
    SKUS,
    Line,
    Order,
    Week,
    draw_web_shop,
)

from distinv import Answer, InventoryStore, Question, calls

pytestmark = pytest.mark.slow

SEED = 29
"""A week in which each cause occurs."""
NIGHTS = [day + 23 * HOUR for day in DAYS]
CANCELLED = "an order arrived during the count, was left out, and was then cancelled"
SHIPPED = "an order arrived during the count, and was shipped before its item was counted"


class Way(NamedTuple):
    options: dict[str, Any]
    wrong_items: dict[str, int]
    """The number of items that each cause leaves too low."""


RESTOCK = {"counted_cancellations": "restock"}
WAYS = {
    "order date": Way({"times": {"Created at": "use"}, **RESTOCK}, {CANCELLED: 3}),
    "shipping date": Way({"times": {"Fulfilled at": "use"}, **RESTOCK}, {}),
    "as of now": Way(
        {
            "times": {"Created at": "ignore", "Fulfilled at": "ignore"},
            "occurred_at": "now",
            **RESTOCK,
        },
        {SHIPPED: 5},
    ),
    "shipped orders only": Way(
        {
            "statuses": {"Lineitem fulfillment status: pending": "skip"},
            "times": {"Fulfilled at": "use"},
            "changed_orders": "update",
        },
        {},
    ),
}


def is_left_out(way: str, order: Order, line: Line, counted_at: datetime) -> bool:
    """Return whether the rule tells the staff not to count the goods of a line."""
    if way == "shipped orders only" or not order.awaits(line, counted_at):
        return False
    return order.placed_at <= COUNT_START or way == "order date"


def cause_of_loss(way: str, order: Order, line: Line, counted_at: datetime) -> str | None:
    """Return the reason why the stock lacks the units of a line, although the shelf has them."""
    arrived_during_count = COUNT_START < order.placed_at <= counted_at
    if order.is_cancelled and arrived_during_count and is_left_out(way, order, line, counted_at):
        return CANCELLED  # The import assumes that a count includes unbooked orders.
    has_left = order.ships(line) and order.closed_at <= counted_at
    if way == "as of now" and arrived_during_count and has_left:
        return SHIPPED  # Without a date, the next import subtracts the goods again.
    return None


class WebShop(InventoryStore):
    def __init__(self, week: Week, way: str, folder: Path) -> None:
        self._week = week
        self._way = way
        self._export = folder / "orders_export.csv"
        self._now = DAYS[0] - DAY
        super().__init__(clock=lambda: int(self._now.timestamp()) * 10**6)
        self.execute([calls.put_item(sku) for sku in SKUS])
        self.receive(dict.fromkeys(SKUS, OPENING_STOCK))

    def import_orders(self, now: datetime) -> None:
        self._now = now
        self._export.write_text(self._week.export(now))
        options = WAYS[self._way].options
        report = self.import_file(self._export, kind="orders", happened=True, **options)
        for question in report.questions:
            options = self._true_answer(question).added_to(options)
        if report.questions:
            report = self.import_file(self._export, kind="orders", happened=True, **options)
        assert report.errors == ()

    def _true_answer(self, question: Question) -> Answer:
        """Only the goods of an order that was open at the count were left out."""
        assert question.kind == "count_included"
        name = question.subject.removeprefix("return:")
        left_out, included = question.answers
        for sku, counted_at in self._week.counted_at.items():
            for order, line in self._week.lines_of(sku):
                is_meant = order.name == name and repr(sku) in question.text
                if is_meant and is_left_out(self._way, order, line, counted_at):
                    return left_out
        return included

    def count_by_the_rule(self) -> None:
        stocktake = self.open_count()
        for sku, counted_at in self._week.counted_at.items():
            self._now = counted_at
            units = self._week.on_shelf(sku, counted_at)
            for order, line in self._week.lines_of(sku):
                if is_left_out(self._way, order, line, counted_at):
                    units -= line.quantity
            self.record_count(stocktake, {sku: units})
        self._now = COUNT_END
        self.apply_count(stocktake)


@pytest.mark.parametrize("way", WAYS)
def test_web_shop_week_ends_with_the_shelf_except_for_known_causes(
    way: str, tmp_path: Path
) -> None:
    week = draw_web_shop(SEED)
    with WebShop(week, way, tmp_path) as shop:
        for now in sorted([*NIGHTS, COUNT_START]):
            shop.import_orders(now)
            if now == COUNT_START:
                shop.count_by_the_rule()
        stock = {sku: shop.level(sku).on_hand for sku in SKUS}

    expected = {sku: week.on_shelf(sku, NIGHTS[-1]) for sku in SKUS}
    wrong_items: Counter[str] = Counter()
    for sku in SKUS:
        causes = set()
        for order, line in week.lines_of(sku):
            if cause := cause_of_loss(way, order, line, week.counted_at[sku]):
                expected[sku] -= line.quantity
                causes.add(cause)
        wrong_items.update(causes)
    assert stock == expected
    assert wrong_items == WAYS[way].wrong_items
