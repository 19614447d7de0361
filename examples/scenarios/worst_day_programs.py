"""The till and the web shop that `worst_day.py` runs, each in its own process.

A program reads one JSON request per line from its standard input, and prints one JSON response.
Neither program has any code for recovery: each starts in the same way after a kill or a restore.
"""

import argparse
import json
import sqlite3
import sys
from collections.abc import Callable
from contextlib import closing, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from distinv import OrderStatus
from distinv.errors import DistinvError, OutcomeUnknown, Unavailable
from distinv.sync import Checkout, InventoryClient, Till

TIMEOUT_S = 2.0
"""Time for which a web customer waits in an outage. Customers at a till never wait."""


def run_till(inventory: InventoryClient, name: str, journal: Path) -> None:
    with Till(inventory, name, journal=journal) as till:

        def catch_up() -> dict[str, str]:
            """Return one reason for each thing that receipts still wait for."""
            if till.sync():
                return {}
            waits: dict[str, str] = {}
            for receipt in till.unbooked():
                waits[receipt.waits_for] = receipt.reason
            return waits or {"servers": "The till has not reached the servers yet."}

        serve(sell=till.sell, take_back=till.take_back, catch_up=catch_up)


class WebShop:
    """A shop that handles one request at a time, and therefore needs no lock on its baskets."""

    def __init__(self, checkout: Checkout, database: sqlite3.Connection) -> None:
        self.checkout = checkout
        self.database = database
        database.execute(
            "CREATE TABLE IF NOT EXISTS orders (number TEXT PRIMARY KEY, lines, shipped_at)"
        )

    def order(self, number: str, lines: dict[str, int]) -> None:
        self.checkout.reserve(number, lines)  # If this fails, the customer is turned away.
        self.database.execute("INSERT INTO orders VALUES (?, ?, NULL)", (number, json.dumps(lines)))

    def ship(self, number: str, lines: dict[str, int]) -> None:
        now = datetime.now(UTC)
        self.database.execute(
            "UPDATE orders SET shipped_at = ? WHERE number = ?", (now.isoformat(), number)
        )
        with suppress(Unavailable, OutcomeUnknown):  # The reconciler books the parcel later.
            self.checkout.ship(number, lines, occurred_at=now)

    def status_of(self, number: str) -> OrderStatus:
        query = "SELECT lines, shipped_at FROM orders WHERE number = ?"
        row = self.database.execute(query, (number,)).fetchone()
        if row is None:
            return OrderStatus("cancelled")
        lines, shipped_at = row
        if shipped_at is None:
            return OrderStatus("placed", json.loads(lines))
        return OrderStatus(
            "shipped", json.loads(lines), occurred_at=datetime.fromisoformat(shipped_at)
        )

    def reconcile(self) -> list[str]:
        """Run the job that a real shop runs every minute, with its open and recent orders."""
        orders = [number for (number,) in self.database.execute("SELECT number FROM orders")]
        return self.checkout.reconcile(self.status_of, orders=orders, grace=0)


def run_web_shop(inventory: InventoryClient, since: datetime, path: Path) -> None:
    with closing(sqlite3.connect(path, isolation_level=None)) as database:
        shop = WebShop(Checkout(inventory, "web", since=since), database)
        serve(order=shop.order, ship=shop.ship, reconcile=shop.reconcile)


def serve(**actions: Callable[..., Any]) -> None:
    for line in sys.stdin:
        action, *arguments = json.loads(line)
        try:
            response = {"result": actions[action](*arguments)}
        except* DistinvError as errors:  # The reconciler reports its errors as a group.
            response = {"error": str(errors.exceptions[0])}
        print(json.dumps(response), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description="Run one program of worst_day.py.")
    parser.add_argument("name", help='"web", or the name of a till')
    parser.add_argument("file", type=Path, help="the database of orders, or the till's journal")
    parser.add_argument("cluster")
    parser.add_argument("since", type=datetime.fromisoformat, help="time of the opening stock")
    parser.add_argument("servers", nargs="+", help="addresses of the servers")
    options = parser.parse_args()
    with InventoryClient(options.cluster, servers=options.servers, timeout=TIMEOUT_S) as inventory:
        if options.name == "web":
            run_web_shop(inventory, options.since, options.file)
        else:
            run_till(inventory, options.name, options.file)


if __name__ == "__main__":
    main()
