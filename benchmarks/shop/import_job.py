"""Imports one generated file into a new store, and prints the CPU time as JSON.

Usage: `python -m benchmarks.shop.import_job JOB LINES`. The files go into the current directory.
This module uses only the public API of 0.5.0, so that it also runs with a checkout of that release.
"""

import json
import logging
import sys
from collections.abc import Iterator
from datetime import datetime, timedelta
from pathlib import Path
from random import Random
from time import process_time

from distinv import ImportReport, InventoryStore

JOBS = ("orders", "first-stock", "next-stock")
"""The first stock list creates its items, and the next one changes all their levels."""
FILE = Path("export.csv")
SKUS_SOLD = 2_000
ON_HAND = 1_000_000
FIRST_ORDER = datetime.fromisoformat("2025-01-01 08:00")


def stock_list(lines: int, on_hand: int) -> Iterator[str]:
    yield "SKU,Name,Quantity\n"
    for number in range(lines):
        yield f"SKU-{number:06},Item {number},{on_hand + number % 500}\n"


def order_export(lines: int) -> Iterator[str]:
    """Yield a shop's completed orders, which have two lines on average."""
    random = Random(lines)
    order = 0
    yield "Order ID,Order date,Status,SKU,Quantity,Price\n"
    for _ in range(lines):
        order += random.randrange(2)
        ordered_at = FIRST_ORDER + timedelta(minutes=order)
        sku = f"SKU-{random.randrange(SKUS_SOLD):06}"
        yield f"A{order:07},{ordered_at},completed,{sku},{random.randint(1, 5)},9.90\n"


def prepare(store: InventoryStore, job: str, lines: int) -> None:
    """Write the job's file, and create the stock that the job expects."""
    if job == "orders":
        # A delivery brings the stock, because older orders would ask about a stock list's time.
        for number in range(SKUS_SOLD):
            store.put_item(f"SKU-{number:06}")
            store.receive({f"SKU-{number:06}": ON_HAND})
        FILE.write_text("".join(order_export(lines)))
        return
    FILE.write_text("".join(stock_list(lines, ON_HAND)))
    if job != "first-stock":
        run(store, "first-stock")
        FILE.write_text("".join(stock_list(lines, 1)))


def run(store: InventoryStore, job: str) -> ImportReport:
    return store.import_file(FILE, kind="orders" if job == "orders" else "set")


def main(job: str, lines: int) -> None:
    logging.getLogger("distinv.files").setLevel(logging.ERROR)  # The layouts are guessed.
    with InventoryStore("store.db") as store:
        prepare(store, job, lines)
    with InventoryStore("store.db") as store:  # A nightly job starts with empty caches.
        began = process_time()
        report = run(store, job)
        cpu_s = process_time() - began
    assert report.applied == lines, report
    print(json.dumps({"cpu_s": cpu_s}))


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
