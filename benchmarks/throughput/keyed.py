"""Measures what a key and a reference cost, in distinv and in JetStream.

Both systems get one-line orders with and without a random key and a reference. distinv starts with
its history. JetStream starts with an empty stream, and only appends each order as a message.
"""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any

from benchmarks.harness import turns
from benchmarks.harness.figures import show_figures, summary
from benchmarks.harness.history import ORDERS, History
from benchmarks.peers.jetstream import JetStream
from benchmarks.peers.ours import Distinv
from benchmarks.throughput import orders
from benchmarks.throughput.orders import MANY_CALLERS, ONE_LINE, Books, Workload

PLAIN = Workload("64 callers, no key or reference", 64, keyed=False)
MANY_PLAIN = Workload("512 callers, no key or reference", 512, keyed=False)
WORKLOADS = (ONE_LINE, PLAIN, MANY_CALLERS, MANY_PLAIN)
SYSTEMS: tuple[Distinv | JetStream, ...] = (Distinv(), JetStream())


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    history = History(options.orders or ORDERS, options.cache)
    rounds: orders.Rounds = {system.name: {each: {} for each in WORKLOADS} for system in SYSTEMS}

    async def take_turn(system: Distinv | JetStream, number: int, directory: Path) -> None:
        async with system.start(directory, history) as servers:
            books = Books(history.orders)
            await books.warm_up(servers, options.seconds)
            # Reverse every other round, so that no workload always runs first.
            for workload in WORKLOADS[:: -1 if number % 2 else 1]:
                loop = await books.run(servers, workload, options.seconds)
                rounds[system.name][workload][number] = loop

    await Distinv().prepare(history)
    absent = await turns.in_turns(SYSTEMS, options, len(WORKLOADS) + 1, take_turn)
    keyed, plain = (
        [loop.servers_us + loop.callers_us for loop in rounds["distinv"][workload].values()]
        for workload in (ONE_LINE, PLAIN)
    )
    cost = summary([each / max(1, other) for each, other in zip(keyed, plain, strict=True)])
    return {"keyed": orders.summarize(SYSTEMS, rounds, absent, history) | {"cost": cost}}


def succeeded(found: dict[str, Any]) -> bool:
    return not found["keyed"]["absent"]


def show(found: dict[str, Any]) -> None:
    data = found["keyed"]
    print(f"distinv starts with {data['history']:,} orders, and JetStream with an empty stream.")
    orders.show_rows(data)
    print(
        "\nCPU time of distinv's client and servers with a key and a reference / without: "
        + show_figures(data["cost"])
    )
