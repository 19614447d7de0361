"""Runs one system's turn of the `workers` part, and prints the measurements as JSON.

The part runs this file with `distinv` and `benchmarks` imported from the checkout that it measures.
The file must therefore import only names that release 0.3.0 has too.
"""

import json
import multiprocessing
import random
import runpy
import sys
import time
from array import array
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, TypeAlias

import anyio
from attrs import asdict, define, field, frozen

from benchmarks.harness.figures import quantile
from benchmarks.harness.history import LINES, History, Order, new_order
from benchmarks.harness.load import WARM_UP_S
from benchmarks.harness.stores import arguments_of
from benchmarks.harness.workload import SKUS
from benchmarks.peers import STOCK_SYSTEMS, ours, postgresql
from benchmarks.peers.api import PeerFailed, StockServers
from benchmarks.peers.programs import HOST
from benchmarks.throughput.orders import ONE_LINE, Books
from distinv.config import Config
from distinv.sync import InventoryClient, LiveStock

# An older checkout lacks this module, so it is loaded by its path.
slow_down = runpy.run_path(str(Path(__file__).parents[1] / "harness/sync_delay.py"))["slow_down"]

ORDERS = "orders"
READS = "linearizable reads"
LOCAL_READS = "local reads"
"""These can be stale, like the reads of a PostgreSQL primary that is cut off from its standbys."""
PAGES = "LiveStock reads"
SHARED_CLIENT = f"orders, {ONE_LINE.callers} callers on one client"


@frozen
class Workload:
    kind: str
    workers: int

    @property
    def name(self) -> str:
        return f"{self.kind}, {self.workers} worker{'s' * (self.workers > 1)}"


WORKLOADS = (
    *(Workload(ORDERS, workers) for workers in (1, 4, 16)),
    *(Workload(kind, workers) for kind in (READS, LOCAL_READS, PAGES) for workers in (1, 16)),
)
"""`LiveStock` comes last, because its watches would add to the load of the others."""


class DistinvShop:
    def __init__(self, cluster: str, key: bytes | None, config: Config) -> None:
        self._client = InventoryClient(cluster, key=key, config=config, timeout=60)
        self._stock = LiveStock(self._client)

    def ship(self, order: Order) -> None:
        self._client.ship(**arguments_of(order))

    def reader(self, kind: str) -> Callable[[str], int]:
        if kind == LOCAL_READS:
            return partial(self._client.available, read="local")
        if kind != PAGES:
            return self._client.available
        self._stock.wait(timeout=60)
        return self._stock.available


class PostgreSqlShop:
    def __init__(self, port: int) -> None:
        import psycopg

        connection = psycopg.connect(host=HOST, port=port, user=postgresql.USER, autocommit=True)
        self._execute = partial(connection.execute, prepare=True)

    def ship(self, order: Order) -> None:
        arguments = order.key, order.reference, order.skus, [1] * len(order.skus)
        self._execute("call ship_early(%s, %s, %s::text[], %s::bigint[], null)", arguments)

    def reader(self, kind: str) -> Callable[[str], int]:
        """Return the same query for every kind, because PostgreSQL has only one kind of read."""
        return self._available

    def _available(self, sku: str) -> int:
        row = self._execute("select on_hand - reserved from stock where sku = %s", [sku]).fetchone()
        assert row is not None
        return int(row[0])


Shop: TypeAlias = DistinvShop | PostgreSqlShop


@define
class Tally:
    """The calls of one worker in one workload."""

    took_s: array[float] = field(factory=lambda: array("d"))
    shipped: Counter[str] = field(factory=Counter)
    seen: dict[str, int] = field(factory=dict)
    """The last result of reading each SKU."""


# --- Worker processes ---------------------------------------------------------------------------


