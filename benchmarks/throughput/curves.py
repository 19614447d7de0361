"""Scaling curves, which measure distinv while varying one parameter.

The points of each curve are measured in interleaved rounds, with 64 callers.
"""

import argparse
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any, TypeAlias

from attrs import asdict, evolve, fields, frozen

from benchmarks.harness import load, workload
from benchmarks.harness.figures import show_figures, summary
from benchmarks.throughput.memory import stock
from distinv import InventoryClient
from distinv.testing.processes import ServerProcesses

CALLERS = 64
COMPARED = ("per_s", "servers_us")
Point: TypeAlias = int
RoundsByPoint: TypeAlias = dict[Point, list[load.Round]]


@frozen
class Curve:
    """A part of the suite that varies one parameter."""

    name: str
    what: str
    """Name of the parameter, used in the table heading and as the plot's axis label."""
    points: Sequence[Point]
    quick: Sequence[Point]
    run: Callable[[argparse.Namespace, Sequence[Point]], Awaitable[RoundsByPoint]]
    rate: str = "updates/s"

    async def measure(self, options: argparse.Namespace) -> dict[str, Any]:
        points = self.quick if options.quick else self.points
        rounds = await self.run(options, points)
        return {
            self.name: {
                "what": self.what,
                "rate": self.rate,
                "rounds": options.curve_rounds,
                "rows": [{"point": point} | summarize(rounds[point]) for point in points],
            }
        }

    def succeeded(self, found: dict[str, Any]) -> bool:
        return all(row["per_s"]["median"] > 0 for row in found[self.name]["rows"])

    def show(self, found: dict[str, Any]) -> None:
        data = found[self.name]
        print(
            f"Parameter: {data['what']}. {CALLERS} callers; median (min-max) of {data['rounds']} "
            "rounds.\nserver µs: CPU time per request, summed over all servers.\n"
        )
        print(f"{'':>12}{data['rate']:>28}{'p50 ms':>20}{'p99 ms':>20}{'server µs':>22}")
        for row in data["rows"]:
            rate, p50, p99, cost = (
                show_figures(row[name]) for name in ("per_s", "p50_ms", "p99_ms", "servers_us")
            )
            print(f"{row['point']:>12,}{rate:>28}{p50:>20}{p99:>20}{cost:>22}")


def summarize(rounds: Sequence[load.Round]) -> dict[str, Any]:
    """Summarize the rounds, keeping the per-round values needed to compute ratios."""
    data: dict[str, Any] = {
        field.name: summary([asdict(each)[field.name] for each in rounds])
        for field in fields(load.Round)
    }
    by_round = {name: [round(getattr(each, name), 2) for each in rounds] for name in COMPARED}
    return data | {"by_round": by_round}


@asynccontextmanager
async def cluster(
    options: argparse.Namespace, count: int = 3, **settings: Any
) -> AsyncIterator[tuple[ServerProcesses, InventoryClient]]:
    """Start a cluster in a temporary directory, and yield its servers and a client."""
    with TemporaryDirectory(dir=options.directory, prefix="curve-") as directory:
        async with (
            ServerProcesses(
                count,
                cluster="curve",
                directory=Path(directory),
                election=options.election,
                log_level="warning",
                **settings,
            ) as servers,
            servers.client("callers") as inventory,
        ):
            yield servers, inventory


async def on_fresh_clusters(
    options: argparse.Namespace,
    points: Sequence[Point],
    settings: Callable[[Point], dict[str, Any]],
) -> RoundsByPoint:
    """Measure each point on a fresh cluster configured by `settings`."""
    rounds: RoundsByPoint = {point: [] for point in points}
    for _ in range(options.curve_rounds):
        for point in points:
            async with cluster(options, **settings(point)) as (servers, inventory):
                await load.stock_up(inventory)
                done = await load.run_round(
                    servers, [inventory], load.update, CALLERS, options.seconds
                )
                rounds[point].append(done)
    return rounds


async def by_servers(options: argparse.Namespace, points: Sequence[Point]) -> RoundsByPoint:
    return await on_fresh_clusters(options, points, lambda count: {"count": count})


async def by_loss(options: argparse.Namespace, points: Sequence[Point]) -> RoundsByPoint:
    return await on_fresh_clusters(options, points, lambda percent: {"loss": percent / 100})


async def by_lines(options: argparse.Namespace, points: Sequence[Point]) -> RoundsByPoint:
    """Measure orders with different numbers of lines, on one cluster."""

    def order_of(lines: int) -> load.Work:
        skus, count = workload.SKUS, len(workload.SKUS)

        async def order(inventory: InventoryClient, sku: str) -> None:
            first = int(sku.rpartition("-")[2])
            await inventory.ship({skus[(first + step) % count]: 1 for step in range(lines)})

        return order

    rounds: RoundsByPoint = {point: [] for point in points}
    async with cluster(options) as (servers, inventory):
        await load.stock_up(inventory)
        for _ in range(options.curve_rounds):
            for point in points:
                work = order_of(point)
                done = await load.run_round(servers, [inventory], work, CALLERS, options.seconds)
                rounds[point].append(evolve(done, per_s=done.per_s * point))
    return rounds


async def by_skus(options: argparse.Namespace, points: Sequence[Point]) -> RoundsByPoint:
    """Measure updates of random SKUs, which mostly miss the cache, at each inventory size.

    Each size uses a single server, because three would repeat the same work and take minutes to
    fill.
    """

    def receiving(skus: int) -> load.Work:
        random = Random(1)

        async def receive(inventory: InventoryClient, _: str) -> None:
            await inventory.receive({f"SKU-{random.randrange(skus):07}": 1})

        return receive

    rounds: RoundsByPoint = {point: [] for point in points}
    async with AsyncExitStack() as stack:
        clusters = {}
        for point in points:
            clusters[point] = await stack.enter_async_context(cluster(options, 1))
            await stock(clusters[point][1], point)
        for _ in range(options.curve_rounds):
            for point, (servers, inventory) in clusters.items():
                work = receiving(point)
                done = await load.run_round(servers, [inventory], work, CALLERS, options.seconds)
                rounds[point].append(done)
    return rounds


SERVERS = Curve("servers", "number of servers", (1, 3, 5, 7), (1, 3, 5), by_servers)
LINES = Curve("lines", "lines per order", (1, 5, 20, 100, 500), (1, 20, 100), by_lines, "lines/s")
SKUS = Curve(
    "skus", "number of SKUs", (1_000, 10_000, 100_000, 1_000_000), (1_000, 50_000), by_skus
)
LOSS = Curve("loss", "packet loss (%)", (0, 1, 5, 10, 20), (0, 10, 20), by_loss)
