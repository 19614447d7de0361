"""Counts the files, functions and calls of distinv that one sale executes.

The count covers the whole path from the client's call to its response: the client and three servers
in one process, with an in-memory network and journals. The clock advances only when all tasks are
waiting, so machine load does not affect the result.
"""

import argparse
import gc
from collections.abc import Mapping
from cProfile import Profile
from pathlib import Path
from pstats import Stats
from typing import Any, TypeAlias
from unittest.mock import patch

import anyio
import anyio.to_thread

import distinv
from distinv import InventoryClient
from distinv.model import datetime_of
from distinv.testing import MemoryCluster, jumping_clock

Function: TypeAlias = tuple[str, int, str]
"""A function's file, line and name. The file is "~" for C functions."""

SALES = 1_920
"""Total number of profiled sales, across all callers."""
CROWD = 64
_OWN = str(Path(distinv.__file__).parent)
_TESTING = str(Path(_OWN, "testing"))


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    alone, together = [await anyio.to_thread.run_sync(count, each) for each in (1, CROWD)]
    own = {index: calls for index, calls in own_calls(alone).items() if calls > 0.95}
    return {
        "calls": {
            "files": len({file for file, _, _ in own}),
            "functions": len(own),
            "calls": round(sum(own.values())),
            "callers": CROWD,
            "calls_together": round(sum(own_calls(together).values()) + c_calls(together)),
            "by_file": {
                str(Path(file).relative_to(_OWN)): round(calls, 1)
                for file, calls in by_file(own).items()
            },
        }
    }


def count(callers: int) -> Mapping[Function, Any]:
    """Return each function's calls per sale, in total and by calling function."""
    backend, options = jumping_clock("asyncio")
    datetime_of.cache_clear()
    # Servers sample their state at each full second of the calendar, so its start must not vary.
    with patch("distinv.runtime.driver.calendar_us", return_value=1_800_000_000_000_000):
        return anyio.run(profile, callers, backend=backend, backend_options=options)


async def profile(callers: int) -> Mapping[Function, Any]:
    async with MemoryCluster() as cluster, cluster.client() as inventory:
        await inventory.put_item("MUG")
        await inventory.receive({"MUG": 10**6})
        await sell(inventory, callers, 20)
        await applied_everywhere(cluster)
        gc.collect()  # Otherwise the finalizers of an earlier cluster might be counted.
        with Profile() as profiled:
            await sell(inventory, callers, SALES // callers)
            await applied_everywhere(cluster)  # Include the followers' share of the work.
    stats: Mapping[Function, Any] = Stats(profiled).stats  # type: ignore[attr-defined]
    return {
        function: (calls / SALES, {caller: counts[1] / SALES for caller, counts in by.items()})
        for function, (_, calls, _, _, by) in stats.items()
    }


async def applied_everywhere(cluster: MemoryCluster) -> None:
    """Wait until all servers have applied the log, without the digest calls of `converged`."""
    engines = [server.cluster._engine for server in cluster.servers]
    while len({engine.machine.position.index for engine in engines}) > 1:
        await anyio.sleep(0.01)


async def sell(inventory: InventoryClient, callers: int, sales: int) -> None:
    async def call() -> None:
        for _ in range(sales):
            await inventory.ship({"MUG": 1})

    async with anyio.create_task_group() as group:
        for _ in range(callers):
            group.start_soon(call)


def is_own(function: Function) -> bool:
    """Return whether the function belongs to distinv, excluding `distinv.testing`."""
    return function[0].startswith(_OWN) and not function[0].startswith(_TESTING)


def own_calls(stats: Mapping[Function, Any]) -> dict[Function, float]:
    return {function: calls for function, (calls, _) in stats.items() if is_own(function)}


def c_calls(stats: Mapping[Function, Any]) -> float:
    """Return the number of calls from distinv to C functions."""
    return sum(
        calls
        for function, (_, callers) in stats.items()
        if function[0] == "~"
        for caller, calls in callers.items()
        if is_own(caller)
    )


def by_file(own: Mapping[Function, float]) -> dict[str, float]:
    calls: dict[str, float] = {}
    for (file, _, _), each in own.items():
        calls[file] = calls.get(file, 0) + each
    return dict(sorted(calls.items(), key=lambda item: -item[1]))


def succeeded(found: dict[str, Any]) -> bool:
    return bool(found["calls"]["files"])


def show(found: dict[str, Any]) -> None:
    data = found["calls"]
    print(
        f"One sale executes {data['files']} files, {data['functions']} functions and "
        f"{data['calls']:,} calls.\n"
        f"With {data['callers']} callers, it takes {data['calls_together']:,} calls, "
        "including calls to C functions.\n\n"
        "Calls per sale by file, with one caller:"
    )
    for file, calls in data["by_file"].items():
        print(f"{calls:>10.1f}  {file}")
