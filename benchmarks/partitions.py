"""Measures throughput and CPU time per order with one to four partitions.

Each partition is a single durable server, so that all processes fit on a small machine. Throughput
can only grow while cores are idle; the CPU time per order indicates what more cores would achieve.
"""

from __future__ import annotations

import argparse
import os
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from random import Random
from typing import Any

import anyio
from attrs import frozen

from benchmarks.contexts import entered
from benchmarks.figures import show_figures, summary
from benchmarks.machine import cpu_us
from benchmarks.workload import PLENTY, SKUS, STRIDE
from distinv import PartitionedClient, calls
from distinv.methods.async_inventory import AsyncInventory
from distinv.testing.processes import ServerProcesses

COUNTS = (1, 2, 3, 4)
CALLERS = 64
LINES = 3
"""Lines per order. It is fixed, so that orders differ only in the partitions they span."""
WARM_UP_S = 0.15
ROUND_SHARE = 0.4
"""Fraction of `--seconds` spent on each case, because a round has about a dozen cases."""
COLUMNS = {
    "per_s": "orders/s",
    "total_us": "total µs",
    "servers_us": "servers",
    "client_us": "client",
}


@frozen
class Case:
    name: str
    clients: Sequence[AsyncInventory]
    """A single shared client or, as a control, one plain client per cluster."""
    pids: Sequence[int]
    orders: Sequence[Sequence[dict[str, int]]]
    """One list of orders per partition. Each caller uses one list, which balances the load."""
    callers: int


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    async with AsyncExitStack() as stack:
        cases = [case for count in COUNTS for case in await _cases(stack, count, options)]
        rounds: dict[str, list[dict[str, float]]] = {case.name: [] for case in cases}
        random = Random(1)  # A fixed order could coincide with the servers' periodic work.
        for _ in range(options.rounds):
            for case in random.sample(cases, len(cases)):
                rounds[case.name].append(await _round(case, ROUND_SHARE * options.seconds))
    return {
        "partitions": {
            name: {column: summary([each[column] for each in done]) for column in COLUMNS}
            for name, done in rounds.items()
        }
    }


async def _cases(stack: AsyncExitStack, count: int, options: argparse.Namespace) -> list[Case]:
    """Start and stock an inventory of `count` partitions."""
    clusters = await stack.enter_async_context(
        entered(
            ServerProcesses(1, cluster="benchmark", backend=options.backend, log_level="warning")
            for _ in range(count)
        )
    )
    shop = await stack.enter_async_context(PartitionedClient([each.client() for each in clusters]))
    await shop.execute([calls.put_item(sku) for sku in SKUS])
    await shop.receive(dict.fromkeys(SKUS, PLENTY))
    pids = [each.servers[0].pid or 0 for each in clusters]
    groups = [[line.sku for line in lines] for lines in shop.split(dict.fromkeys(SKUS, 1))]
    (callers, *_), within = options.callers or (CALLERS,), _orders(groups, 1)
    plain = [shop.partition(group[0]) for group in groups]
    if count == 1:
        return [
            Case(f"InventoryClient, {callers} callers", plain, pids, within, callers),
            Case(f"1 partition, {callers} callers", [shop], pids, within, callers),
        ]
    name = f"{count} partitions, {callers} callers"
    return [
        Case(f"{count} clusters with plain clients", plain, pids, within, callers * count),
        Case(f"{name} each", [shop], pids, within, callers * count),
        Case(f"{name} in all", [shop], pids, within, callers),
        *(
            Case(
                f"{name} each, over {width}", [shop], pids, _orders(groups, width), callers * count
            )
            for width in ((2, 3) if count == 3 else ())
        ),
    ]


def _orders(groups: Sequence[Sequence[str]], width: int) -> list[list[dict[str, int]]]:
    """Return, for each partition, orders that span it and the next `width - 1` partitions."""
    return [
        [
            {groups[(first + line % width) % len(groups)][start + line]: 1 for line in range(LINES)}
            for start in range(min(map(len, groups)) - LINES)
        ]
        for first in range(len(groups))
    ]


async def _round(case: Case, seconds: float) -> dict[str, float]:
    sold, running = 0, True

    async def call(number: int) -> None:
        nonlocal sold
        orders, index = case.orders[number % len(case.orders)], number * STRIDE
        client = case.clients[number % len(case.clients)]
        while running:
            await client.purchase(orders[index % len(orders)])
            sold, index = sold + 1, index + 1

    def counters() -> tuple[float, ...]:
        return time.perf_counter(), sold, sum(map(cpu_us, case.pids)), cpu_us(os.getpid())

    async def run(span_s: float) -> None:
        """Run the load, letting all orders finish; a cancelled one would cost time uncounted."""
        nonlocal running
        running = True
        async with anyio.create_task_group() as group:
            for number in range(case.callers):
                group.start_soon(call, number)
            await anyio.sleep(span_s)
            running = False

    await run(WARM_UP_S)
    before = counters()
    await run(seconds)
    took_s, done, servers_us, client_us = (now - then for now, then in zip(counters(), before))
    return {
        "per_s": done / took_s,
        "total_us": (servers_us + client_us) / done,
        "servers_us": servers_us / done,
        "client_us": client_us / done,
    }


def succeeded(found: dict[str, Any]) -> bool:
    return True


def show(found: dict[str, Any]) -> None:
    print(
        f"orders of {LINES} lines, within one partition or across several; one server per partition"
    )
    print("median (min-max); µs: CPU time per order\n")
    print(" " * 38 + "".join(f"{title:>24}" for title in COLUMNS.values()))
    for name, row in found["partitions"].items():
        print(f"{name:<38}" + "".join(f"{show_figures(row[column]):>24}" for column in COLUMNS))
