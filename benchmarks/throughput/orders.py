"""Compares order processing with PostgreSQL, the usual choice for a shop.

All systems ship the same orders with the same guarantees: an order is atomic, takes effect once per
key, and is synced by a majority before it is acknowledged. Each order has a random key and an
indexed reference. In each round, every system starts on a fresh copy of a store with the same past
orders, must sell the last units of an item correctly under contention, and then runs each workload.
Its final stock must equal the opening stock minus the units shipped. A system that fails a check is
excluded from the comparison.
"""

import argparse
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from random import Random
from typing import Any, TypeAlias

import anyio
from attrs import define, field, frozen

from benchmarks.harness import sync_delay, turns
from benchmarks.harness.figures import show_figures
from benchmarks.harness.history import LINES, ORDERS, History, Order, new_order, past_order
from benchmarks.harness.turns import Loop
from benchmarks.harness.workload import PLENTY, SKUS
from benchmarks.peers import STOCK_SYSTEMS
from benchmarks.peers.api import (
    PeerFailed,
    Ship,
    StockServers,
    StockSystem,
    System,
    calling,
)


@frozen
class Workload:
    name: str
    callers: int
    lines: int = 1
    """Lines per order. Each line is one unit of a random SKU."""
    skus: int = len(SKUS)
    """Number of SKUs from which the lines are chosen uniformly."""
    checkout: bool = False

    def baskets(self) -> Sequence[tuple[str, ...]]:
        """Return the baskets, which are the same for every round and system."""
        random = Random(self.lines)
        return [tuple(random.sample(SKUS[: self.skus], self.lines)) for _ in SKUS]


ONE_CALLER = Workload("1 caller", 1)
ONE_LINE = Workload("64 callers", 64)
MANY_LINES = Workload("64 callers, 20 lines per order", 64, lines=20)
HOT_ITEM = Workload("64 callers, one hot item", 64, skus=1)
MANY_CALLERS = Workload("512 callers", 512)
CHECKOUT = Workload("64 callers, checkout of 3 lines", 64, lines=LINES, checkout=True)
WORKLOADS = (ONE_CALLER, ONE_LINE, MANY_LINES, HOT_ITEM, MANY_CALLERS, CHECKOUT)

Rounds: TypeAlias = dict[str, dict[Workload, dict[int, Loop]]]
"""Measurements by system, workload and round number."""

LAST = "LAST-PIECES"
LAST_UNITS = 30
CROWD = 64


@define(eq=False)
class Books:
    """Tracks acknowledged shipments, which the system's stock must match."""

    orders: int
    """Number of orders so far, including those of the history."""
    shipped: Counter[str] = field(factory=Counter)
    _opening: Mapping[str, int] = field(factory=dict)

    def new_order(self, skus: Sequence[str], *, checkout: bool = False) -> Order:
        self.orders += 1
        return new_order(self.orders, skus, checkout=checkout)

    async def open(self, servers: StockServers) -> None:
        """Note the opening stock. Raise PeerFailed unless the history and its keys are there."""
        self._opening = opening = dict(await servers.on_hand())
        if sum(PLENTY - units for units in opening.values()) != LINES * self.orders:
            raise PeerFailed(f"the stock does not reflect {self.orders:,} past orders")
        async with servers.shipping(1) as ship:
            for number in (0, self.orders - 1):
                await ship(0, past_order(number))
        if await servers.on_hand() != opening:
            raise PeerFailed("a past order was shipped again")

    async def sell_last_units(self, servers: StockServers) -> None:
        """Send more orders than there are units, each twice. Raise PeerFailed on a wrong result."""
        await servers.receive({LAST: LAST_UNITS})
        served: list[bool] = []

        async def customer(number: int, ship: Ship) -> None:
            order = self.new_order((SKUS[0], LAST))
            responses = {await ship(number, order) for _ in range(2)}
            if len(responses) != 1:
                raise PeerFailed("a repeated order returned a different result")
            served.extend(responses)

        async with servers.shipping(CROWD) as ship, anyio.create_task_group() as group:
            for number in range(CROWD):
                group.start_soon(customer, number, ship)
        if sum(served) != LAST_UNITS:
            raise PeerFailed(f"{sum(served)} orders were shipped from {LAST_UNITS} units")
        self.shipped.update({SKUS[0]: LAST_UNITS, LAST: LAST_UNITS})

    async def warm_up(self, servers: StockServers, seconds: float) -> None:
        """Send unmeasured orders for a third of a measurement, to fill the servers' caches."""
        await self._loop(servers, ONE_LINE, seconds / 3)

    async def run(self, servers: StockServers, workload: Workload, seconds: float) -> Loop:
        loop = await self._loop(servers, workload, seconds)
        if loop is None:
            raise PeerFailed(f"no order was shipped within {seconds:g} s: {workload.name}")
        return loop

    async def _loop(self, servers: StockServers, workload: Workload, seconds: float) -> Loop | None:
        async with servers.shipping(workload.callers) as ship:

            async def order(caller: int, skus: tuple[str, ...]) -> None:
                new = self.new_order(skus, checkout=workload.checkout)
                if not await ship(caller, new):
                    raise PeerFailed("an order was rejected despite enough stock")
                self.shipped.update(skus)

            callers = calling(order, workload.callers, workload.baskets())
            return await turns.run_loop(servers, callers, seconds)

    async def compare(self, servers: StockServers) -> None:
        """Raise PeerFailed unless the stock equals the opening stock minus the units shipped."""
        found = await servers.on_hand()
        stocked = {**self._opening, LAST: LAST_UNITS}
        for sku, quantity in stocked.items():
            if found.get(sku) != quantity - self.shipped[sku]:
                raise PeerFailed(
                    f"{found.get(sku)} of {sku} are on hand after shipping {self.shipped[sku]} "
                    f"of {quantity}"
                )


