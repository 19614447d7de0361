"""Compares a till's first short sales with those after many others, on one real server.

python -m benchmarks.shop.till_short_sales --sales 100000
"""

import argparse
import logging
from statistics import median
from time import perf_counter

import anyio

from benchmarks.shop.till_requests import counting
from distinv.sync import InventoryClient, Till
from distinv.testing.processes import ServerFailed, ServerProcesses

SAMPLES = 200


def sample(inventory: InventoryClient, till: Till, label: str, sku: str) -> None:
    took_s = []
    with counting() as requests:
        for number in range(SAMPLES):
            began = perf_counter()
            till.sell(f"{label}/{number}", {sku: 1})
            till.sync()
            took_s.append(perf_counter() - began)
    print(f"{label:<24}{requests() / SAMPLES:>6.2f} requests{1_000 * median(took_s):>8.2f} ms")


def measure(inventory: InventoryClient, till: Till, sales: int) -> None:
    inventory.put_item("BAG")
    inventory.put_item("MUG")
    inventory.receive({"MUG": SAMPLES + 1})
    till.sell("first", {"MUG": 1})
    till.sync()
    sample(inventory, till, "in stock", "MUG")
    sample(inventory, till, "short", "BAG")
    for number in range(sales):
        till.sell(number, {"BAG": 1})
    till.sync()
    sample(inventory, till, f"short, after {sales:,}", "BAG")
    if inventory.level("BAG").shortfall != sales + 2 * SAMPLES:
        raise ServerFailed("the till has not booked every sale once")


async def main(sales: int) -> None:
    async with ServerProcesses(1) as servers:
        journal = servers.directory / "till.db"
        with (
            servers.blocking_client() as inventory,
            Till(inventory, "till-1", journal=journal, background=False) as till,
        ):
            await anyio.to_thread.run_sync(measure, inventory, till, sales)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Measure the median cost of a short sale.")
    parser.add_argument("--sales", type=int, default=100_000, help="short sales in between")
    logging.getLogger("distinv.till").disabled = True
    anyio.run(main, parser.parse_args().sales)
