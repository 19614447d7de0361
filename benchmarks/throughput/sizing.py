"""Measures what a history of orders costs in disk space, memory and time.

Stores of two sizes are built in this process (see `stores.py`). Two more, 10 and 100 times as
large, are mostly synthetic (see `padding.py`). In each round, one server starts on each store and
takes orders and carts. Backup, verify and restore are measured only on real stores of up to
`MAINTAINED_MAX` orders, because they read the whole history.
"""

import argparse
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory
from time import perf_counter
from typing import Any

from benchmarks.harness import maintenance
from benchmarks.harness.figures import MEGABYTE, show_figures, summary
from benchmarks.harness.history import LINES, ORDERS, History
from benchmarks.harness.machine import peak_bytes, resident_bytes
from benchmarks.harness.stores import Shop, padded_store_of, servers_on, store_of
from benchmarks.peers.ours import Running
from benchmarks.throughput.orders import CHECKOUT, Books, Workload

MAINTAINED_MAX = 1_000_000
EXTRAPOLATED = 100_000_000
USUAL = Workload("64 callers, 3 lines per order", 64, lines=LINES)
SHAPES: dict[str, Callable[[Shop, int], None]] = {
    "order with 1 line": lambda shop, count: shop.sell(range(count), 1),
    "order with 3 lines": lambda shop, count: shop.sell(range(count)),
    "order with 20 lines": lambda shop, count: shop.sell(range(count), 20),
    "cart with 3 lines": Shop.check_out,
}
COLUMNS = {
    "start_s": "startup s",
    "started_mb": "MB at startup",
    "peak_mb": "MB under load",
    "order_us": "µs per order",
    "cart_us": "µs per cart",
}


def bytes_of(fill: Callable[[Shop, int], None], count: int, directory: Path) -> int:
    """Return the size of a store after `count` orders or carts."""
    with TemporaryDirectory(dir=directory) as scratch:
        path = Path(scratch, "store.sqlite3")
        with closing(Shop(path)) as shop:
            fill(shop, count)
        return path.stat().st_size


async def serve(store: Path, orders: int, directory: Path, seconds: float) -> dict[str, float]:
    """Start one server on a copy of the store, and return a value for each of the `COLUMNS`."""
    servers = servers_on(store, 1, directory)
    began = perf_counter()
    async with servers, servers.client("shop") as inventory:
        running, books = Running(servers, inventory), Books(orders)
        (pid,) = running.pids
        start_s = perf_counter() - began
        started_mb = resident_bytes(pid) / MEGABYTE
        await inventory.put_item("FIRST")  # The first command after a restore waits for a second.
        return {
            "start_s": start_s,
            "started_mb": started_mb,
            "order_us": (await books.run(running, USUAL, seconds)).servers_us,
            "cart_us": (await books.run(running, CHECKOUT, seconds)).servers_us,
            "peak_mb": peak_bytes(pid) / MEGABYTE,
        }


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    largest = options.orders or ORDERS
    sizes = (max(1, largest // 10), largest, 10 * largest, 100 * largest)
    histories = [History(orders, options.cache) for orders in sizes]
    stores = [store_of(each) for each in histories[:2]]
    stores += [padded_store_of(each, real=largest // 4) for each in histories[2:]]
    rows: list[dict[str, Any]] = [
        {"orders": orders, "bytes": store.stat().st_size, "synthetic": orders > largest}
        for orders, store in zip(sizes, stores)
    ]
    rounds: list[list[dict[str, float]]] = [[] for _ in histories]
    for _ in range(options.curve_rounds):
        for history, store, found in zip(histories, stores, rounds):
            with TemporaryDirectory(dir=options.directory) as directory:
                found.append(await serve(store, history.orders, Path(directory), options.seconds))
    for history, row, found in zip(histories, rows, rounds):
        row |= {name: summary([each[name] for each in found]) for name in COLUMNS}
        if history.orders <= MAINTAINED_MAX and not row["synthetic"]:
            with TemporaryDirectory(dir=options.directory) as directory:
                servers_on(store_of(history), 1, Path(directory))
                row["maintenance"] = await maintenance.measure(Path(directory, "server-1"))
    count = histories[0].orders
    empty = bytes_of(Shop.check_out, 0, options.cache)
    shapes = {
        name: round((bytes_of(fill, count, options.cache) - empty) / count)
        for name, fill in SHAPES.items()
    }
    return {"sizing": {"rows": rows, "shapes": shapes, "shapes_of": count}}


def largest_real(rows: list[dict[str, Any]]) -> dict[str, Any]:
    return [row for row in rows if not row["synthetic"]][-1]


def succeeded(found: dict[str, Any]) -> bool:
    return True


def show(found: dict[str, Any]) -> None:
    data = found["sizing"]
    print(
        f"Measured on one server. All orders have {LINES} lines, a reference and a live key.\n"
        "µs: the server's CPU time, with 64 callers. MB under load: the peak within a round.\n"
    )
    print(f"{'orders':>12}{'store MB':>10}{'bytes each':>12}", end="")
    print("".join(f"{title:>20}" for title in COLUMNS.values()))
    for row in data["rows"]:
        print(f"{row['orders']:>12,}{row['bytes'] / MEGABYTE:>10,.0f}", end="")
        print(f"{row['bytes'] / row['orders']:>12,.0f}", end="")
        print("".join(f"{show_figures(row[name]):>20}" for name in COLUMNS))
    print("\nThe last two stores have synthetic histories, so their sizes are approximate.\n")
    maintained = [row for row in data["rows"] if "maintenance" in row]
    for row in maintained:
        print(f"{row['orders']:>12,} orders: {maintenance.show(row['maintenance'])}")
    print(f"\nBytes on disk, measured over {data['shapes_of']:,} of each:")
    for name, size in data["shapes"].items():
        print(f"{size:>12,}  {name}")
    last = largest_real(data["rows"])
    print(f"\nExtrapolated linearly to {EXTRAPOLATED:,} orders, not measured:")
    size = last["bytes"] * EXTRAPOLATED / last["orders"]
    print(f"{size / MEGABYTE:>12,.0f}  MB of store, from {last['orders']:,} orders")
    for row in maintained[-1:]:
        for name, cost in row["maintenance"].items():
            minutes = cost["s"] / 60 * EXTRAPOLATED / row["orders"]
            print(f"{minutes:>12,.0f}  minutes for {name}, from {row['orders']:,} orders")
