"""Measures the waits of sales while `distinv serve --backups` takes its daily backup.

    python -m benchmarks.shop.daily_backup

One till sells without a pause. Each round backdates the backups, so that the server takes another.
"""

import argparse
import json
import re
import statistics
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from time import perf_counter
from typing import NamedTuple

from distinv import DistinvError, InventoryStore, calls
from distinv.runtime.maintenance.restore import restore
from distinv.sync import InventoryClient
from distinv.testing.ports import free_port

BATCH = 100
BACKDATED = "shop-2020-"


class Sale(NamedTuple):
    wait_s: float
    is_during_backup: bool
    has_failed: bool


def build_shop(directory: Path, items: int, rows: int) -> Path:
    """Return a data directory with this many items and ledger rows, one for each sale."""
    skus = [f"SKU-{number}" for number in range(items)]
    with InventoryStore(":memory:") as store:
        for first in range(0, items, BATCH):
            batch = skus[first : first + BATCH]
            store.execute([calls.put_item(sku, name=f"Item {sku}") for sku in batch])
            store.receive(dict.fromkeys(batch, 10**6))
        for number in range(rows - items):
            store.ship({skus[number % items]: 1}, idempotency_key=f"sale-{number}")
        store.backup(directory / "store")
    restore(directory / "store", directory / "data", cluster_name="shop")
    return directory / "data"


def sell_until_backed_up(till: InventoryClient, folder: Path, items: int) -> list[Sale]:
    sales: list[Sale] = []
    while all(BACKDATED in path.name for path in folder.glob("*.backup")):
        is_during_backup = any(folder.glob(".distinv-scratch-*"))
        began = perf_counter()
        has_failed = False
        try:
            till.ship({f"SKU-{len(sales) % items}": 1})
        except DistinvError:
            has_failed = True
        sales.append(Sale(perf_counter() - began, is_during_backup, has_failed))
    return sales


def make_due(folder: Path) -> None:
    """Rename the backups into the past. The name holds the time."""
    for path in folder.glob("*.backup"):
        path.rename(path.with_name(re.sub(r"^shop-\d{4}-", BACKDATED, path.name)))


def show(label: str, sales: list[Sale]) -> None:
    waits_ms = [sale.wait_s * 1_000 for sale in sales]
    print(
        f"  {label:<14} {sum(waits_ms) / 1_000:5.1f} s, {len(sales):6,} sales, "
        f"{sum(sale.has_failed for sale in sales)} failed, "
        f"median wait {statistics.median(waits_ms):.1f} ms, longest {max(waits_ms):.0f} ms"
    )


def measure(directory: Path, options: argparse.Namespace) -> int:
    """Print the waits of each round, and return the number of failed sales."""
    data = build_shop(directory, options.items, options.rows)
    folder = directory / "backups"
    command = [sys.executable, "-m", "distinv", "serve", "--cluster=shop", f"--data={data}"]
    command += [f"--backups={folder}", "--bind=127.0.0.1:0", f"--beacon-port={free_port()}"]
    command += ["--json", "--log-level=warning", "--until-stdin-closes"]
    failed = 0
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        assert server.stdin is not None
        assert server.stdout is not None
        host, port = json.loads(server.stdout.readline())["address"]
        with InventoryClient("shop", servers=[f"{host}:{port}"]) as till:
            till.level("SKU-0", timeout=120)
            sell_until_backed_up(till, folder, options.items)  # This round warms the caches.
            for number in range(1, options.rounds + 1):
                make_due(folder)
                sales = sell_until_backed_up(till, folder, options.items)
                print(f"round {number}")
                show("before", [sale for sale in sales if not sale.is_during_backup])
                show("during backup", [sale for sale in sales if sale.is_during_backup])
                failed += sum(sale.has_failed for sale in sales)
        server.stdin.close()
        server.wait()
    return failed


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--items", type=int, default=20_000)
    parser.add_argument("--rows", type=int, default=200_000)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    with TemporaryDirectory(dir=".") as directory:
        failed = measure(Path(directory).absolute(), options)
    print(f"failed sales: {failed}")
    sys.exit(failed > 0)


if __name__ == "__main__":
    main()
