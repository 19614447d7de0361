"""Upgrades a cluster from an earlier release under load, one server at a time.

The servers start on the earlier release, with a store of that release's newest protocol. After the
last upgrade, the cluster switches protocols if this code has a newer one, and the leader is killed
with SIGKILL and restarted. Throughout, a counter of each release sells through a till and a client.
"""

import argparse
import io
import json
import os
import random
import sqlite3
import sys
import tarfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path
from tempfile import TemporaryDirectory
from time import perf_counter
from typing import Any

import anyio
from attrs import define, field

from benchmarks.failures.rolling import wait_following
from benchmarks.harness import maintenance
from benchmarks.harness.figures import quantile
from benchmarks.harness.history import ORDERS, History, Order, new_order, past_order
from benchmarks.harness.load import leader_of
from benchmarks.harness.machine import REPOSITORY
from benchmarks.harness.stores import arguments_of, servers_on, store_of
from benchmarks.harness.workload import PLENTY, SKUS
from distinv import InventoryClient
from distinv.errors import DistinvError
from distinv.inventory.database.contents import read_state
from distinv.inventory.database.schema import open_reader
from distinv.runtime.snapshots import STORE_FILE
from distinv.testing.processes import ServerProcess, ServerProcesses
from distinv.testing.server_process import ServerFailed, wait_until
from distinv.wire.versions import NEWEST_PROTOCOL, OLDEST_ON_NETWORK

RELEASE = "7562d13e"
CALLERS = 64
REPLAYS = 500
"""Orders to send again, from both the history and the load."""
QUIET_S = 1.0
TIMEOUT_S = 60.0
_COUNTER = Path(__file__).with_name("upgrade_counter.py")
_LAUNCHER = """
import runpy, sys
sys.path.insert(0, sys.argv[sys.argv.index("--data") + 1] + ".release")
runpy.run_module("distinv", run_name="__main__")
"""
"""Runs the release that a link beside the data directory points to, or else this code."""
_PRINT_PROTOCOL = """
from distinv.wire import frame
print(max(getattr(frame, "PROTOCOL_VERSIONS", None) or frame.SPEAKS))
"""
"""Prints the newest protocol of a release. Before 0.3.0, the range had the name `SPEAKS`."""