def work(pipe: Connection, inherited: Sequence[Connection]) -> None:
    """Connect, and then run workloads on request until the parent exits."""
    for other in inherited:
        other.close()  # Otherwise the parent's exit would not close the pipes.
    with suppress(EOFError):
        shop: Shop = pipe.recv()()
        pipe.send(None)
        while True:
            kind, tally = pipe.recv(), Tally()
            call = _prepare(shop, kind, tally)
            call()
            pipe.send(None)
            begin, end = pipe.recv()
            sent_at = time.monotonic()
            while sent_at < end or not tally.took_s:
                call()
                answered = time.monotonic()
                if answered >= begin:
                    tally.took_s.append(answered - sent_at)
                sent_at = answered
            pipe.send((tally, sent_at))


def _prepare(shop: Shop, kind: str, tally: Tally) -> Callable[[], None]:
    available = shop.reader(kind)

    def order() -> None:
        skus = random.sample(SKUS, LINES)
        shop.ship(new_order(time.time_ns(), skus))
        tally.shipped.update(skus)

    def read() -> None:
        sku = random.choice(SKUS)
        tally.seen[sku] = available(sku)

    return order if kind == ORDERS else read


def fork_workers() -> list[Connection]:
    """Fork the workers before any thread starts, as gunicorn does, and return their pipes."""
    context = multiprocessing.get_context("fork")
    pipes: list[Connection] = []
    for _ in range(max(each.workers for each in WORKLOADS)):
        near, far = context.Pipe()
        pipes.append(near)
        context.Process(target=work, args=(far, pipes), daemon=True).start()
        far.close()
    return pipes


# --- The parent process -------------------------------------------------------------------------


async def request(pipes: Sequence[Connection], message: object) -> list[Any]:
    for pipe in pipes:
        pipe.send(message)
    return await anyio.to_thread.run_sync(lambda: [pipe.recv() for pipe in pipes])


def connector(running: StockServers) -> Callable[[], Shop]:
    if isinstance(running, postgresql.Running):
        return partial(PostgreSqlShop, running.port)
    assert isinstance(running, ours.Running)
    servers = running.servers
    return partial(DistinvShop, servers.cluster, servers.key, servers.config)


async def run_workload(
    pipes: Sequence[Connection], kind: str, seconds: float, servers: StockServers, books: Books
) -> dict[str, float]:
    """Measure one workload, and raise PeerFailed if a read or the resulting stock is wrong."""
    await request(pipes, kind)
    begin = time.monotonic() + min(WARM_UP_S, seconds)
    tallies, ends = zip(*await request(pipes, (begin, begin + seconds)))
    on_hand = await servers.on_hand()
    for tally in tallies:
        books.shipped.update(tally.shipped)
        if not tally.seen.items() <= on_hand.items():
            raise PeerFailed(f"{kind} returned a wrong stock figure")
    await books.compare(servers)
    took_s = sorted(took for tally in tallies for took in tally.took_s)
    return {
        "per_s": len(took_s) / (max(ends) - begin),
        "p50_ms": 1_000 * quantile(took_s, 0.5),
        "p99_ms": 1_000 * quantile(took_s, 0.99),
    }


async def take_turn(
    pipes: Sequence[Connection], name: str, history: History, directory: Path, seconds: float
) -> dict[str, dict[str, float]]:
    async with STOCK_SYSTEMS[name].start(directory, history) as servers:
        books = Books(history.orders)
        await books.open(servers)
        await books.sell_last_units(servers)
        slow_down(servers.pids)
        await books.warm_up(servers, seconds)
        found = {SHARED_CLIENT: asdict(await books.run(servers, ONE_LINE, seconds))}
        await request(pipes, connector(servers))
        for each in WORKLOADS:
            active = pipes[: each.workers]
            found[each.name] = await run_workload(active, each.kind, seconds, servers, books)
    return found


def main(name: str, orders: str, cache: str, directory: str = "", seconds: str = "") -> None:
    """Take a turn in `directory`. Without a directory, only build the system's store."""
    history = History(int(orders), Path(cache))
    anyio.run(STOCK_SYSTEMS[name].prepare, history)
    if directory:
        found = anyio.run(take_turn, fork_workers(), name, history, Path(directory), float(seconds))
        print(json.dumps(found))


if __name__ == "__main__":
    main(*sys.argv[1:])
