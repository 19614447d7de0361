"""Compares the delivery that pays off many short sales with an ordinary delivery.

Run it with `python -m benchmarks.shop.pay_off`. Both items have the same number of sales in one
store. Each delivery is reversed after it is timed, so that the next one finds the same shortfall.
"""

import argparse
import time
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from distinv import InventoryStore


def _delivery_us(store: InventoryStore, sku: str, units: int) -> float:
    began = time.perf_counter()
    receipt = store.receive({sku: units})
    elapsed_s = time.perf_counter() - began
    assert not receipt.short_levels
    store.reverse(receipt)
    return elapsed_s * 1e6


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sales", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=200)
    options = parser.parse_args()
    with TemporaryDirectory() as folder, InventoryStore(Path(folder) / "shop.db") as store:
        store.put_item("SHORT")
        store.put_item("STOCKED")
        store.receive({"STOCKED": options.sales})
        for _ in range(options.sales):
            store.purchase({"SHORT": 1, "STOCKED": 1}, happened=True)
        short_us = []
        stocked_us = []
        for _ in range(options.rounds):
            assert store.level("SHORT").shortfall == options.sales
            short_us.append(_delivery_us(store, "SHORT", 2 * options.sales))
            stocked_us.append(_delivery_us(store, "STOCKED", 2 * options.sales))
    print(
        f"paying off {options.sales:,} sales: {median(short_us):.0f} µs against "
        f"{median(stocked_us):.0f}; ratio {median(short_us) / median(stocked_us):.2f}"
    )


if __name__ == "__main__":
    main()
