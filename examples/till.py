"""A till that also starts, scans and sells offline: python till.py till-7

Scan a barcode or type a SKU, optionally after an amount: `3*MUG`. An empty line ends the
receipt, and `void NUMBER` cancels an earlier one.
"""

import os
import sqlite3
import sys
import threading
import time
from collections import Counter
from contextlib import closing, suppress

from distinv import DistinvError, Item, NotFound, Unavailable
from distinv.sync import InventoryClient, Till


def copy_catalog(inventory: InventoryClient, path: str) -> None:
    rows = []
    for item in inventory.iter_items():
        gtins = [code.zfill(14) for code in item.barcodes if code.isdigit() and len(code) >= 8]
        rows += [(code, item.sku, item.scale) for code in {item.sku, *item.barcodes, *gtins}]
    with closing(sqlite3.connect(path)) as catalog, catalog:  # One transaction.
        catalog.execute("DELETE FROM codes")
        catalog.executemany("INSERT INTO codes VALUES (?, ?, ?)", rows)


def keep_copying(inventory: InventoryClient, path: str) -> None:
    while True:
        with suppress(DistinvError):  # The previous copy stays in use.
            copy_catalog(inventory, path)
        time.sleep(60)


def scan(catalog: sqlite3.Connection, line: str) -> dict[str, int]:
    amount, _, code = line.rpartition("*")
    query = "SELECT DISTINCT sku, scale FROM codes WHERE code IN (?, ?)"
    found = catalog.execute(query, (code, code.zfill(14))).fetchall()
    if len(found) != 1:
        raise NotFound(f"{len(found)} items have the code {code!r}.")
    sku, scale = found[0]
    return {sku: Item(sku, scale=scale).to_units(amount or 1)}


def serve(till: Till, catalog: sqlite3.Connection) -> None:
    basket: Counter[str] = Counter()
    for line in map(str.strip, sys.stdin):
        try:
            if line.startswith("void "):
                till.void(line.removeprefix("void "))
            elif line:
                basket += Counter(scan(catalog, line))
            elif basket:
                number = os.urandom(8).hex()  # A counter would repeat after a lost disk.
                till.sell(number, basket)
                print(f"receipt {number}: {dict(basket)}", flush=True)
                basket.clear()
                for receipt in till.unbooked():
                    if receipt.waits_for != "servers":
                        print(f"{receipt.number} waits: {receipt.reason}")
        except DistinvError as error:
            print(error, flush=True)


if __name__ == "__main__":
    name = sys.argv[1] if sys.argv[1:] else "till-1"
    path = f"{name}-catalog.db"
    with (
        InventoryClient(os.environ.get("EXAMPLE_CLUSTER", "sandbox")) as inventory,
        Till(inventory, name, journal=f"{name}.db") as till,
        closing(sqlite3.connect(path)) as catalog,
    ):
        catalog.execute("CREATE TABLE IF NOT EXISTS codes(code, sku, scale, UNIQUE(code, sku))")
        if not catalog.execute("SELECT 1 FROM codes").fetchone():
            with suppress(Unavailable):  # Only the first start waits for the servers.
                copy_catalog(inventory, path)
        threading.Thread(target=keep_copying, args=(inventory, path), daemon=True).start()
        serve(till, catalog)
