"""A cluster grows from 1 to 3, 5 and 7 servers and shrinks back to 3 while tills keep selling.

    python examples/scenarios/grow_and_shrink.py --json

Each server is started with only the cluster's name and key. It discovers the others, catches up on
the log, and becomes a voter once it has kept up for a few seconds. At the end, servers leave one at
a time, including the leader. The terminals receive and sell items throughout.

The example checks that no call fails, that no command is lost or applied twice, that all digests
match, and that the number of voters is always odd and at most five.

With `--json`, the last line of output is a JSON report. Exit status: 0 if all checks pass, 1 if any
fails, 2 for a usage error.
"""

import argparse
import sys
import time
from collections.abc import Sequence

import anyio
from attrs import define, field
from books import Books
from stage import Log, Report, describe, make_parser, run_example, run_servers, seconds, show
from trading import open_shop, trading

from distinv import InventoryClient
from distinv.errors import Unavailable
from distinv.testing.processes import ServerProcesses
from distinv.testing.server_process import wait_until

STEPS = (1, 3, 5, 7, 3)
SKUS = tuple(f"ITEM-{number}" for number in range(1, 6))
OPENING_UNITS = 1_000_000
MAX_WAIT_S = 60.0
VOTERS_MAX = 5
POLL_S = 0.05


@define(eq=False)
class VoterCounts:
    """Polls the number of voters and records each change."""

    counts: list[int] = field(factory=list)

    async def watch(self, inventory: InventoryClient) -> None:
        while True:
            voters = await voters_of(inventory)
            if voters and (not self.counts or self.counts[-1] != voters):
                self.counts.append(voters)
            await anyio.sleep(POLL_S)


async def voters_of(inventory: InventoryClient) -> int:
    """Return the number of voters according to the leader, or 0 if there is no leader."""
    try:
        replies = await inventory.status(timeout=1.0)
    except Unavailable:
        return 0
    leaders = [reply for reply in replies if reply.role == "leader"]
    if not leaders:
        return 0
    newest = max(leaders, key=lambda reply: reply.ballot)
    return sum(each.votes for each in newest.servers)


async def grow_and_shrink(options: argparse.Namespace, log: Log) -> Report:
    books = Books(dict.fromkeys(SKUS, OPENING_UNITS))
    steps: list[dict[str, object]] = []
    voter_counts = VoterCounts()
    async with (
        run_servers(options, "grow-and-shrink", books.problems, count=1, expect=None) as servers,
        servers.client("manager", timeout=MAX_WAIT_S) as manager,
    ):
        await open_shop(manager, dict.fromkeys(SKUS, ""), books.opening)
        async with anyio.create_task_group() as group:
            group.start_soon(voter_counts.watch, manager)
            async with trading(servers, books, SKUS, options.terminals, options.timeout):
                for count in STEPS:
                    steps.append(await step(servers, manager, books, count, log))
                    await anyio.sleep(options.seconds)
            group.cancel_scope.cancel()
        log("the tills have stopped; checking the results")
        statuses, digest = await books.close(servers)
    wrong = [count for count in voter_counts.counts if count % 2 == 0 or count > VOTERS_MAX]
    books.problems += [f"invalid number of voters: {count}" for count in wrong]
    report = describe(statuses, digest, books.problems) | {
        "steps": steps,
        "voters": voter_counts.counts,
        "orders": len(books.movements),
        "refused": books.rejected,
        "unknown": books.unknown_resolved,
        "write_gap_ms_max": round(books.stopwatch.gap_s * 1_000, 1),
        "terminals": options.terminals,
        "election": options.election,
        "backend": options.backend,
    }
    show(report, log)
    return report


async def step(
    servers: ServerProcesses, manager: InventoryClient, books: Books, count: int, log: Log
) -> dict[str, object]:
    """Add or remove servers until `count` are running, then wait for the voter set to adjust."""
    began, answered = time.perf_counter(), len(books.results)
    while len(servers.running) < count:
        await servers.add()
    while len(servers.running) > count:
        leader = await servers.leader()
        await manager.decommission_server(leader.name)
        await leader.wait_ended()
    voters = min(count, VOTERS_MAX)

    async def voting() -> bool:
        return await voters_of(manager) == voters

    await wait_until(voting, MAX_WAIT_S, f"the cluster did not reach {voters} voters")
    took_s = round(time.perf_counter() - began, 3)
    orders = len(books.results) - answered
    log(f"{count} servers, {voters} voters after {took_s} s and {orders} orders")
    return {"servers": count, "voters": voters, "seconds": took_s, "orders": orders}


def main(arguments: Sequence[str] | None = None) -> int:
    parser = make_parser("Grow and shrink a cluster while tills keep selling.", terminals=8)
    parser.add_argument(
        "--seconds", type=seconds, default=2.0, help="time to sell between steps (default: 2)"
    )
    return run_example(parser.parse_args(arguments), grow_and_shrink)


if __name__ == "__main__":
    sys.exit(main())
