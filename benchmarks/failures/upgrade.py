"""Upgrades a cluster from an earlier release under load, one server at a time.

The servers start on the earlier release, with a store of that release's newest protocol. After the
last upgrade, the cluster switches protocols if this code has a newer one, and the leader is killed
with SIGKILL and restarted. A store from before protocol 4 also needs a migration, which converts
its ledger and adds checksums. The kill must then interrupt it, and the load continues to its end.
"""

from __future__ import annotations

import argparse
import io
import os
import random
import sqlite3
import sys
import tarfile
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory
from time import perf_counter
from typing import Any

import anyio
from attrs import define, field, frozen

from benchmarks.failures.rolling import wait_following
from benchmarks.harness import maintenance
from benchmarks.harness.figures import quantile
from benchmarks.harness.history import ORDERS, History, Order, new_order, past_order
from benchmarks.harness.load import leader_of
from benchmarks.harness.machine import REPOSITORY
from benchmarks.harness.stores import arguments_of, servers_on, store_of
from benchmarks.harness.workload import PLENTY, SKUS
from distinv import InventoryClient
from distinv.config import KEYS_MAX_BEFORE_PROTOCOL_3
from distinv.errors import DistinvError
from distinv.inventory.database.contents import read_state
from distinv.inventory.database.schema import open_reader
from distinv.runtime.snapshots import STORE_FILE
from distinv.testing.processes import ServerProcess, ServerProcesses
from distinv.testing.server_process import ServerFailed, wait_until
from distinv.wire.versions import NEWEST_PROTOCOL, Since

RELEASE = "2a9a5a6"
CALLERS = 64
SPARE_KEYS = 20_000
"""Keys that the load may use before the switch. Protocols 1 and 2 limit the number of keys."""
REPLAYS = 500
"""Orders to send again in each check, from both the history and the load."""
QUIET_S = 1.0
TIMEOUT_S = 60.0
MIGRATION_TIMEOUT_S = 900.0
_LAUNCHER = """
import runpy, sys
sys.path.insert(0, sys.argv[sys.argv.index("--data") + 1] + ".release")
sys.argv.remove("--no-backups")  # Releases before 2.0 lack this option.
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
    keyless: int
    """Number of orders at the start of the history that have no key."""
    switched: bool = False
    stopping: bool = False
    sent: int = 0
    keyed: list[tuple[Order, int]] = field(factory=list)
    """The acknowledged orders that have a key, with their seqs."""
    keys: int = 0
    replayed: int = 0
    took_s: dict[str, list[float]] = field(factory=dict)
    """The latency of each call, by the phase in which it ended."""
    phase: str = "earlier release"
    failed: list[str] = field(factory=list)

    async def call(self) -> None:
        while not self.stopping:
            self.sent += 1
            order = new_order(self.history.orders + self.sent, [random.choice(SKUS)])
            # Spread the spare keys over the whole upgrade.
            keys = self.switched or (self.sent % 10 == 0 and self.keys < SPARE_KEYS)
            self.keys += keys
            sent_at = perf_counter()
            try:
                receipt = await self.inventory.ship(**arguments_of(order, keys=keys))
            except DistinvError as error:
                self.failed.append(f"{self.phase}: {type(error).__name__}: {error}")
                await anyio.sleep(0.1)
                continue
            self.took_s.setdefault(self.phase, []).append(perf_counter() - sent_at)
            if keys and (not self.switched or self.sent % 100 == 0):
                self.keyed.append((order, receipt.seq))

    async def replay(self) -> None:
        """Send earlier orders again. Each must return its original receipt."""
        numbers = range(self.keyless, self.history.orders)
        numbers = numbers[:: max(1, len(numbers) // REPLAYS)]
        opening = len(SKUS) + 1  # The seqs before the first order stock the SKUs.
        past = [(past_order(number), opening + number + 1) for number in numbers]
        earlier = iter(past + self.keyed[:: max(1, len(self.keyed) // REPLAYS)])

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
        shipped = sum([PLENTY - level.on_hand async for level in self.inventory.iter_levels()])
        ordered = self.history.orders * len(past_order(0).skus) + self.sent
        if shipped != ordered:
            self.failed.append(f"{shipped:,} units were shipped, but {ordered:,} were ordered")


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


def needs_migration(protocol: int) -> bool:
    """Return whether servers rewrite a store of this protocol in the background after a switch."""
    return protocol < Since.ROW_CHECKSUMS


@frozen
class Progress:
    """The state of the migration in one server's store."""

    protocol: int
    rows_left: int
    """Number of ledger rows in the old format."""
    tables_left: int
    """Number of tables in which some rows lack a checksum."""

    @property
    def is_done(self) -> bool:
        return not (self.rows_left or self.tables_left)


