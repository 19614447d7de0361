"""A thousand abandoned carts expire, and all their stock becomes available again.

    python examples/scenarios/abandoned_carts.py --json

Terminals reserve the entire stock of some items in carts with short deadlines, then abandon the
carts. Before they have all expired, the leader is killed with SIGKILL. Meanwhile, other tills keep
selling other items.

The example checks that every cart expires exactly once, never before its deadline, and that no
stock stays reserved. Each server computes expiries independently, so the example also reads every
server's history and checks that they are identical.

With `--json`, the last line of output is a JSON report. Exit status: 0 if all checks pass, 1 if any
fails, 2 for a usage error.
"""

import argparse
import sys
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from random import Random

import anyio
from attrs import define, field
from books import Books
from order_desk import settle
from stage import (
    Log,
    Report,
    client_of,
    describe,
    make_parser,
    positive,
    run_example,
    run_servers,
    seconds,
    show,
)
from trading import open_shop, trading

from distinv import InventoryClient, Level
from distinv.model import Change, Reservation
from distinv.testing.processes import ServerProcess, ServerProcesses

COUNTER = tuple(f"COUNTER-{number}" for number in range(1, 6))
"""SKUs sold by the tills. The carts hold different SKUs."""
COUNTER_UNITS = 1_000_000
TILLS = 2
TILL_PAUSE_S = 0.05
MAX_WAIT_S = 60.0
"""Time to keep waiting after the last deadline. An election takes about a second."""


