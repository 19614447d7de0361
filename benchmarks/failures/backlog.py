"""Measures the pause after `kill -9` of the leader, when a survivor is still applying a backlog.

The server with the highest id, which the election nominates, is off while large deliveries are
booked. The leader is killed as soon as that server has fetched them. Each round starts a new
cluster, and first measures the pause without a backlog. With `--baseline`, another checkout's
servers are measured too.
"""

import argparse
from pathlib import Path
from tempfile import TemporaryDirectory
from time import perf_counter
from typing import Any

import anyio

from benchmarks.failures.slow_disk import LAUNCHER
from benchmarks.harness.figures import show_figures, summary
from benchmarks.harness.machine import REPOSITORY
from distinv import InventoryClient, calls
from distinv.testing.processes import ServerProcess, ServerProcesses

LINES = 5_000
"""Lines of each delivery. This is the largest command, so it delays every message the most."""
DELIVERY_ROUNDS = 3
"""Duration of the deliveries, in units of `--seconds`."""
TIMEOUT_S = 120.0
POLL_S = 0.02


async def pause_ms(servers: ServerProcesses, inventory: InventoryClient) -> float:
    """Kill the leader, and return the time until the next sale is acknowledged."""
    leader = await servers.leader()
    await inventory.ship({"MUG": 1})
    killed_at = perf_counter()
    await leader.kill()
    await inventory.ship({"MUG": 1})
    return 1_000 * (perf_counter() - killed_at)


async def give_backlog(late: ServerProcess, inventory: InventoryClient, seconds: float) -> int:
    """Restart a server after many deliveries. Return the number of entries that it has to apply."""
    skus = [f"S{number}" for number in range(LINES)]
    for first in range(0, LINES, 500):
        await inventory.execute([calls.put_item(sku) for sku in skus[first : first + 500]])
    await late.stop()
    until = perf_counter() + seconds
    while perf_counter() < until:
        await inventory.receive(dict.fromkeys(skus, 1))
    last_index = max(status.last_index for status in await inventory.status(digest=False))
    await late.start()
    with anyio.fail_after(TIMEOUT_S):
        while True:
            for status in await inventory.status(digest=False):
                if status.name == late.name and status.commit >= last_index:
                    return status.commit - status.applied
            await anyio.sleep(POLL_S)


async def run_round(
    servers: ServerProcesses, inventory: InventoryClient, seconds: float
) -> dict[str, float]:
    await inventory.put_item("MUG")
    await inventory.receive({"MUG": 4})
    by_id = sorted(await inventory.status(digest=False), key=lambda status: status.node)
    lowest, _, highest = [servers[status.name] for status in by_id]
    await inventory.transfer_leadership(lowest.name)
    usual_ms = await pause_ms(servers, inventory)
    await lowest.start()
    await servers.wait_converged()
    await inventory.transfer_leadership(lowest.name)
    entries = await give_backlog(highest, inventory, DELIVERY_ROUNDS * seconds)
    backlog_ms = await pause_ms(servers, inventory)
    return {
        "usual_ms": usual_ms,
        "backlog_ms": backlog_ms,
        "entries": entries,
        "wrong_units": (await inventory.level("MUG")).on_hand,
    }


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    checkouts = {"distinv": REPOSITORY, "baseline": options.baseline}
    rounds: dict[str, list[dict[str, float]]] = {name: [] for name in checkouts if checkouts[name]}
    with TemporaryDirectory(dir=options.directory, prefix="backlog-") as scratch:
        for number, name in enumerate(list(rounds) * options.rounds):
            servers = ServerProcesses(
                directory=Path(scratch, f"round-{number}"),
                election=options.election,
                program=("-c", LAUNCHER, str(checkouts[name])),
            )
            async with servers, servers.client("shop", timeout=TIMEOUT_S) as inventory:
                rounds[name].append(await run_round(servers, inventory, options.seconds))
    return {"backlog": rounds}


def succeeded(found: dict[str, Any]) -> bool:
    return not any(each["wrong_units"] for each in found["backlog"]["distinv"])


def show(found: dict[str, Any]) -> None:
    for name, rounds in found["backlog"].items():
        usual, backlog, entries = (
            show_figures(summary([each[figure] for each in rounds]))
            for figure in ("usual_ms", "backlog_ms", "entries")
        )
        print(
            f"{name}: no sale for {usual} ms without a backlog, and for {backlog} ms with a "
            f"backlog of {entries} deliveries"
        )
