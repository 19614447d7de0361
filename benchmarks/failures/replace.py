"""Replaces the three servers of a large, busy shop in turn, guided only by `/readyz`.

Each server is stopped with SIGTERM, and started again with an empty directory. The next one follows
as soon as all three are ready. The servers have default settings, and orders arrive at a fixed
rate. Afterwards, `distinv verify` runs alone on one of the stores, for comparison.
"""

import argparse
import re
import shutil
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from statistics import quantiles
from tempfile import TemporaryDirectory
from time import perf_counter
from typing import Any

import anyio
from attrs import define, field

from benchmarks.failures.come_back import BY_SNAPSHOT, store_bytes
from benchmarks.harness import maintenance
from benchmarks.harness.figures import MEGABYTE
from benchmarks.harness.history import LINES, ORDERS, History, new_order, past_order
from benchmarks.harness.stores import arguments_of, lasting_store_of, servers_on
from benchmarks.harness.workload import PLENTY
from distinv import InventoryClient
from distinv.errors import DistinvError
from distinv.testing.processes import ServerFailed, ServerProcess, ServerProcesses

ORDERS_PER_S = 200
POLL_S = 0.2
TIMEOUT_S = 900.0
UNUSABLE_SNAPSHOT = "cannot use the received snapshot"
"""Text that a server logs after receiving a snapshot that it does not install."""


@define(eq=False)
class Load:
    """Sends orders on schedule, without waiting for earlier ones."""

    inventory: InventoryClient
    past_orders: int
    stopping: bool = False
    took_s: list[float] = field(factory=list)
    failed: list[str] = field(factory=list)

    async def run(self) -> None:
        number, due = self.past_orders, anyio.current_time()
        async with anyio.create_task_group() as group:
            while not self.stopping:
                group.start_soon(self._ship, number)
                number += 1
                due += 1 / ORDERS_PER_S
                await anyio.sleep_until(due)

    async def _ship(self, number: int) -> None:
        order = new_order(number, past_order(number).skus)
        began = perf_counter()
        try:
            await self.inventory.ship(**arguments_of(order))
        except DistinvError as error:
            self.failed.append(f"{type(error).__name__}: {error}")
        self.took_s.append(perf_counter() - began)

    async def is_stock_exact(self) -> bool:
        """Return whether every order was shipped exactly once."""
        shipped = sum([PLENTY - level.on_hand async for level in self.inventory.iter_levels()])
        return shipped == LINES * (self.past_orders + len(self.took_s))


def why_not_ready(server: ServerProcess) -> str:
    """Return the reason why the server's `/readyz` fails, or "" if it succeeds."""
    ports = re.findall(r"metrics are at http://127\.0\.0\.1:(\d+)", server.log)
    if not ports:
        return "the server is starting"
    try:
        with closing(HTTPConnection("127.0.0.1", int(ports[-1]), timeout=5)) as connection:
            connection.request("GET", "/readyz")
            response = connection.getresponse()
            return "" if response.status == 200 else response.read().decode().strip()
    except OSError as error:
        return str(error)


async def wait_all_ready(servers: ServerProcesses) -> None:
    deadline = perf_counter() + TIMEOUT_S
    while True:
        problems = []
        for server in servers.servers:
            server.check()
            if reason := await anyio.to_thread.run_sync(why_not_ready, server):
                problems.append(f"{server.name}: {reason}")
        if not problems:
            return
        if perf_counter() > deadline:
            raise ServerFailed(f"not ready after {TIMEOUT_S:.0f} s: {'; '.join(problems)}")
        await anyio.sleep(POLL_S)


async def replace(servers: ServerProcesses, server: ServerProcess) -> dict[str, Any]:
    """Restart one server with an empty directory, and wait until all servers are ready."""
    await server.stop(TIMEOUT_S)
    await anyio.to_thread.run_sync(shutil.rmtree, server.data_dir)
    logged, began = len(server.log), perf_counter()
    server.launch()
    await wait_all_ready(servers)
    ready_s, log = perf_counter() - began, server.log[logged:]
    return {
        "name": server.name,
        "ready_s": round(ready_s, 1),
        "snapshots": log.count(BY_SNAPSHOT) + log.count(UNUSABLE_SNAPSHOT),
    }


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    history = History(options.orders or ORDERS, options.cache)
    store = lasting_store_of(history)
    with TemporaryDirectory(dir=options.directory, prefix="replace-") as scratch:
        cluster = servers_on(
            store,
            3,
            Path(scratch),
            log_level="info",
            backend=options.backend,
            arguments=("--metrics", "127.0.0.1:0"),
        )
        async with cluster as servers, servers.client("till") as inventory:
            await wait_all_ready(servers)
            load, began = Load(inventory, history.orders), perf_counter()
            async with anyio.create_task_group() as group:
                group.start_soon(load.run)
                replaced = [await replace(servers, server) for server in servers.servers]
                load.stopping = True
            loaded_s = perf_counter() - began
            is_stock_exact = await load.is_stock_exact()
            statuses = await servers.wait_converged(TIMEOUT_S)
        verified = await maintenance.run("verify", servers.servers[0].data_dir.resolve())
        store_mb = store_bytes(servers.servers[0]) / MEGABYTE
    return {
        "replace": {
            "past_orders": history.orders,
            "store_mb": round(store_mb, 1),
            "servers": replaced,
            "calls": len(load.took_s),
            "calls_per_s": round(len(load.took_s) / loaded_s),
            "call_p99_ms": round(1_000 * quantiles(load.took_s, n=100)[-1]),
            "call_max_ms": round(1_000 * max(load.took_s)),
            "failed": load.failed[:10],
            "failed_count": len(load.failed),
            "is_stock_exact": is_stock_exact,
            "state_digests": sorted({status.state_digest for status in statuses}),
            "verify_s": verified["s"],
        }
    }


def succeeded(found: dict[str, Any]) -> bool:
    data = found["replace"]
    return bool(
        all(server["snapshots"] == 1 for server in data["servers"])
        and data["failed_count"] == 0
        and data["is_stock_exact"]
        and len(data["state_digests"]) == 1
    )


def show(found: dict[str, Any]) -> None:
    data = found["replace"]
    print(
        f"replaced three servers with {data['past_orders']:,} past orders ({data['store_mb']} MB) "
        f"and {data['calls_per_s']} new orders a second; verify takes {data['verify_s']} s"
    )
    for server in data["servers"]:
        print(
            f"  {server['name']}: ready after {server['ready_s']} s "
            f"({server['ready_s'] / data['verify_s']:.2f} times verify), "
            f"snapshots received: {server['snapshots']}"
        )
    stock = "exact" if data["is_stock_exact"] else "DIFFERENT FROM THE ORDERS SENT"
    digests = "equal" if len(data["state_digests"]) == 1 else "DIFFERENT"
    print(
        f"{data['failed_count']} of {data['calls']:,} calls failed, 99% took at most "
        f"{data['call_p99_ms']:,} ms, and the longest {data['call_max_ms']:,} ms; "
        f"the stock is {stock}, and the digests are {digests}"
    )
    for line in data["failed"]:
        print(f"  FAILED: {line}")