# --- The benchmark part -------------------------------------------------------------------------


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    history = History(options.orders or ORDERS, options.cache)
    rounds: Rounds = {name: {each: {} for each in WORKLOADS} for name in STOCK_SYSTEMS}

    async def take_turn(system: StockSystem, number: int, directory: Path) -> None:
        async with system.start(directory, history) as servers:
            books = Books(history.orders)
            await books.open(servers)
            await books.sell_last_units(servers)
            sync_delay.slow_down(servers.pids)
            await books.warm_up(servers, options.seconds)
            for workload, loops in rounds[system.name].items():
                loops[number] = await books.run(servers, workload, options.seconds)
                sync_delay.check_latency(loops[number].p50_ms, options.sync_ms)
            await books.compare(servers)

    systems = list(STOCK_SYSTEMS.values())
    for system in systems:
        if not system.missing():
            await system.prepare(history)
    absent = await turns.in_turns(systems, options, len(WORKLOADS) + 1, take_turn)
    return {"orders": summarize(systems, rounds, absent, history) | {"sync_ms": options.sync_ms}}


def summarize(
    systems: Sequence[System], rounds: Rounds, absent: dict[str, str], history: History
) -> dict[str, Any]:
    present, ours = [system for system in systems if system.name not in absent], rounds["distinv"]
    return {
        "rounds": max(map(len, ours.values())),
        "history": history.orders,
        "absent": absent,
        "peers": {system.name: turns.about(system) for system in present},
        "rows": [
            {"what": workload.name, "callers": workload.callers, "peer": system.name}
            | turns.figures_of(list(rounds[system.name][workload].values()))
            | turns.ratios(loops, rounds[system.name][workload])
            for workload, loops in ours.items()
            for system in present
        ],
    }


def succeeded(found: dict[str, Any]) -> bool:
    return not found["orders"]["absent"]


def show(found: dict[str, Any]) -> None:
    data = found["orders"]
    print(
        "Each order is atomic, applied once per key, and synced by two of three servers.\n"
        f"Each system starts with {data['history']:,} orders. A checkout counts as one order."
    )
    if note := sync_delay.note(data):
        print(note)
    print(
        f"Median (min-max) of {data['rounds']} interleaved rounds.\n"
        "server µs, caller µs: CPU time per order of all servers and of all callers.\n"
        "rate ratio, p50 ratio: distinv / peer, computed per round.\n"
    )
    print(f"{'':<52}{'orders/s':>24}{'p50 ms':>22}{'p99 ms':>22}", end="")
    print(f"{'server µs':>11}{'caller µs':>11}{'rate ratio':>20}{'p50 ratio':>20}")
    for row in data["rows"]:
        ours = row["peer"] == "distinv"
        print(f"{row['what'] if ours else '':<34}{row['peer']:<18}", end="")
        rate, p50, p99 = (show_figures(row[name]) for name in ("per_s", "p50_ms", "p99_ms"))
        print(f"{rate:>24}{p50:>22}{p99:>22}", end="")
        print(f"{row['servers_us']['median']:>11,.0f}{row['callers_us']['median']:>11,.0f}", end="")
        times = (
            ""
            if ours
            else "".join(f"{show_figures(row[name]):>20}" for name in ("times_per_s", "times_p50"))
        )
        print(times)
    for name, reason in data["absent"].items():
        print(f"skipped {name}: {reason}")


def markdown(found: dict[str, Any]) -> Iterator[str]:
    """Yield the lines of the summary table at the top of the report."""
    data = found["orders"]
    others = [name for name in data["peers"] if name != "distinv"]
    rows = {(row["what"], row["peer"]): row for row in data["rows"]}
    heads = ["Orders per second", *data["peers"], *(f"distinv / {name}" for name in others)]
    if note := sync_delay.note(data):
        yield from (note, "")
    yield f"| {' | '.join(heads)} |"
    yield "|---" * len(heads) + "|"
    for what in dict.fromkeys(row["what"] for row in data["rows"]):
        rates = [rows[what, name]["per_s"] for name in data["peers"]]
        ratios = [rows[what, name]["times_per_s"] for name in others]
        yield f"| {what} | {' | '.join(map(show_figures, [*rates, *ratios]))} |"
