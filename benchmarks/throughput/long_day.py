"""Sends orders to three servers without a pause, and reports each stretch of the run.

The store starts empty. Each order has one line, a random key and a reference. After each stretch,
the benchmark times a fixed computation, which tells a slow machine from a slow store. Finally, it
backs up, verifies and restores one server's data.
"""

import argparse
import os
import random
from pathlib import Path
from tempfile import TemporaryDirectory
from time import perf_counter
from typing import Any

import anyio
from attrs import define, field

from benchmarks.harness import maintenance
from benchmarks.harness.figures import MEGABYTE, quantile
from benchmarks.harness.history import new_order
from benchmarks.harness.load import stock_up
from benchmarks.harness.machine import calibration_ms, cpu_us, peak_bytes, resident_bytes
from benchmarks.harness.stores import arguments_of
from benchmarks.harness.workload import SKUS
from distinv.runtime.snapshots import STORE_FILE
from distinv.testing.processes import ServerProcesses

ORDERS = 3_000_000
STRETCHES = 30
CALLERS = 64


@define(eq=False)
class Stretches:
    """Collects the latency of each order, and summarizes every `size` orders."""

    servers: ServerProcesses
    size: int
    rows: list[dict[str, Any]] = field(factory=list)
    _took_s: list[float] = field(factory=list)
    _began: float = 0.0
    _spent_us: list[int] = field(factory=list)

    def begin(self) -> None:
        self._took_s, self._spent_us, self._began = [], self._cpu_us(), perf_counter()

    def add(self, took_s: float) -> None:
        self._took_s.append(took_s)
        if len(self._took_s) == self.size:
            self.rows.append(self._row())
            self.begin()

    def _row(self) -> dict[str, Any]:
        per_s = self.size / (perf_counter() - self._began)
        spent = zip(self._cpu_us(), self._spent_us, strict=True)
        client_us, *servers_us = (round((late - early) / self.size, 1) for late, early in spent)
        store = self.servers.servers[0].data_dir / STORE_FILE
        took_s = sorted(self._took_s)
        return {
            "orders": (len(self.rows) + 1) * self.size,
            "per_s": round(per_s),
            "p50_ms": round(1_000 * quantile(took_s, 0.5), 2),
            "p99_ms": round(1_000 * quantile(took_s, 0.99), 2),
            "max_ms": round(1_000 * took_s[-1], 2),
            "client_us": client_us,
            "servers_us": servers_us,
            "memory_mb": [round(resident_bytes(pid) / MEGABYTE) for pid in pids(self.servers)],
            "store_mb": round(store.stat().st_size / MEGABYTE),
            "calibration_ms": calibration_ms(),
        }

    def _cpu_us(self) -> list[int]:
        return [cpu_us(pid) for pid in (os.getpid(), *pids(self.servers))]


def pids(servers: ServerProcesses) -> list[int]:
    """Return the process id of each server. Raise ServerFailed if one has exited."""
    for server in servers.servers:
        server.check()
    return [server.pid or 0 for server in servers.servers]


async def sell(servers: ServerProcesses, orders: int) -> list[dict[str, Any]]:
    stretches, numbers = Stretches(servers, max(1, orders // STRETCHES)), iter(range(orders))

    async def call() -> None:
        for number in numbers:
            order, sent_at = new_order(number, [random.choice(SKUS)]), perf_counter()
            await inventory.ship(**arguments_of(order))
            stretches.add(perf_counter() - sent_at)

    async with servers.client("shop") as inventory:
        await stock_up(inventory)
        stretches.begin()
        async with anyio.create_task_group() as group:
            for _ in range(CALLERS):
                group.start_soon(call)
    return stretches.rows


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    orders = options.orders or ORDERS
    with TemporaryDirectory(dir=options.directory, prefix="long-day-") as directory:
        async with ServerProcesses(3, directory=Path(directory), log_level="warning") as servers:
            rows = await sell(servers, orders)
            peak_mb = round(max(map(peak_bytes, pids(servers))) / MEGABYTE)
            statuses = await servers.wait_converged()
        costs = await maintenance.measure(servers.servers[0].data_dir)
    return {
        "long_day": {
            "orders": orders,
            "rows": rows,
            "peak_mb": peak_mb,
            "digests": sorted({status.state_digest for status in statuses}),
            "maintenance": costs,
        }
    }


def succeeded(found: dict[str, Any]) -> bool:
    return len(found["long_day"]["digests"]) == 1


def show(found: dict[str, Any]) -> None:
    data = found["long_day"]
    print(
        f"{data['orders']:,} orders from {CALLERS} callers, each with a random key and a "
        "reference. None failed.\n"
        "server µs, client µs: CPU time per order. The calibration times a fixed computation.\n"
    )
    print(f"{'orders':>10}{'orders/s':>10}{'p50 ms':>8}{'p99 ms':>8}{'max ms':>8}", end="")
    print(f"{'server µs':>15}{'client µs':>11}{'server MB':>15}{'store MB':>10}  calibration ms")
    for row in data["rows"]:
        print(f"{row['orders']:>10,}{row['per_s']:>10,}", end="")
        print("".join(f"{row[name]:>8.1f}" for name in ("p50_ms", "p99_ms", "max_ms")), end="")
        print("".join(f"{each:>5.0f}" for each in row["servers_us"]), end="")
        print(f"{row['client_us']:>11.0f}", end="")
        print("".join(f"{each:>5}" for each in row["memory_mb"]), end="")
        print(f"{row['store_mb']:>10,}{row['calibration_ms']:>16.2f}")
    print(f"\npeak memory of a server: {data['peak_mb']} MB")
    print(f"time and peak memory: {maintenance.show(data['maintenance'])}")
    if not succeeded(found):
        print(f"FAILED: the servers' digests differ: {data['digests']}")
