"""Measures rolling restarts and leadership transfers under load.

Each server in turn is stopped with SIGTERM, restarted, and allowed to catch up. A call counts as
failed if it raises any distinv error.
"""

import argparse
from time import perf_counter
from typing import Any

import anyio
from attrs import define, field

from benchmarks.harness.figures import longest_gap_ms, quantile, show_figures, summary
from benchmarks.harness.load import many_clients, stock_up
from benchmarks.harness.workload import SKUS
from distinv import InventoryClient
from distinv.errors import DistinvError
from distinv.testing.processes import ServerProcess, ServerProcesses
from distinv.testing.server_process import wait_until

CALLERS = 64
QUIET_S = 1.0
"""Period of normal service around each event, which keeps the events independent."""
AROUND_S = 0.5
"""Time before and after a leadership transfer in which gaps are attributed to it."""
TIMEOUT_S = 60.0


@define(eq=False)
class Load:
    stopping: bool = False
    answered: list[float] = field(factory=list)
    took_s: list[float] = field(factory=list)
    failed: list[str] = field(factory=list)

    async def call(self, inventory: InventoryClient, number: int) -> None:
        turn = number * 7_919
        while not self.stopping:
            turn += 1
            sent_at = perf_counter()
            try:
                await inventory.ship({SKUS[turn % len(SKUS)]: 1})
            except DistinvError as error:
                self.failed.append(f"{type(error).__name__}: {error}")
            else:
                self.answered.append(perf_counter())
                self.took_s.append(self.answered[-1] - sent_at)


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    callers = options.callers[0] if options.callers else CALLERS
    restarts, transfers, quiet = [], [], []
    load = Load()
    async with ServerProcesses(
        options.servers,
        cluster="rolling",
        directory=options.directory,
        election=options.election,
        backend=options.backend,
        log_level="warning",
    ) as servers:
        async with servers.client("stockroom") as inventory:
            await stock_up(inventory)
            async with (
                many_clients(servers, options.clients) as clients,
                anyio.create_task_group() as group,
            ):
                for number in range(callers):
                    group.start_soon(load.call, clients[number % len(clients)], number)
                await anyio.sleep(QUIET_S)
                began = perf_counter()
                await anyio.sleep(2 * QUIET_S)
                quiet.append(longest_gap_ms(load.answered, began, perf_counter()))
                for _ in range(options.rounds):
                    restarts.append(await roll(servers, load))
                for _ in range(options.transfers):
                    transfers.append(await transfer_leadership_once(inventory, load))
                load.stopping = True
        statuses = await servers.wait_converged()
    return {
        "rolling": {
            "callers": callers,
            "servers": options.servers,
            "rounds": len(restarts),
            "answered": len(load.answered),
            "failed": load.failed[:10],
            "failed_count": len(load.failed),
            "quiet_gap_ms": round(quiet[0], 1),
            "restart_gap_ms": summary(restarts),
            "transfer_gap_ms": summary(transfers),
            "transfers": len(transfers),
            "call_p99_ms": round(1_000 * quantile(load.took_s, 0.99), 1),
            "call_max_ms": round(1_000 * max(load.took_s), 1),
            "digests": sorted({status.digest for status in statuses}),
        }
    }


async def roll(servers: ServerProcesses, load: Load) -> float:
    """Restart every server once and return the longest gap between responses, in milliseconds."""
    began = perf_counter()
    for server in servers.servers:
        await server.stop(TIMEOUT_S)
        await server.start(TIMEOUT_S)
        await wait_following(servers, server)
        await anyio.sleep(QUIET_S)
    return longest_gap_ms(load.answered, began, perf_counter())


async def wait_following(servers: ServerProcesses, server: ServerProcess) -> None:
    async def follows() -> bool:
        status = {each.name: each for each in await servers.ask()}
        found = status.get(server.name)
        furthest = max((each.applied for each in status.values()), default=0)
        # Writes continue, so a server is never completely caught up.
        return found is not None and furthest - found.applied < 100

    await wait_until(follows, TIMEOUT_S, f"{server.name} did not catch up")


async def transfer_leadership_once(inventory: InventoryClient, load: Load) -> float:
    """Transfer leadership once and return the longest gap around it, in milliseconds."""
    began = perf_counter()
    await anyio.sleep(AROUND_S)
    await inventory.transfer_leadership()
    await anyio.sleep(AROUND_S)
    return longest_gap_ms(load.answered, began, perf_counter())


def succeeded(found: dict[str, Any]) -> bool:
    data = found["rolling"]
    return data["failed_count"] == 0 and len(data["digests"]) == 1


def show(found: dict[str, Any]) -> None:
    data = found["rolling"]
    print(
        f"{data['rounds']} rolling restarts of {data['servers']} servers with {data['callers']} "
        f"callers:\n{data['answered']:,} calls succeeded, {data['failed_count']} failed; maximum "
        f"latency {data['call_max_ms']} ms (p99 {data['call_p99_ms']})\nlongest gap between "
        f"responses in ms: baseline {data['quiet_gap_ms']}, rolling restart "
        f"{show_figures(data['restart_gap_ms'])},\n  leadership transfer "
        f"{show_figures(data['transfer_gap_ms'])} over {data['transfers']} transfers"
    )
    for line in data["failed"]:
        print(f"  FAILED: {line}")
