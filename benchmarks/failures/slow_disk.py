"""Measures sales while every sync of the leader's disk suddenly takes 200 ms longer.

Each round starts a new cluster. With `--baseline`, another checkout's servers are measured too.
"""

import argparse
import random
from pathlib import Path
from time import perf_counter
from typing import Any

import anyio

from benchmarks.harness import sync_delay
from benchmarks.harness.figures import longest_gap_ms, show_figures, summary
from benchmarks.harness.history import LINES, new_order
from benchmarks.harness.load import WARM_UP_S, stock_up
from benchmarks.harness.machine import REPOSITORY
from benchmarks.harness.stores import arguments_of
from benchmarks.harness.workload import PLENTY, SKUS
from benchmarks.peers.api import calling
from distinv import DistinvError, InventoryClient
from distinv.testing.processes import ServerProcesses

DELAY_MS = 200
CALLERS = 8
SLOW_ROUNDS = 3
"""Length of the slow phase, in multiples of `--seconds`."""
MEDIANS = {
    "before_per_s": "orders/s before",
    "after_per_s": "orders/s with the slow disk",
    "before_pause_ms": "longest pause before, ms",
    "after_pause_ms": "longest pause with the slow disk, ms",
}
TOTALS = {
    "slow_syncs": "delayed syncs",
    "elections": "elections",
    "failed": "failed calls",
    "wrong_units": "units that differ from the receipts",
}
LAUNCHER = """
import runpy, sys
sys.path.insert(0, sys.argv.pop(1))
sys.argv.remove("--no-backups")  # Releases before 2.0 lack this option.
runpy.run_module("distinv", run_name="__main__")
"""


async def run_round(
    servers: ServerProcesses,
    inventory: InventoryClient,
    markers: Path,
    options: argparse.Namespace,
) -> dict[str, float]:
    sold_at: list[float] = []
    failures: list[DistinvError] = []

    async def sell(caller: int, skus: list[str]) -> None:
        try:
            await inventory.ship(**arguments_of(new_order(len(sold_at), skus)))
        except DistinvError as error:
            failures.append(error)
            await anyio.sleep(0.1)
        else:
            sold_at.append(perf_counter())

    async def term() -> int:
        return max(each.ballot.term for each in await inventory.status(digest=False))

    await stock_up(inventory)
    baskets = [random.sample(SKUS, LINES) for _ in SKUS]
    async with calling(sell, max(options.callers or [CALLERS]), baskets):
        await anyio.sleep(WARM_UP_S)
        begin = perf_counter()
        await anyio.sleep(options.seconds)
        phases = {"before": (begin, perf_counter())}
        first_term = await term()
        marker = markers / str((await servers.leader()).pid)
        marker.touch()
        begin = perf_counter()
        await anyio.sleep(SLOW_ROUNDS * options.seconds)
        phases["after"] = begin, perf_counter()
    shipped = sum([PLENTY - level.on_hand async for level in inventory.iter_levels()])
    found: dict[str, float] = {
        "slow_syncs": marker.stat().st_size,
        "elections": await term() - first_term,
        "failed": len(failures),
        "wrong_units": abs(shipped - LINES * len(sold_at)),
    }
    marker.unlink()
    for name, (begin, end) in phases.items():
        found[f"{name}_per_s"] = sum(begin <= at < end for at in sold_at) / (end - begin)
        found[f"{name}_pause_ms"] = longest_gap_ms(sold_at, begin, end)
    return found


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    checkouts = {"distinv": REPOSITORY, "baseline": options.baseline}
    rounds: dict[str, list[dict[str, float]]] = {name: [] for name in checkouts if checkouts[name]}
    async with (
        anyio.TemporaryDirectory(dir=options.directory, prefix="slow-disk-") as scratch,
        sync_delay.preloaded(DELAY_MS, scratch) as markers,
    ):
        for number, name in enumerate(list(rounds) * options.rounds):
            await options.load_check.wait()
            servers = ServerProcesses(
                directory=Path(scratch, f"round-{number}"),
                program=("-c", LAUNCHER, str(checkouts[name])),
                log_level="warning",
            )
            async with servers, servers.client("shop") as inventory:
                rounds[name].append(await run_round(servers, inventory, markers, options))
    return {"slow_disk": {"callers": max(options.callers or [CALLERS]), "rounds": rounds}}


def succeeded(found: dict[str, Any]) -> bool:
    return all(
        each["slow_syncs"] and each["after_per_s"] and not (each["failed"] or each["wrong_units"])
        for each in found["slow_disk"]["rounds"]["distinv"]
    )


def show(found: dict[str, Any]) -> None:
    rounds = found["slow_disk"]["rounds"]
    print(
        f"Each sync of the leader suddenly takes {DELAY_MS} ms longer, while "
        f"{found['slow_disk']['callers']} callers place orders.\n"
        f"Median (min-max) of {len(rounds['distinv'])} rounds. The counts are totals.\n"
    )
    print(f"{'':<38}", *(f"{name:>24}" for name in rounds))
    for name, label in (MEDIANS | TOTALS).items():
        columns = [[each[name] for each in taken] for taken in rounds.values()]
        cells = [sum(each) if name in TOTALS else show_figures(summary(each)) for each in columns]
        print(f"{label:<38}", *(f"{cell:>24}" for cell in cells))
