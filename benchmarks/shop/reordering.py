"""Times the days of supply for a month of UCI's Online Retail, and checks them against the file.

    python -m benchmarks.shop.reordering online_retail_2010-12.csv.gz --copies 1 10

The times are CPU seconds of one thread, and include the store's work. The longest step is the
longest time for which another task had to wait.
"""

import argparse
import csv
import gzip
from collections import Counter, defaultdict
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
from distinv.web.page.buying.recent_sales import SalesReader
from distinv.web.page.buying.reordering import supplies

NOW = datetime(2010, 12, 30, tzinfo=UTC)
"""The month is imported at this time, so its first day is too old to count."""
SERVICES = {"POST", "DOT", "M", "C2", "D", "S", "B", "PADS", "BANK CHARGES", "AMAZONFEE", "CRUK"}
SPARE_UNITS = 50
DAY = timedelta(days=1)
START = NOW - 28 * DAY
RESTOCKED_AT = NOW - DAY / 2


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


def time_on_sale(changes: list[tuple[datetime, int]], is_imported: bool) -> timedelta:
    """Return an item's divisor from its sales and returns, by looking at each day in turn."""
    if is_imported:
        return NOW - max(START, min(at for at, _units in changes))
    opening = -sum(units for _at, units in changes if units < 0)
    changes = [*changes, (RESTOCKED_AT, SPARE_UNITS)]
    total = timedelta()
    for number in range(28):
        morning = START + number * DAY
        stock = opening + sum(units for at, units in changes if at < morning)
        if stock > 0 or any(morning <= at < morning + DAY for at, _units in changes):
            total += DAY
    return total


def expected_days(invoices: list[Invoice], is_imported: bool) -> dict[str, tuple[int, Decimal]]:
    """Return the sold units and the days of supply by SKU, from the file alone."""
    by_sku = defaultdict(list)
    for invoice in invoices:
        for sku, units in invoice.lines.items():
            by_sku[sku].append((invoice.at, units if invoice.is_return else -units))
    expected = {}
    for sku, changes in by_sku.items():
        sold = -sum(units for at, units in changes if units < 0 and at >= START)
        left = SPARE_UNITS + sum(units for _at, units in changes if units > 0)
        if sold:
            period = max(7 * DAY, time_on_sale(changes, is_imported))
            expected[sku] = sold, Decimal(10 * left * period // (sold * DAY)) / 10
    return expected


def book(store: InventoryStore, invoices: list[Invoice], is_imported: bool) -> None:
    """Book the month. The opening stock is dated today, or else runs out with the last sale."""
    spare = {sku: SPARE_UNITS for invoice in invoices for sku in invoice.lines}
    opening: Counter[str] = Counter()
    for invoice in invoices:
        if not invoice.is_return:
            opening.update(invoice.lines)
    store.execute([calls.put_item(sku) for sku in spare])
    store.receive(opening, occurred_at=NOW if is_imported else NOW - 40 * DAY)
    store.receive(spare, occurred_at=RESTOCKED_AT)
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


async def measure(invoices: list[Invoice], is_imported: bool) -> None:
    steps = []

    async def time_steps() -> None:
        while True:
            before = thread_time()
            await checkpoint()
            steps.append(thread_time() - before)

    with InventoryStore(clock=lambda: time_us_of(NOW)) as store:
        book(store, invoices, is_imported)
        reader = SalesReader()
        copy = await copy_of(store)
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(time_steps)
            await checkpoint()
            start = thread_time()
            rows = await supplies(copy, await reader.read(backend_of(store), time_us_of(NOW)), MAIN)
            seconds = thread_time() - start
            await checkpoint()
            tasks.cancel_scope.cancel()
        store.purchase({rows[0].stock.item.sku: 1})
        start = thread_time()
        await supplies(copy, await reader.read(backend_of(store), time_us_of(NOW)), MAIN)
        next_seconds = thread_time() - start
    found = {row.stock.item.sku: (row.sold, row.days) for row in rows}
    if found != expected_days(invoices, is_imported):
        raise SystemExit("the days of supply differ from the sum of the file")
    sales = sum(not invoice.is_return for invoice in invoices)
    print(f"{sales} sales, {len(rows)} items agree: {seconds:.2f} s")
    print(f"after another sale: {next_seconds * 1000:.0f} ms")
    print(f"longest step: {max(steps) * 1000:.0f} ms")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("file", type=Path)
    parser.add_argument("--copies", type=int, nargs="+", default=[1, 10])
    arguments = parser.parse_args()
    invoices = read_invoices(arguments.file)
    for copies in arguments.copies:
        for is_imported in False, True:
            print("Stock entered today" if is_imported else "Stock that runs out")
            anyio.run(measure, invoices * copies, is_imported)


if __name__ == "__main__":
    main()
