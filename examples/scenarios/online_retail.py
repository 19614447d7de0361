"""Replay a month of a real shop's invoices from concurrent tills while killing leaders.

    python examples/scenarios/online_retail.py FILE --terminals 20 --kill-leader 5 --json

FILE must be in the format of the "Online Retail" data set (see `retail_data.py`). With `--sample
N`, the example first generates FILE with N invoices.

The example starts its own servers, receives the opening stock, and sends each invoice as one
command from one of the terminals. At even intervals it kills the leader with SIGKILL and restarts
it. It then checks that:

- Every invoice has exactly one result, which matches a replay in seq order.
- Every server has the digest obtained by summing the file.
- The ledger has each reference at a single seq, with the invoice's lines.

With `--opening gross`, each SKU starts with its total outflow, so no invoice is rejected in any
order of execution. With `--opening N`, each SKU that has an outflow starts with N units. `--keys`
sends the invoice number as the idempotency key; without it, the client's session alone prevents
duplicates.

With `--json`, the last line of output is a JSON report. Exit status: 0 if all checks pass, 1 if any
fails, 2 for a usage error.
"""

import argparse
import sys
import time
from collections.abc import Mapping
from pathlib import Path

import anyio
import retail_data
from attrs import define, field
from books import Books, digest_of
from stage import (
    Log,
    Report,
    UsageError,
    describe,
    make_parser,
    positive,
    run_example,
    run_servers,
    show,
)
from trading import open_shop

from distinv.testing.processes import ServerProcesses

MIN_SERVERS_FOR_FAILOVER = 3
"""Smallest cluster that can elect a new leader while the old one is down."""


async def replay(options: argparse.Namespace, log: Log) -> Report:
    books, names = read(options)
    log(f"read {len(books.movements)} invoices for {len(names)} SKUs")
    async with run_servers(options, "online-retail", books.problems) as servers:
        log(f"{options.servers} servers are ready")
        async with servers.client("stockroom") as inventory:
            await open_shop(inventory, names, books.opening)
        log(f"the shop is open; replaying from {options.terminals} terminals")
        killer = Killer.spread(servers, log, options.kill_leader, len(books.movements))
        began = time.perf_counter()
        await sell(servers, books, killer, options)
        seconds = time.perf_counter() - began
        log("all invoices are processed; checking the results")
        await servers.wait_ready()
        statuses = await servers.wait_converged()
        digest = digest_of(books.replay())
        books.compare(statuses, digest)
        if options.opening == "gross":
            check_sum(books, digest)
        async with servers.client("auditor") as inventory:
            references = await books.audit(inventory)
    if killer.kills < options.kill_leader:
        books.problems.append(f"only {killer.kills} leaders were killed")
    accepted = books.accepted()
    report = describe(statuses, digest, books.problems) | {
        "invoices": len(books.movements),
        "sales": accepted["purchase"],
        "returns": accepted["receive"],
        "adjustments": accepted["adjust"],
        "refused": books.rejected,
        "references": references,
        "leader_kills": killer.kills,
        "unknown_resolved": books.unknown_resolved,
        "write_gap_ms_max": round(books.stopwatch.gap_s * 1_000, 1),
        "seconds": round(seconds, 3),
        "terminals": options.terminals,
        "election": options.election,
        "backend": options.backend,
        "loss": options.loss,
    }
    show(report, log)
    return report


def read(options: argparse.Namespace) -> tuple[Books, Mapping[str, str]]:
    """Return the books, holding the file's commands and opening stock, and each SKU's name."""
    try:
        if options.sample:
            if options.file.exists():
                raise UsageError(
                    f"{options.file} already exists; choose another name for the sample"
                )
            retail_data.generate(options.file, invoice_count=options.sample)
        lines = list(retail_data.read_lines(options.file))
    except (OSError, EOFError) as error:
        raise UsageError(f"cannot read {options.file}: {error}") from error
    except (KeyError, ValueError) as error:
        raise UsageError(
            f"{options.file} is not in the format of the Online Retail data set: {error!r}"
        ) from error
    movements = retail_data.movements(lines)
    if not movements:
        raise UsageError(f"{options.file} has no invoice that moves stock")
    opening = retail_data.opening_stock(movements)
    if options.opening != "gross":
        opening = dict.fromkeys(opening, int(options.opening))
    return Books(opening, {item.reference: item for item in movements}), retail_data.names(lines)