@define(eq=False)
class Carts:
    """The carts to be reserved and then abandoned."""

    baskets: Sequence[Mapping[str, int]]
    ttl_s: float
    made: list[Reservation] = field(factory=list)

    @classmethod
    def fill(cls, count: int, ttl_s: float) -> Carts:
        random = Random(count)
        skus = [f"SHELF-{number}" for number in range(1, 1 + max(3, count // 10))]
        sizes = random.choices((1, 2, 3), k=count)
        return cls([dict.fromkeys(random.sample(skus, n), n) for n in sizes], ttl_s)

    @property
    def units(self) -> Counter[str]:
        """Total units in all carts, by SKU."""
        return sum(map(Counter, self.baskets), Counter())

    async def abandon(
        self, servers: ServerProcesses, terminals: int, timeout: float | None
    ) -> None:
        """Reserve all baskets from concurrent terminals. Later baskets get longer deadlines."""
        waiting = enumerate(self.baskets, 1)

        async def terminal(number: int) -> None:
            async with servers.client(f"web-{number}", timeout=timeout) as inventory:
                for index, basket in waiting:
                    ttl = self.ttl_s * (1 + index / len(self.baskets)) / 2
                    settled = await settle(inventory, partial(inventory.reserve, basket, ttl=ttl))
                    if settled.accepted:
                        self.made.append(settled.reservation)

        async with anyio.create_task_group() as group:
            for number in range(1, terminals + 1):
                group.start_soon(terminal, number)


async def abandon_carts(options: argparse.Namespace, log: Log) -> Report:
    carts = Carts.fill(options.carts, options.ttl)
    books = Books(carts.units | Counter(dict.fromkeys(COUNTER, COUNTER_UNITS)))
    async with run_servers(options, "abandoned-carts", books.problems) as servers:
        async with servers.client("manager") as manager:
            await open_shop(manager, dict.fromkeys(books.opening, ""), books.opening)
            async with trading(
                servers, books, COUNTER, TILLS, options.timeout, pause_s=TILL_PAUSE_S
            ):
                await carts.abandon(servers, options.terminals, options.timeout)
                log(f"abandoned {len(carts.made)} carts that hold all {carts.units.total()} units")
                killed_at = await change_leader(servers, log)
                with anyio.move_on_after(options.ttl + MAX_WAIT_S):
                    await wait_expired(manager, len(carts.made))
            log("all carts have expired; reading each server's history")
            statuses, digest = await books.close(servers)
            levels = [level async for level in manager.iter_levels()]
        histories = {
            server.name: await history_of(servers, server, statuses[0].seq)
            for server in servers.running
        }
    books.problems += check(carts, histories, levels)
    expiries = histories[statuses[0].name]
    after, late = sum(change.at > killed_at for change in expiries), lateness(carts, expiries)
    if not after:
        books.problems.append("all carts expired before the leader was killed; use a longer --ttl")
    report = describe(statuses, digest, books.problems) | {
        "carts": len(carts.made),
        "expired": len(expiries),
        "after_the_leader": after,
        "places": len({change.seq for change in expiries}),
        "late_ms": {"median": late[len(late) // 2], "max": late[-1]} if late else {},
        "sold_meanwhile": len(books.results),
        "terminals": options.terminals,
        "election": options.election,
        "backend": options.backend,
        "loss": options.loss,
    }
    show(report, log)
    return report


async def change_leader(servers: ServerProcesses, log: Log) -> datetime:
    """Kill the leader, restart it once it has a successor, and return the time of the kill."""
    leader = await servers.leader()
    await leader.kill()
    killed_at = datetime.now(UTC)
    if len(servers.running) > 1:
        successor = await servers.leader()
        log(f"killed the leader {leader.name}; the new leader is {successor.name}")
    await leader.start()
    return killed_at


async def wait_expired(inventory: InventoryClient, count: int) -> None:
    """Wait until `count` carts have expired."""
    async for change in inventory.watch(after=0, kinds=["expire"]):
        count -= isinstance(change, Change)
        if count <= 0:
            return


async def history_of(servers: ServerProcesses, server: ServerProcess, seq: int) -> list[Change]:
    """Return the expiries up to `seq`, read by a client that can reach only `server`."""
    expiries = []
    async with client_of(servers, [server], "witness") as inventory:
        async for change in inventory.watch(after=0, kinds=["expire"]):
            if isinstance(change, Change):
                expiries.append(change)
            elif change.seq >= seq:
                break
    return expiries


def check(
    carts: Carts, histories: Mapping[str, Sequence[Change]], levels: Sequence[Level]
) -> Iterator[str]:
    """Yield problems unless every cart expired once, on time, identically on all servers."""
    (first, expiries), *others = histories.items()
    for name, history in others:
        if history != expiries:
            yield f"the history of {name} differs from that of {first}"
    for level in levels:
        if level.reserved or level.available != level.on_hand:
            yield f"some units of {level.sku} are still unavailable"
    if len(carts.made) < len(carts.baskets):
        yield f"{len(carts.baskets) - len(carts.made)} carts were rejected despite enough stock"
    times = Counter(cart_of(change) for change in expiries)
    for cart in carts.made:
        if times.pop(cart.id, 0) != 1:
            yield f"cart {cart.id} did not expire exactly once"
    if times:
        yield f"unknown carts expired: {sorted(times)}"
    if any(late < 0 for late in lateness(carts, expiries)):
        yield "a cart expired before its deadline"


def cart_of(change: Change) -> int:
    assert isinstance(change.subject, Reservation), "only reservations expire"
    return change.subject.id


def lateness(carts: Carts, expiries: Sequence[Change]) -> list[float]:
    """Return the delays between each cart's deadline and its expiry, sorted, in milliseconds."""
    deadlines = {cart.id: cart.expires_at for cart in carts.made if cart.expires_at is not None}
    late = [change.at - deadlines.get(cart_of(change), change.at) for change in expiries]
    return sorted(round(each.total_seconds() * 1_000, 1) for each in late)


def main(arguments: Sequence[str] | None = None) -> int:
    parser = make_parser("Abandon carts and check that their reservations expire.", terminals=20)
    parser.add_argument(
        "--carts", metavar="N", type=positive, default=1_000, help="number of carts (default: 1000)"
    )
    parser.add_argument(
        "--ttl",
        metavar="SECONDS",
        type=seconds,
        default=8.0,
        help="longest cart deadline (default: 8)",
    )
    return run_example(parser.parse_args(arguments), abandon_carts)


if __name__ == "__main__":
    sys.exit(main())
