"""Times the days of supply for a month of UCI's Online Retail, and checks them against a plain sum.

    python -m benchmarks.shop.reordering online_retail_2010-12.csv.gz --copies 1 10

The times are CPU seconds of one thread, and include the store's work. The longest step is the
longest time for which another task had to wait.
"""

from __future__ import annotations

import argparse
import csv
import gzip
from collections import Counter
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from time import thread_time
from typing import NamedTuple

import anyio
from anyio.lowlevel import checkpoint

from distinv import InventoryStore, calls
from distinv.api import query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import backend_of
from distinv.api.stock_copy import StockCopy
from distinv.model import MAIN, Location
from distinv.web.page.recent_sales import read_sales
from distinv.web.page.reordering import supplies

NOW = datetime(2010, 12, 30, tzinfo=UTC)
"""The month is imported at this time, so its first day is too old to count."""
SERVICES = {"POST", "DOT", "M", "C2", "D", "S", "B", "PADS", "BANK CHARGES", "AMAZONFEE", "CRUK"}
SPARE_UNITS = 50


class Invoice(NamedTuple):
    at: datetime
    is_return: bool
    lines: Counter[str]


def read_invoices(path: Path) -> list[Invoice]:
    """Return the sales and returns. An invoice without a price or a customer is an adjustment."""
    invoices: dict[str, Invoice] = {}
    traded = set()
    with gzip.open(path, "rt", encoding="utf-8", newline="") as file:
        for row in csv.DictReader(file):
            number = row["InvoiceNo"]
            sku = row["StockCode"].upper()
            if float(row["UnitPrice"]) or row["CustomerID"]:
                traded.add(number)
            if sku in SERVICES or sku.startswith("GIFT_"):
                continue
            at = datetime.fromisoformat(row["InvoiceDate"]).replace(tzinfo=UTC)
            invoice = invoices.setdefault(number, Invoice(at, number.startswith("C"), Counter()))
            invoice.lines[sku] += abs(int(row["Quantity"]))
    return [invoice for number, invoice in invoices.items() if number in traded]


def expected_days(invoices: list[Invoice]) -> dict[str, tuple[int, Decimal]]:
    """Return the sold units and the days of supply by SKU, from the file alone."""
    sold: Counter[str] = Counter()
    returned: Counter[str] = Counter()
    for invoice in invoices:
        if invoice.is_return:
            returned.update(invoice.lines)
        elif invoice.at >= NOW - timedelta(days=28):
            sold.update(invoice.lines)
    return {
        sku: (units, Decimal((SPARE_UNITS + returned[sku]) * 280 // units) / 10)
        for sku, units in sold.items()
    }


def book(store: InventoryStore, invoices: list[Invoice]) -> None:
    opening = Counter({sku: SPARE_UNITS for invoice in invoices for sku in invoice.lines})
    for invoice in invoices:
        if not invoice.is_return:
            opening.update(invoice.lines)
    store.execute([calls.put_item(sku) for sku in opening])
    store.receive(opening, occurred_at=NOW - timedelta(days=40))
    for invoice in invoices:
        if invoice.is_return:
            store.receive(invoice.lines, reason="returned", occurred_at=invoice.at)
        else:
            store.purchase(invoice.lines, occurred_at=invoice.at)


async def copy_of(store: InventoryStore) -> StockCopy:
    copy = StockCopy()
    copy.locations[MAIN] = Location(MAIN)
    while True:
        page = await backend_of(store).query(query_builders.history(copy.position, 1_000))
        if not page.rows:
            return copy
        copy.apply(page)


async def measure(invoices: list[Invoice]) -> None:
    steps = []

    async def time_steps() -> None:
        while True:
            before = thread_time()
            await checkpoint()
            steps.append(thread_time() - before)

    with InventoryStore(clock=lambda: time_us_of(NOW)) as store:
        book(store, invoices)
        copy = await copy_of(store)
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(time_steps)
            await checkpoint()
            start = thread_time()
            rows = await supplies(copy, await read_sales(backend_of(store), time_us_of(NOW)), MAIN)
            seconds = thread_time() - start
            await checkpoint()
            tasks.cancel_scope.cancel()
    if {row.stock.item.sku: (row.sold, row.days) for row in rows} != expected_days(invoices):
        raise SystemExit("the days of supply differ from the sum of the file")
    sales = sum(not invoice.is_return for invoice in invoices)
    print(f"{sales} sales, {len(rows)} items agree: {seconds:.2f} s")
    print(f"longest step: {max(steps) * 1000:.0f} ms")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("file", type=Path)
    parser.add_argument("--copies", type=int, nargs="+", default=[1, 10])
    arguments = parser.parse_args()
    invoices = read_invoices(arguments.file)
    for copies in arguments.copies:
        anyio.run(measure, invoices * copies)


if __name__ == "__main__":
    main()