@define(eq=False)
class Load:
    inventory: InventoryClient
    history: History
    stopping: bool = False
    sent: int = 0
    acknowledged: list[tuple[Order, int]] = field(factory=list)
    """The orders of the load, with their seqs."""
    counter_sales: dict[str, int] = field(factory=dict)
    replayed: int = 0
    took_s: dict[str, list[float]] = field(factory=dict)
    """The latency of each call, by the phase in which it ended."""
    phase: str = "earlier release"
    failed: list[str] = field(factory=list)

    async def call(self) -> None:
        while not self.stopping:
            self.sent += 1
            order = new_order(self.history.orders + self.sent, [random.choice(SKUS)])
            sent_at = perf_counter()
            try:
                receipt = await self.inventory.ship(**arguments_of(order))
            except DistinvError as error:
                self.failed.append(f"{self.phase}: {type(error).__name__}: {error}")
                await anyio.sleep(0.1)
                continue
            self.took_s.setdefault(self.phase, []).append(perf_counter() - sent_at)
            self.acknowledged.append((order, receipt.seq))

    async def replay(self) -> None:
        """Send earlier orders again. Each must return its original receipt."""
        numbers = range(self.history.orders)
        numbers = numbers[:: max(1, len(numbers) // REPLAYS)]
        opening = len(SKUS) + 1  # The seqs before the first order stock the SKUs.
        past = [(past_order(number), opening + number + 1) for number in numbers]
        earlier = iter(past + self.acknowledged[:: max(1, len(self.acknowledged) // REPLAYS)])

        async def send_again() -> None:
            for order, seq in earlier:
                receipt = await self.inventory.ship(**arguments_of(order))
                self.replayed += 1
                if (receipt.replayed, receipt.seq) != (True, seq):
                    self.failed.append(f"{self.phase}: {order.reference} did not replay seq {seq}")

        async with anyio.create_task_group() as group:
            for _ in range(8):
                group.start_soon(send_again)

    async def check_stock(self) -> None:
        """Check that every order was shipped exactly once."""
        levels = self.inventory.iter_levels(prefix="SKU-")
        shipped = sum([PLENTY - level.on_hand async for level in levels])
        ordered = self.history.orders * len(past_order(0).skus) + self.sent
        if shipped != ordered:
            self.failed.append(f"{shipped:,} units were shipped, but {ordered:,} were ordered")

    async def check_counter(self, sku: str, sales: int) -> None:
        """Check that each of a counter's sales of this item was booked exactly once."""
        entries = self.inventory.iter_ledger(sku=sku)
        references = {entry.reference async for entry in entries if entry.delta < 0}
        level = await self.inventory.level(sku)
        if len(references) != sales or not level.on_hand == level.available == PLENTY - sales:
            self.failed.append(f"{sales:,} sales of {sku} left {len(references):,} and {level}")


@asynccontextmanager
async def selling(
    name: str, package: Path, servers: ServerProcesses, load: Load
) -> AsyncIterator[None]:
    """Run a counter with the distinv in the directory `package`, and then check its sales."""
    skus = f"{name}-till", f"{name}-client"
    for sku in skus:
        await load.inventory.put_item(sku)
        await load.inventory.receive({sku: PLENTY})
    addresses = [str(server.place.bind) for server in servers.servers]
    command = [sys.executable, "-P", str(_COUNTER), name, servers.cluster, *addresses]
    environment = {"PYTHONPATH": str(package)}
    async with await anyio.open_process(
        command, env=environment, cwd=servers.directory, stderr=None
    ) as counter:
        assert counter.stdin is not None
        assert counter.stdout is not None
        await anext(counter.stdout, None)  # It says that it is open.
        yield
        await counter.stdin.aclose()
        output = b"".join([chunk async for chunk in counter.stdout])
    if counter.returncode:
        load.failed.append(f"the counter {name} exited with status {counter.returncode}")
        return
    result = json.loads(output)
    if not Path(result["package"]).is_relative_to(package):
        load.failed.append(f"the counter {name} ran {result['package']}")
    load.counter_sales[name] = result["sales"]
    for sku in skus:
        await load.check_counter(sku, result["sales"])


async def extract(release: str, target: Path) -> None:
    command = ["git", "archive", release, "distinv"]
    done = await anyio.run_process(command, cwd=REPOSITORY, check=False)
    if done.returncode:
        raise ServerFailed(f"cannot read the release {release}: {done.stderr.decode().strip()}")
    with tarfile.open(fileobj=io.BytesIO(done.stdout)) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(target)


async def protocol_of(release: Path) -> int:
    """Return the newest protocol of the package in the directory `release`."""
    command = [sys.executable, "-c", _PRINT_PROTOCOL]
    done = await anyio.run_process(
        command, env=os.environ | {"PYTHONPATH": str(release)}, cwd=release, check=False
    )
    if done.returncode:
        raise ServerFailed(f"cannot read the release's protocol: {done.stderr.decode().strip()}")
    return int(done.stdout)


def stored_protocol(server: ServerProcess) -> int:
    try:
        with closing(open_reader(str(server.data_dir / STORE_FILE))) as store:
            return read_state(store).protocol
    except sqlite3.Error as error:
        raise ServerFailed(f"cannot read the store of {server.name}: {error}") from error


async def upgrade(servers: ServerProcesses, load: Load) -> list[int]:
    """Take the cluster through all phases, and return its protocol before and after."""
    await anyio.sleep(2 * QUIET_S)
    before = stored_protocol(servers.servers[0])
    load.phase = "restarts"
    for server in servers.servers:
        await server.stop(TIMEOUT_S)
        Path(f"{server.data_dir}.release").unlink()
        await server.start(TIMEOUT_S)
        await wait_following(servers, server)
        await anyio.sleep(2 * QUIET_S)
    load.phase = "switch"
    await wait_until(
        lambda: all(stored_protocol(each) == NEWEST_PROTOCOL for each in servers.servers),
        TIMEOUT_S,
        "the cluster did not switch to the newest protocol",
    )
    leader = await leader_of(servers, load.inventory)
    load.phase = "leader killed"
    await leader.kill()
    await leader.start(TIMEOUT_S)
    await wait_following(servers, leader)
    load.phase = "upgraded"
    await load.replay()
    return [before, stored_protocol(leader)]


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    history = History(options.orders or ORDERS, options.cache)
    with TemporaryDirectory(dir=options.directory, prefix="upgrade-") as scratch:
        directory = Path(scratch).resolve()
        await extract(options.release, directory / "release")
        for number in (1, 2, 3):
            (directory / f"server-{number}.release").symlink_to("release")
        protocol = await protocol_of(directory / "release")
        if protocol < OLDEST_ON_NETWORK:
            raise ServerFailed(f"a rolling upgrade needs protocol {OLDEST_ON_NETWORK} or later")
        store = store_of(history, protocol)
        async with (
            servers_on(store, 3, directory, program=("-c", _LAUNCHER)) as servers,
            servers.client("shop") as inventory,
        ):
            load = Load(inventory, history)
            async with (
                selling("earlier", directory / "release", servers, load),
                selling("current", REPOSITORY, servers, load),
                anyio.create_task_group() as group,
            ):
                for _ in range(CALLERS):
                    group.start_soon(load.call)
                protocols = await upgrade(servers, load)
                load.stopping = True
            await load.check_stock()
            statuses = await servers.wait_converged(TIMEOUT_S)
        async with anyio.create_task_group() as group:
            for server in servers.servers:
                group.start_soon(maintenance.run, "verify", server.data_dir)
    return {
        "upgrade": {
            "protocols": protocols,
            "release": options.release,
            "history": history.orders,
            "counter_sales": load.counter_sales,
            "replayed": load.replayed,
            "phases": {
                name: {
                    "calls": len(took_s),
                    "p99_ms": round(1_000 * quantile(took_s, 0.99), 1),
                    "max_ms": round(1_000 * max(took_s), 1),
                }
                for name, took_s in load.took_s.items()
            },
            "failed": load.failed[:10],
            "failed_count": len(load.failed),
            "digests": sorted({(status.digest, status.state_digest) for status in statuses}),
        }
    }


def succeeded(found: dict[str, Any]) -> bool:
    data = found["upgrade"]
    _, after = data["protocols"]
    return not data["failed_count"] and len(data["digests"]) == 1 and after == NEWEST_PROTOCOL


def show(found: dict[str, Any]) -> None:
    data = found["upgrade"]
    print(
        f"Upgrade from {data['release']} with {data['history']:,} orders in the store and "
        f"{CALLERS} callers.\n"
        f"Protocol: {data['protocols'][0]} before, {data['protocols'][1]} after."
    )
    for name, sales in data["counter_sales"].items():
        print(f"The till and the client of the {name} release made {sales:,} sales each.")
    print(
        f"{data['replayed']:,} earlier orders were sent again. Failed calls and checks: "
        f"{data['failed_count']}.\n"
        f"All servers pass verify. Their digests "
        f"{'are equal' if len(data['digests']) == 1 else 'DIFFER'}.\n"
    )
    print(f"{'phase':<18}{'calls':>10}{'p99 ms':>10}{'longest ms':>12}")
    for name, phase in data["phases"].items():
        print(f"{name:<18}{phase['calls']:>10,}{phase['p99_ms']:>10,}{phase['max_ms']:>12,}")
    for line in data["failed"]:
        print(f"  FAILED: {line}")
