"""Times the exports of a year of orders in one process, and prints the CPU seconds as JSON.

    python -m benchmarks.shop.books_year STORE ORDERS

The store is built if it does not exist. This module runs with release 0.5.0 or later.
"""

import inspect
import json
import sys
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from random import Random
from time import process_time

from benchmarks.harness.history import LINES, building
from distinv import InventoryStore, calls

SKUS = [f"SKU-{number:04}" for number in range(4_000)]
LOCATIONS = ["main", "north", "south"]
START = datetime(2025, 1, 1, tzinfo=UTC)
LEDGER = "the whole ledger"


def build(path: Path, orders: int) -> None:
    """Sell evenly through the year. One order in fifty is returned, and as many are corrected."""
    random = Random(1)
    now = START - timedelta(days=1)
    # In memory, because a sync for each order would take most of the time.
    with InventoryStore(clock=lambda: int(now.timestamp() * 1e6)) as store:
        store.execute([calls.put_item(sku, name=f"Item {sku}") for sku in SKUS])
        for location in LOCATIONS:
            store.put_location(location, sellable=True)
            store.receive(dict.fromkeys(SKUS, orders), location=location)
        for number in range(orders):
            now = START + timedelta(days=365) * (number / orders)
            lines = dict.fromkeys(random.sample(SKUS, LINES), 1)
            name = f"order-{number}"
            location = random.choice(LOCATIONS)
            sale = store.purchase(lines, location=location, reference=name, idempotency_key=name)
            if number % 25 == 0:
                store.reverse(sale, reason="returned" if number % 2 else "correction")
        store.backup(path)


def jobs(store: InventoryStore, output: Path) -> dict[str, Callable[[], object]]:
    day = START.replace(month=2, day=10)
    report = partial(store.export, output, what="report")
    found: dict[str, Callable[[], object]] = {
        LEDGER: lambda: sum(entry.delta for entry in store.iter_ledger()),
        "report of the year": partial(report, since=START),
        "report of a day in February": partial(report, since=day, until=day + timedelta(days=1)),
        "report of the last month": partial(report, since=START.replace(month=12)),
        "stock on a day in February": partial(store.export, output, at=day),
    }
    if "dated_by" in inspect.signature(store.export).parameters:
        found["report of the year by event"] = partial(report, since=START, dated_by="event")
    return found


def main() -> None:
    directory = Path(sys.argv[1])
    if not directory.exists():
        with building(directory) as partial_directory:
            build(partial_directory / "store.db", int(sys.argv[2]))
    seconds = {}
    with InventoryStore(directory / "store.db") as store:
        for name, job in jobs(store, directory / "export.csv").items():
            began = process_time()
            job()
            seconds[name] = process_time() - began
    print(json.dumps(seconds))


if __name__ == "__main__":
    main()
