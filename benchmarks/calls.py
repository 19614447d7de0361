"""How much of distinv one sale runs through: files, functions and calls, on three servers in one
process.

A count, not a time, and the clock moves only while everybody waits: so no busy machine disturbs it.
Everything is there, from the client's call to its answer: the client, the three servers, a network
and journals in memory.
"""

from __future__ import annotations

import argparse
import gc
from collections.abc import Mapping
from cProfile import Profile
from pathlib import Path
from pstats import Stats
from typing import Any, TypeAlias

import anyio
import anyio.to_thread

import distinv
from distinv import InventoryClient
from distinv.testing import MemoryCluster, jumping_clock

Function: TypeAlias = tuple[str, int, str]
"""File, line and name; of a function written in C the file is "~"."""

SALES = 1_920
"""While they are counted: of all callers together."""
CROWD = 64
_OWN = str(Path(distinv.__file__).parent)
_TESTING = str(Path(_OWN, "testing"))


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    alone, together = [await anyio.to_thread.run_sync(count, each) for each in (1, CROWD)]
    own = {place: calls for place, calls in own_calls(alone).items() if calls > 0.95}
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
    """How often each function was called for one sale, and by whom."""
    backend, options = jumping_clock("asyncio")
    return anyio.run(profile, callers, backend=backend, backend_options=options)


async def profile(callers: int) -> Mapping[Function, Any]:
    async with MemoryCluster() as cluster, cluster.client() as inventory:
        await inventory.put_item("MUG")
        await inventory.receive({"MUG": 10**6})
        await sell(inventory, callers, 20)
        await applied_everywhere(cluster)
        gc.collect()  # or the finalizers of an earlier cluster might be counted
        with Profile() as profiled:
            await sell(inventory, callers, SALES // callers)
            await applied_everywhere(cluster)  # what followers apply later belongs to these sales
    stats: Mapping[Function, Any] = Stats(profiled).stats  # type: ignore[attr-defined]
    return {
        function: (calls / SALES, {caller: told[1] / SALES for caller, told in by.items()})
        for function, (_, calls, _, _, by) in stats.items()
    }


async def applied_everywhere(cluster: MemoryCluster) -> None:
    """Unlike `converged` it computes no digest, whose calls would be counted."""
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
    """Of distinv, and not of what stands in for a machine here."""
    return function[0].startswith(_OWN) and not function[0].startswith(_TESTING)


def own_calls(stats: Mapping[Function, Any]) -> dict[Function, float]:
    return {function: calls for function, (calls, _) in stats.items() if is_own(function)}


def c_calls(stats: Mapping[Function, Any]) -> float:
    """Of functions written in C, by distinv's own."""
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
    told = found["calls"]
    print(
        f"one sale: {told['files']} files, {told['functions']} functions, {told['calls']:,} calls\n"
        f"with {told['callers']} callers: {told['calls_together']:,} calls a sale, those of "
        "functions written in C among them"
    )
    for file, calls in told["by_file"].items():
        print(f"{calls:>10.1f}  {file}")
