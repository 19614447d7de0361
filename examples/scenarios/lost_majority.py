"""A majority of the servers is killed and restarted while tills keep selling.

    python examples/scenarios/lost_majority.py --json

There are two outages. In the first, the leader is among the servers killed with SIGKILL. In the
second, it survives and must detect that it has lost its quorum. More tills open during each outage,
when no write can be acknowledged. The example checks that:

- Every call ends within its timeout, with `Unavailable` (definitely not applied) or
  `OutcomeUnknown` (the till then resolves the outcome).
- Each surviving server still answers `read="local"` queries, with the correct stock for the seq
  that it reports.
- The tills resume automatically when the servers are restarted.
- No order is lost or applied twice.

With `--json`, the last line of output is a JSON report. Exit status: 0 if all checks pass, 1 if any
fails, 2 for a usage error.
"""

import argparse
import sys
import time
from bisect import bisect_right
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from itertools import accumulate
from typing import Any

import anyio
from anyio.abc import TaskGroup
from attrs import define, field, frozen
from books import OPENING, Books
from stage import (
    Log,
    Report,
    UsageError,
    describe,
    make_parser,
    run_example,
    run_servers,
    seconds,
    show,
)
from trading import orders_of

from distinv import InventoryClient
from distinv.errors import DistinvError, OutcomeUnknown, Unavailable
from distinv.testing.processes import ServerProcess, ServerProcesses
from distinv.testing.server_process import wait_until

SKU = "ITEM"
OPENING_UNITS = 1_000_000
TIMEOUT_S = 1.5
LATE_S = 1.0
"""Time by which a call may exceed its timeout, to allow for a busy machine."""
EXTRA_TILLS = 2
"""Number of tills that open during each outage."""
READ_S = 0.05
"""Interval between local reads."""
MAX_WAIT_S = 60.0

EXPECTED_ERRORS = [
    each.__name__ for each in (OutcomeUnknown, Unavailable, *Unavailable.__subclasses__())
]
"""Names of the errors that a call may raise during an outage."""


@frozen
class Call:
    """The timing and outcome of one call by a till."""

    what: str
    began: float
    ended: float
    end: str
    """Either "answered" or the name of the error."""


@define(eq=False)
class Till:
    """A client wrapper that records every call."""

    inventory: InventoryClient
    calls: list[Call]

    async def purchase(self, *arguments: Any, **options: Any) -> Any:
        return await self._timed("write", self.inventory.purchase(*arguments, **options))

    async def receive(self, *arguments: Any, **options: Any) -> Any:
        return await self._timed("write", self.inventory.receive(*arguments, **options))

    async def resolve(self, key: str) -> Any:
        return await self._timed("resolve", self.inventory.resolve(key))

    async def _timed[T](self, what: str, call: Awaitable[T]) -> T:
        began, end = time.perf_counter(), "answered"
        try:
            return await call
        except DistinvError as error:
            end = type(error).__name__
            raise
        finally:
            self.calls.append(Call(what, began, time.perf_counter(), end))


@frozen
class Outage:
    """The period from killing a majority of the servers to restarting them."""

    spared: bool
    """Whether the leader survived."""
    began: float
    ended: float
    resumed: float
    """Time of the first successful call after the restart."""
    reads: tuple[tuple[str, int, int], ...]
    """Results of local reads, as (server name, seq, units on hand)."""


@define(eq=False)
class Load:
    """Terminals that sell and receive stock until `stopping` is set."""

    servers: ServerProcesses
    books: Books
    timeout_s: float
    group: TaskGroup
    tills: int = 0
    stopping: bool = False
    calls: list[Call] = field(factory=list)

    def open(self, tills: int) -> None:
        for _ in range(tills):
            self.tills += 1
            self.group.start_soon(self.terminal, self.tills)

    async def terminal(self, number: int) -> None:
        async with self.servers.client(f"till-{number}", timeout=self.timeout_s) as inventory:
            till: Any = Till(inventory, self.calls)
            for order in orders_of(number, [SKU]):
                if self.stopping:
                    return
                await self.books.order(till, number, order, max_wait_s=MAX_WAIT_S)

    def answered_since(self, moment: float) -> Call | None:
        """Return the first call that succeeded at or after `moment`, or None."""
        later = [each for each in self.calls if each.ended >= moment and each.end == "answered"]
        return min(later, key=lambda each: each.ended, default=None)


async def lose_majority(options: argparse.Namespace, log: Log) -> Report:
    if options.servers < 3 or options.servers % 2 == 0:
        raise UsageError("--servers must be an odd number, at least 3")
    timeout_s = options.timeout or TIMEOUT_S
    books = Books({SKU: OPENING_UNITS})
    outages: list[Outage] = []
    async with (
        run_servers(options, "lost-majority", books.problems) as servers,
        servers.client("manager", timeout=MAX_WAIT_S) as manager,
    ):
        await manager.put_item(SKU)
        await manager.receive({SKU: OPENING_UNITS}, reference=OPENING)
        async with anyio.create_task_group() as group:
            load = Load(servers, books, timeout_s, group)
            load.open(options.terminals)
            for spared in (False, True):
                await anyio.sleep(options.seconds / 2)
                outages.append(await outage(load, spared, options.seconds, log))
            load.stopping = True
        log("the tills have stopped; checking the results")
        statuses, digest = await books.close(servers)
    for each in outages:
        check(each, load, books)
    report = describe(statuses, digest, books.problems) | {
        "orders": len(books.movements),
        "timeout_s": timeout_s,
        "outages": [summarize(each, load) for each in outages],
        "unknown": books.unknown_resolved,
        "terminals": load.tills,
        "election": options.election,
        "backend": options.backend,
        "loss": options.loss,
    }
    show(report, log)
    return report


