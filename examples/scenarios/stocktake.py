"""A stocktake runs while the shop is open, without losing any concurrent sale.

    python examples/scenarios/stocktake.py --json

For 200 of 2,752 items, the stock on the shelves differs from the recorded stock. Staff count shelf
by shelf while the tills keep selling, and recount any item that is sold or returned while they
count it. The differences are then applied. The example checks that exactly the injected differences
are found, that the recorded stock ends up matching the shelves, and that the stocktake causes no
order to fail or be rejected.

Meanwhile, a watcher keeps a copy of all levels. It is disconnected halfway through and later
resumes from its last token on another server. Its copy must match the cluster exactly.

With `--json`, the last line of output is a JSON report. Exit status: 0 if all checks pass, 1 if any
fails, 2 for a usage error.
"""

import argparse
import sys
from collections.abc import Sequence
from itertools import batched, islice
from random import Random

import anyio
from attrs import define, field
from books import Books
from retail_data import Movement
from stage import (
    Log,
    Report,
    client_of,
    describe,
    make_parser,
    positive,
    run_example,
    run_servers,
    show,
)
from trading import open_shop, trading

from distinv import InventoryClient, Level
from distinv.model import Change, ChangeLine, Count, Receipt
from distinv.testing.processes import ServerProcesses

STOCKTAKE = "stocktake"
UNITS = 100
"""Recorded opening stock of each item."""
SHELF = 50
"""Number of items counted at a time."""
TILL_PAUSE_S = 0.01
MAX_WAIT_S = 60.0


@define(eq=False)
class Shelves:
    """The physical stock, which changes as customers buy and return items."""

    books: Books
    units: dict[str, int]
    counted_again: int = 0
    _seen: int = 0
    """Number of order results already applied to `units`."""

    def current(self) -> dict[str, int]:
        """Return the units currently on the shelves, by SKU."""
        for result in islice(self.books.results, self._seen, None):
            if result.settled.accepted:
                for sku, delta in self.books.movements[result.reference].effect().items():
                    self.units[sku] += delta
        self._seen = len(self.books.results)
        return self.units

    def touched(self, since: int) -> set[str]:
        """Return the SKUs of pending orders and of all orders from index `since` onward."""
        served = {result.reference for result in self.books.results}
        return {
            sku
            for index, order in enumerate(self.books.movements.values())
            if index >= since or order.reference not in served
            for sku in order.lines
        }

    async def count(self, inventory: InventoryClient, count: Count, skus: Sequence[str]) -> None:
        """Count the SKUs and record the results, recounting any that customers touch meanwhile."""
        while skus:
            customers = len(self.books.movements)
            touched = self.touched(customers)
            units = self.current()
            if counted := {sku: units[sku] for sku in skus if sku not in touched}:
                await inventory.record_count(count, counted)
            else:
                await anyio.sleep(TILL_PAUSE_S)
            touched |= self.touched(customers)
            skus = [sku for sku in skus if sku in touched]
            self.counted_again += len(skus)


def counts_of(level: Level | ChangeLine) -> tuple[int, int, int]:
    return level.on_hand, level.reserved, level.committed


@define(eq=False)
class Copy:
    """A local copy of all levels, read once and then kept current by a watch."""

    levels: dict[str, tuple[int, int, int]] = field(factory=dict)
    """Units on hand, reserved and committed, by SKU."""
    after: str | int = 0
    """Position to resume from: initially a seq, then the token of the last change."""
    server: str = ""
    """Name of the server that the last watch was connected to."""

    async def read(self, inventory: InventoryClient) -> None:
        """Read all levels. Pages may differ in seq, so the watch starts at the first page's seq."""
        seqs = []
        async for level in inventory.iter_levels():
            self.levels[level.sku] = counts_of(level)
            seqs.append(level.as_of)
        self.after = seqs[0]

    async def follow(self, inventory: InventoryClient, until: int = sys.maxsize) -> None:
        """Apply changes from the saved position until seq `until` is reached."""
        try:
            async for change in inventory.watch(after=self.after):
                if isinstance(change, Change):
                    for line in change.lines:
                        self.levels[line.sku] = counts_of(line)
                self.after = change.token
                if change.seq >= until:
                    return
        finally:
            self.server = next((each.name for each in inventory.servers if each.home), "")


