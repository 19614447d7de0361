"""Compares the built-in log with shared logs on PostgreSQL and NATS: rates and failover time.

All clusters run at the same time, and each round measures them in random order.
"""

import argparse
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from random import Random
from typing import Any

import anyio

from benchmarks.harness import load
from benchmarks.harness.figures import longest_gap_ms, show_figures, summary
from benchmarks.harness.workload import SKUS
from distinv import InventoryClient
from distinv.testing.log_services import is_installed, log_service
from distinv.testing.processes import ServerProcesses

_OWN = "own log"
_KILLS_MAX = 10
"""Limit on the number of kills, because a NATS election takes seconds."""


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    found: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    async with AsyncExitStack() as stack:
        enter = stack.enter_async_context
        kinds = filter(is_installed, ("postgresql", "nats"))
        services = {kind: await enter(log_service(kind)) for kind in kinds}
        clusters = {}
        for name, url in ({_OWN: None} | {kind: s.url for kind, s in services.items()}).items():
            servers = await enter(
                ServerProcesses(options.servers, log=url, backend=options.backend)
            )
            clusters[name] = servers, await enter(load.many_clients(servers, options.clients))
            await load.stock_up(clusters[name][1][0])
        random = Random(1)
        loads = [(load.update, callers) for callers in options.callers or (1, 64, 512)]
        for work, callers in [*loads, (load.read, 64)] * options.rounds:
            rates = {}
            for name in random.sample([*clusters], len(clusters)):
                done = await load.run_round(*clusters[name], work, callers, options.seconds)
                rates[name] = done.per_s
            what = f"{work.__name__}s, callers: {callers}"
            for name in clusters:
                found[f"{what}, per second"][name].append(rates[name])
                found[f"{what}, ratio"][name].append(rates[name] / (rates[_OWN] or 1))
        for name in [*clusters] * min(options.kills, _KILLS_MAX):
            servers, (client, *_) = clusters[name]
            # Let the client pick a server.
            await load.run_round(servers, [client], load.update, 1, 0.5)
            victim = await load.leader_of(servers, client)
            found["ms of silence, server killed"][name].append(await _gap_ms(client, victim.kill))
            await victim.start()
            if name in services:
                gap_ms = await _gap_ms(client, services[name].kill_leader)
                found["ms of silence, service's leader killed"][name].append(gap_ms)
                await services[name].heal()
    return {
        "shared_log": {
            what: {name: summary(values) for name, values in by_name.items()}
            for what, by_name in found.items()
        }
    }


async def _gap_ms(client: InventoryClient, kill: Callable[[], Awaitable[None]]) -> float:
    """Return the longest gap between responses that a continuous writer sees around `kill`."""
    answered: list[float] = []
    killed = anyio.Event()

    async def sell() -> None:
        left = 10
        while left:
            await client.ship({SKUS[0]: 1}, timeout=load.TIMEOUT_S)
            answered.append(time.perf_counter())
            left -= killed.is_set()

    begin = time.perf_counter()
    async with anyio.create_task_group() as group:
        group.start_soon(sell)
        await kill()
        killed.set()
    return longest_gap_ms(answered, begin, answered[-1])


def succeeded(found: dict[str, Any]) -> bool:
    return True


def show(found: dict[str, Any]) -> None:
    names = [*next(iter(found["shared_log"].values()))]
    print(" " * 40 + "".join(f"{name:<26}" for name in names))
    for what, row in found["shared_log"].items():
        cells = [show_figures(row[name]) if name in row else "" for name in names]
        print(f"{what:<40}" + "".join(f"{cell:<26}" for cell in cells))