async def outage(load: Load, spared: bool, lasts_s: float, log: Log) -> Outage:
    """Kill a majority, read from the survivors, restart the majority, and wait for a sale."""
    servers = load.servers
    leader = await servers.leader()
    others = [each for each in servers.running if each is not leader]
    killed = (others if spared else [leader, *others])[: len(servers.running) // 2 + 1]
    left = [each for each in servers.running if each not in killed]
    for server in killed:
        await server.kill()
    began = time.perf_counter()
    names = ", ".join(each.name for each in killed)
    log(f"killed {names}; the leader {'survived' if spared else 'was among them'}")
    load.open(EXTRA_TILLS)
    reads: list[tuple[str, int, int]] = []
    with anyio.move_on_after(lasts_s):
        async with anyio.create_task_group() as readers:
            for server in left:
                readers.start_soon(read, load, server, reads)
    ended = time.perf_counter()
    for server in killed:
        server.launch()
    log(f"restarted {names}")
    await wait_until(
        lambda: load.answered_since(ended) is not None, MAX_WAIT_S, "the tills did not resume"
    )
    await servers.wait_ready()
    first = load.answered_since(ended)
    assert first is not None, "checked by wait_until above"
    return Outage(spared, began, ended, first.ended, tuple(reads))


async def read(load: Load, server: ServerProcess, reads: list[tuple[str, int, int]]) -> None:
    """Repeat local reads from one server until cancelled."""
    assert server.address is not None, "a ready server has reported its address"
    async with load.servers.client("reader", servers=[server.address]) as inventory:
        while True:
            try:
                level = await inventory.level(SKU, read="local", timeout=load.timeout_s)
            except Unavailable as error:
                load.books.problems.append(f"local read from {server.name} failed: {error}")
            else:
                reads.append((server.name, level.as_of, level.on_hand))
            await anyio.sleep(READ_S)


def during(outage: Outage, load: Load) -> list[Call]:
    """Return the calls that overlapped the outage."""
    return [each for each in load.calls if outage.began <= each.ended and each.began < outage.ended]


def check(outage: Outage, load: Load, books: Books) -> None:
    """Check the calls and local reads made during an outage, and record any problems."""
    on_hand = stock_at(books)
    for call in during(outage, load):
        took_s = call.ended - call.began
        if took_s > load.timeout_s + LATE_S:
            books.problems.append(f"a {call.what} call took {took_s:.3f} s (outcome: {call.end})")
        within = outage.began <= call.began and call.ended <= outage.ended
        if within and call.end not in EXPECTED_ERRORS:
            books.problems.append(
                f"unexpected outcome of a {call.what} call without a quorum: {call.end}"
            )
    last: dict[str, int] = {}
    for name, as_of, units in outage.reads:
        if units != on_hand(as_of):
            books.problems.append(
                f"{name} reported {units} units at seq {as_of}, expected {on_hand(as_of)}"
            )
        if as_of < last.get(name, 0):
            books.problems.append(f"{name} went back from seq {last[name]} to seq {as_of}")
        last[name] = as_of
    if not outage.reads:
        books.problems.append("no local read succeeded during the outage")


def stock_at(books: Books) -> Callable[[int], int]:
    """Return a function that maps a seq to the units on hand, based on the tills' results."""
    done = sorted(
        (result.seq, books.movements[result.reference].effect()[SKU])
        for result in books.results
        if result.settled.accepted
    )
    seqs = [seq for seq, _ in done]
    sums = [*accumulate((delta for _, delta in done), initial=books.opening[SKU])]
    return lambda seq: sums[bisect_right(seqs, seq)]


def summarize(outage: Outage, load: Load) -> dict[str, object]:
    calls = during(outage, load)
    return {
        "leader": "spared" if outage.spared else "killed",
        "seconds": round(outage.ended - outage.began, 3),
        "writes": dict(Counter(each.end for each in calls if each.what == "write")),
        "resolves": dict(Counter(each.end for each in calls if each.what == "resolve")),
        "longest_call_s": round(max((each.ended - each.began for each in calls), default=0), 3),
        "local_reads": len(outage.reads),
        "as_of": {name: as_of for name, as_of, _ in outage.reads},
        "resumed_after_s": round(outage.resumed - outage.ended, 3),
    }


def main(arguments: Sequence[str] | None = None) -> int:
    parser = make_parser("Kill and restart a majority of the servers.", terminals=8)
    parser.add_argument(
        "--seconds", type=seconds, default=4.0, help="duration of each outage (default: 4)"
    )
    return run_example(parser.parse_args(arguments), lose_majority)


if __name__ == "__main__":
    sys.exit(main())