def progress(server: ServerProcess) -> Progress:
    try:
        with closing(open_reader(str(server.data_dir / STORE_FILE))) as store:
            state = read_state(store)
            (oldest,) = store.execute("SELECT min(seq) FROM ledger").fetchone()
    except sqlite3.Error as error:
        raise ServerFailed(f"cannot read the store of {server.name}: {error}") from error
    last = state.seq if state.indexed_after is None else state.indexed_after
    return Progress(
        state.protocol,
        rows_left=0 if oldest is None else max(0, last - oldest + 1),
        tables_left=sum(not each.complete for each in (state.summaries or {}).values()),
    )


async def upgrade(servers: ServerProcesses, load: Load) -> dict[str, Any]:
    """Take the cluster through all phases, and return what happened."""
    await anyio.sleep(2 * QUIET_S)
    before = progress(servers.servers[0]).protocol
    load.phase = "restarts"
    for server in servers.servers:
        await server.stop(TIMEOUT_S)
        Path(f"{server.data_dir}.release").unlink()
        await server.start(TIMEOUT_S)
        # A short migration could end during the wait for the last server.
        if server is not servers.servers[-1] or not needs_migration(before):
            await wait_following(servers, server)
    load.phase = "switch"
    await wait_until(
        lambda: all(progress(each).protocol == NEWEST_PROTOCOL for each in servers.servers),
        TIMEOUT_S,
        "the cluster did not switch to the newest protocol",
    )
    load.switched, began = True, perf_counter()
    leader = await leader_of(servers, load.inventory)
    load.phase = "leader killed"
    await leader.kill()
    killed = progress(leader)
    if needs_migration(before) and killed.is_done:
        load.failed.append("the migration ended before the kill; use more --orders")
    await leader.start(TIMEOUT_S)
    await wait_following(servers, leader)
    load.phase = "migration" if needs_migration(before) else "upgraded"
    await load.replay()
    with anyio.move_on_after(MIGRATION_TIMEOUT_S) as waiting:
        while not all(progress(each).is_done for each in servers.servers):
            for server in servers.servers:
                server.check()
            await anyio.sleep(QUIET_S)
    if waiting.cancelled_caught:
        load.failed.append(f"the migration did not end within {MIGRATION_TIMEOUT_S:g} s")
    migration_s = round(perf_counter() - began)
    load.phase = "upgraded"
    await load.replay()
    return {
        "protocols": [before, progress(leader).protocol],
        "left": killed.rows_left,
        "tables_left": killed.tables_left,
        "migration_s": migration_s,
    }


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    history = History(options.orders or ORDERS, options.cache)
    with TemporaryDirectory(dir=options.directory, prefix="upgrade-") as scratch:
        directory = Path(scratch).resolve()
        await extract(options.release, directory / "release")
        for number in (1, 2, 3):
            (directory / f"server-{number}.release").symlink_to("release")
        protocol = await protocol_of(directory / "release")
        keyless = 0
        if protocol < Since.INDEXES:
            keyless = max(0, history.orders + SPARE_KEYS - KEYS_MAX_BEFORE_PROTOCOL_3)
        store = store_of(history, protocol, keyless)
        async with (
            servers_on(store, 3, directory, program=("-c", _LAUNCHER)) as servers,
            servers.client("shop") as inventory,
        ):
            load = Load(inventory, history, keyless)
            async with anyio.create_task_group() as group:
                for _ in range(CALLERS):
                    group.start_soon(load.call)
                found = await upgrade(servers, load)
                load.stopping = True
            await load.check_stock()
            statuses = await servers.wait_converged(TIMEOUT_S)
        async with anyio.create_task_group() as group:
            for server in servers.servers:
                group.start_soon(maintenance.run, "verify", server.data_dir)
    return {
        "upgrade": found
        | {
            "release": options.release,
            "history": history.orders,
            "keys": [history.orders - keyless, history.orders - keyless + load.keys],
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
        f"Protocol: {data['protocols'][0]} before, {data['protocols'][1]} after. "
        f"Live keys: {data['keys'][0]:,} before, {data['keys'][1]:,} after."
    )
    if needs_migration(data["protocols"][0]):
        print(
            f"The leader was killed with {data['left']:,} ledger rows left to migrate, and "
            f"{data['tables_left']} tables without complete checksums.\n"
            f"The migration took {data['migration_s']:,} s."
        )
    else:
        print("The store needed no migration. The leader was killed after the last restart.")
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