def inject_differences(skus: Sequence[str], count: int) -> dict[str, int]:
    """Choose `count` SKUs and a random difference between their physical and recorded stock."""
    random = Random(len(skus))
    chosen = random.sample(skus, min(count, len(skus)))
    return {sku: random.choice((-1, 1)) * random.randint(1, UNITS // 5) for sku in chosen}


async def take_stock(options: argparse.Namespace, log: Log) -> Report:
    skus = [f"ITEM-{number:04}" for number in range(1, options.articles + 1)]
    injected = inject_differences(skus, options.differences)
    books, copy = Books(dict.fromkeys(skus, UNITS)), Copy()
    shelves = Shelves(books, {sku: UNITS + injected.get(sku, 0) for sku in skus})
    async with (
        run_servers(options, "stocktake", books.problems) as servers,
        servers.client("manager", timeout=MAX_WAIT_S) as manager,
    ):
        await open_shop(manager, dict.fromkeys(skus, ""), books.opening)
        async with trading(
            servers, books, skus, options.terminals, options.timeout, pause_s=TILL_PAUSE_S
        ):
            log(f"the shop is open; counting {len(skus)} items")
            count, applied = await count_all(servers, manager, shelves, copy, log)
        log("the tills have stopped; comparing the shelves, the cluster and the watcher's copy")
        units, cut_off_from = shelves.current(), copy.server
        meanwhile = [each for each in books.results if count.version < each.seq < applied.seq]
        corrections = {sku: injected.get(sku, 0) for sku in skus}
        books.enter(Movement("adjust", STOCKTAKE, corrections), applied)
        statuses, digest = await books.close(servers)
        others = [each for each in servers.running if each.name != cut_off_from]
        async with client_of(servers, others or servers.running, "copy") as inventory:
            await copy.follow(inventory, statuses[0].seq)
        lines = (await manager.get_count(count)).lines
        levels = {level.sku: counts_of(level) async for level in manager.iter_levels()}
    if {line.sku: line.variance for line in lines} != corrections:
        books.problems.append("the stocktake did not find exactly the injected differences")
    if {sku: on_hand for sku, (on_hand, *_) in levels.items()} != units:
        books.problems.append("the recorded stock does not match the shelves")
    if copy.levels != levels:
        books.problems.append("the watcher's copy differs from the cluster")
    if not meanwhile or not all(each.settled.accepted for each in meanwhile):
        books.problems.append("the tills could not keep selling during the stocktake")
    report = describe(statuses, digest, books.problems) | {
        "articles": len(lines),
        "differences": sum(line.variance != 0 for line in lines),
        "counted_again": shelves.counted_again,
        "orders_meanwhile": len(meanwhile),
        "copied_from": [cut_off_from, copy.server],
        "terminals": options.terminals,
        "election": options.election,
        "backend": options.backend,
        "loss": options.loss,
    }
    show(report, log)
    return report


async def count_all(
    servers: ServerProcesses, manager: InventoryClient, shelves: Shelves, copy: Copy, log: Log
) -> tuple[Count, Receipt]:
    """Open, count and apply the stocktake, disconnecting the watcher halfway through."""
    parts = list(batched(shelves.units, SHELF))
    count = await manager.open_count(reference=STOCKTAKE)
    async with servers.client("copy") as inventory, anyio.create_task_group() as group:
        await copy.read(inventory)
        group.start_soon(copy.follow, inventory)
        for skus in parts[: len(parts) // 2]:
            await shelves.count(manager, count, skus)
        group.cancel_scope.cancel()
    log(f"half of the items are counted; disconnected the watcher from {copy.server}")
    for skus in parts[len(parts) // 2 :]:
        await shelves.count(manager, count, skus)
    return count, await manager.apply_count(count, reference=STOCKTAKE)


def main(arguments: Sequence[str] | None = None) -> int:
    parser = make_parser("Run a stocktake while tills keep selling.", terminals=8)
    parser.add_argument(
        "--articles",
        metavar="N",
        type=positive,
        default=2_752,
        help="number of items (default: 2752)",
    )
    parser.add_argument(
        "--differences",
        metavar="N",
        type=positive,
        default=200,
        help="number of items whose physical stock differs from the records (default: 200)",
    )
    return run_example(parser.parse_args(arguments), take_stock)


if __name__ == "__main__":
    sys.exit(main())
