"""A web shop imports its orders every night, and its staff count everything for four hours."""

from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
from week.shelf import DAY, DAYS
from week.web_shop import (
    COUNT_END,
    COUNT_START,
    HOUR,
    OPENING_STOCK,
    SKUS,
    Week,
    draw_web_shop,
)

from distinv import Answer, AnswerNeeded, InventoryStore, Question, calls
from distinv.files.reading.rows.spans import answered_span

pytestmark = pytest.mark.slow

SEED = 29
NIGHTS = [day + 23 * HOUR for day in DAYS]
RESTOCK = {"counted_cancellations": "restock"}
WAYS: dict[str, dict[str, Any]] = {
    "default": {},
    # Release 1.1 has saved these answers in layouts.
    "order date": {"times": {"Fulfilled at": "ignore", "Created at": "use"}, **RESTOCK},
    "shipping date": {"times": {"Fulfilled at": "use"}, **RESTOCK},
    "no date": {"times": {"Created at": "ignore", "Fulfilled at": "ignore"}, **RESTOCK},
    "shipped orders only": {
        "statuses": {"Lineitem fulfillment status: pending": "skip"},
        "times": {"Fulfilled at": "use"},
        "changed_orders": "update",
    },
    "unshipped orders skipped": {"unshipped_orders": "skip"},
}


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
        options = WAYS[self._way]
        try:
            self.import_file(self._export, kind="orders", happened=True, dry_run=True, **options)
        except AnswerNeeded as error:
            for question in error.questions:
                options = self._true_answer(question).added_to(options)
        report = self.import_file(self._export, kind="orders", happened=True, **options)
        assert report.errors == ()

    def _true_answer(self, question: Question) -> Answer:
        """Choose the side of each count on which an order has left."""
        assert question.kind == "left_before_count"
        (order,) = [order for order in self._week.orders if order.name == question.subject]
        left_us = int(order.closed_at.timestamp()) * 10**6
        return next(
            answer
            for answer in question.answers
            if answered_span(answer.options["moved"][f"order:{order.name}"]).contains(left_us)
        )

    def count_everything(self) -> None:
        stocktake = self.open_count()
        for sku, counted_at in self._week.counted_at.items():
            self._now = counted_at
            self.record_count(stocktake, {sku: self._week.on_shelf(sku, counted_at)})
        self._now = COUNT_END
        self.apply_count(stocktake)


@pytest.mark.parametrize("way", WAYS)
def test_web_shop_week_ends_with_the_shelf(way: str, tmp_path: Path) -> None:
    week = draw_web_shop(SEED)
    with WebShop(week, way, tmp_path) as shop:
        for now in sorted([*NIGHTS, COUNT_START]):
            if now == COUNT_START:
                shop.count_everything()
            else:
                shop.import_orders(now)
        levels = {sku: shop.level(sku) for sku in SKUS}

    stock = {sku: (level.on_hand, level.waiting) for sku, level in levels.items()}
    assert stock == {sku: (week.on_shelf(sku, NIGHTS[-1]), 0) for sku in SKUS}
