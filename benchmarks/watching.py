"""Measures the event rate and lag of watchers on a busy cluster, and their effect on writers.

Lag is the time from the writer's receipt to the watcher's event. Both run in one process, so it
includes the time they spend waiting for each other.
"""

from __future__ import annotations

import argparse
from time import perf_counter
from typing import Any

import anyio
from attrs import define, field

from benchmarks.figures import quantile, show_figures, summary
from benchmarks.load import WARM_UP_S, stock_up
from benchmarks.workload import SKUS
from distinv import Change, InventoryClient
from distinv.testing.processes import ServerProcesses

CALLERS = 64
WATCHERS = (0, 1, 8)


@define(eq=False)
class Measurement:
    """The writers and watchers of one measurement."""

    receipts: dict[int, float] = field(factory=dict)
    """Time at which the writer received each seq's receipt."""
    lags_s: list[float] = field(factory=list)
    events: int = 0
    stopping: bool = False

    async def write(self, inventory: InventoryClient, number: int) -> None:
        turn = number * 7_919
        while not self.stopping:
            receipt = await inventory.ship({SKUS[turn % len(SKUS)]: 1})
            self.receipts[receipt.seq] = perf_counter()
            turn += 1

    async def watch(self, inventory: InventoryClient) -> None:
        async for change in inventory.watch():
            if self.stopping:
                return
            if isinstance(change, Change):
                self.events += 1
                known = self.receipts.get(change.seq)
                self.lags_s.append(0.0 if known is None else perf_counter() - known)


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    rows: dict[int, list[dict[str, float]]] = {count: [] for count in WATCHERS}
    async with ServerProcesses(
        options.servers, cluster="watching", backend=options.backend, log_level="warning"
    ) as servers:
        async with servers.client("stockroom") as inventory:
            await stock_up(inventory)
        for _ in range(options.rounds):
            for count, found in rows.items():  # Interleave, so that noise affects all equally.
                found.append(await run_round(servers, count, options.seconds))
    return {
        "watch": {
            "callers": CALLERS,
            "rounds": options.rounds,
            "rows": [
                {"watchers": count}
                | {name: summary([each[name] for each in found]) for name in found[0]}
                for count, found in rows.items()
            ],
        }
    }


async def run_round(servers: ServerProcesses, watchers: int, seconds: float) -> dict[str, float]:
    measurement = Measurement()
    async with (
        servers.client("tills") as tills,
        servers.client("screens") as screens,
        anyio.create_task_group() as group,
    ):
        for _ in range(watchers):
            group.start_soon(measurement.watch, screens)
        for number in range(CALLERS):
            group.start_soon(measurement.write, tills, number)
        await anyio.sleep(WARM_UP_S)
        written, events = len(measurement.receipts), measurement.events
        measurement.lags_s.clear()
        await anyio.sleep(seconds)
        found = {
            "updates_per_s": (len(measurement.receipts) - written) / seconds,
            "events_per_s": (measurement.events - events) / seconds,
            "lag_p50_ms": 1_000 * quantile(measurement.lags_s, 0.5),
            "lag_p99_ms": 1_000 * quantile(measurement.lags_s, 0.99),
        }
        measurement.stopping = True
        group.cancel_scope.cancel()
    return found


def succeeded(found: dict[str, Any]) -> bool:
    return all(
        row["events_per_s"]["median"] > 0 for row in found["watch"]["rows"] if row["watchers"]
    )


def show(found: dict[str, Any]) -> None:
    data = found["watch"]
    print(f"{data['callers']} writers with concurrent watchers; {data['rounds']} rounds\n")
    print(f"{'watchers':>8}{'updates/s':>25}{'events/s':>25}{'lag p50 ms':>22}", end="")
    print(f"{'lag p99 ms':>22}")
    for row in data["rows"]:
        names = ("updates_per_s", "events_per_s", "lag_p50_ms", "lag_p99_ms")
        updates, events, p50, p99 = (show_figures(row[name]) for name in names)
        print(f"{row['watchers']:>8}{updates:>25}{events:>25}{p50:>22}{p99:>22}")