async def sell(
    servers: ServerProcesses, books: Books, killer: Killer, options: argparse.Namespace
) -> None:
    """Send all invoices from concurrent terminals."""
    waiting = enumerate(books.movements.values())

    async def terminal(number: int) -> None:
        async with servers.client(f"till-{number}", timeout=options.timeout) as inventory:
            for index, movement in waiting:
                await killer.trigger_if_due(index)
                key = movement.reference if options.keys else None
                await books.order(inventory, number, movement, key=key)

    async with anyio.create_task_group() as group:
        group.start_soon(killer.run)
        for number in range(1, options.terminals + 1):
            group.start_soon(terminal, number)


@define(eq=False)
class PlannedKill:
    """One planned kill of the leader. The terminals wait until the killer is ready for it."""

    index: int
    """Index of the invoice that triggers the kill."""
    ready: anyio.Event = field(factory=anyio.Event)
    now: anyio.Event = field(factory=anyio.Event)


@define(eq=False)
class Killer:
    """Kills the leader with SIGKILL while orders are in flight, then restarts it."""

    servers: ServerProcesses
    log: Log
    planned: list[PlannedKill]
    kills: int = 0

    @classmethod
    def spread(cls, servers: ServerProcesses, log: Log, count: int, invoices: int) -> Killer:
        """Plan `count` kills, spread evenly over the invoices."""
        indexes = (invoices * number // (count + 1) for number in range(1, count + 1))
        return cls(servers, log, [PlannedKill(index) for index in indexes])

    async def trigger_if_due(self, index: int) -> None:
        """Trigger any kill that is due at this invoice, first waiting for the killer to be
        ready.
        """
        for kill in self.planned:
            if kill.index > index:
                return
            await kill.ready.wait()
            kill.now.set()

    async def run(self) -> None:
        for kill in self.planned:
            leader = await self.servers.leader()
            kill.ready.set()
            await kill.now.wait()
            await leader.kill()
            self.kills += 1
            self.log(f"invoice {kill.index}: killed the leader {leader.name}")
            if len(self.servers.servers) >= MIN_SERVERS_FOR_FAILOVER:
                successor = await self.servers.leader()
                self.log(f"the new leader is {successor.name}; restarting {leader.name}")
            await leader.start()


def check_sum(books: Books, digest: str) -> None:
    """Check the digest against a plain sum, which is valid when no invoice can be rejected."""
    stock = dict(books.opening)
    for movement in books.movements.values():
        for sku, quantity in movement.effect().items():
            stock[sku] = stock.get(sku, 0) + quantity
    if digest_of(stock) != digest:
        books.problems.append(f"summing the file gives digest {digest_of(stock)}, not {digest}")


def count(text: str) -> int:
    return 0 if text == "0" else positive(text)


def opening_stock(text: str) -> str:
    return text if text == "gross" else str(positive(text))


def main() -> int:
    parser = make_parser("Replay a shop's invoices from concurrent tills.", terminals=20)
    parser.add_argument(
        "file", metavar="FILE", type=Path, help="CSV file of invoices, optionally gzipped"
    )
    parser.add_argument(
        "--kill-leader",
        metavar="K",
        type=count,
        default=0,
        help="number of leader kills (default: 0)",
    )
    parser.add_argument(
        "--opening",
        metavar="STOCK",
        type=opening_stock,
        default="gross",
        help="opening units per SKU, or 'gross' for its total outflow (default: gross)",
    )
    parser.add_argument(
        "--keys", action="store_true", help="use invoice numbers as idempotency keys"
    )
    parser.add_argument(
        "--sample", metavar="N", type=positive, help="first generate FILE with N random invoices"
    )
    return run_example(parser.parse_args(), replay)


if __name__ == "__main__":
    sys.exit(main())
