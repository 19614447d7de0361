"""Measures adding and restarting a server when the store has a million levels.

The cluster starts with one voter and one learner and is filled with ordinary commands. Callers then
write continuously to random SKUs, which mostly miss the cache. Meanwhile, a third server is started
with only the cluster's name. It installs a snapshot and keeps up with the log until the cluster has
three voters. Finally, it is restarted.
"""

import argparse
from pathlib import Path
from random import Random
from time import perf_counter
from typing import Any

import anyio
from attrs import define, field

from benchmarks.failures.come_back import BY_SNAPSHOT, program_of, store_bytes
from benchmarks.harness.figures import MEGABYTE, longest_gap_ms, quantile
from benchmarks.harness.load import leader_of
from benchmarks.harness.machine import peak_bytes, resident_bytes
from benchmarks.throughput.memory import stock
from distinv import InventoryClient
from distinv.testing.processes import ServerProcess, ServerProcesses
from distinv.testing.server_process import wait_until

CALLERS = 8
LEVELS = 1_000_000
SERVERS = 2
NAME = "White hanging heart t-light holder"
"""A realistic item name. With shorter names, the whole log would be kept and no snapshot sent."""
QUIET_ROUNDS = 7
"""Length of the baseline measurement before the third server starts, in units of `--seconds`."""
TIMEOUT_S = 600.0
POLL_S = 0.002


@define(eq=False)
class Load:
    """Writers that record the completion time and latency of each call."""

    levels: int
    stopping: bool = False
    answered: list[tuple[float, float]] = field(factory=list)
    """Completion time and latency of each call, in seconds."""

    async def call(self, inventory: InventoryClient, number: int) -> None:
        random = Random(number)
        while not self.stopping:
            sku = sku_of(random.randrange(self.levels))
            sent_at = perf_counter()
            await inventory.adjust({sku: 1}, reason="counted")
            now = perf_counter()
            self.answered.append((now, now - sent_at))

    def over(self, begin: float, end: float) -> dict[str, float]:
        """Return statistics for the calls completed in a period, or {} if the period is empty."""
        if end <= begin:
            return {}
        inside = [took for at, took in self.answered if begin <= at <= end]
        times = [at for at, _ in self.answered]
        return {
            "seconds": round(end - begin, 2),
            "per_s": round(len(inside) / (end - begin), 1),
            "p50_ms": round(1_000 * quantile(inside, 0.5), 2),
            "p99_ms": round(1_000 * quantile(inside, 0.99), 2),
            "max_ms": round(1_000 * max(inside, default=0.0), 1),
            "longest_gap_ms": round(longest_gap_ms(times, begin, end), 1),
        }


@define(eq=False)
class SnapshotTransfer:
    """Timestamps of a snapshot transfer, inferred from files and logs; 0.0 until observed."""

    directory: Path
    began: float = 0.0
    ended: float = 0.0
    received: float = 0.0
    """Time at which the new server's copy last grew."""
    installed: float = 0.0
    """Time at which the new server logged that it had installed the snapshot."""

    newcomer: ServerProcess | None = None

    async def watch(self) -> None:
        size = 0
        while not self.installed:
            present = any(self.directory.glob("snapshot-*"))
            if present and not self.began:
                self.began = perf_counter()
            elif self.began and not self.ended and not present:
                self.ended = perf_counter()
            newcomer = self.newcomer
            if self.ended and newcomer is not None:
                current_size = size_of(newcomer.data_dir / "incoming.sqlite3")
                if current_size > size:
                    size, self.received = current_size, perf_counter()
                if BY_SNAPSHOT in newcomer.log:
                    self.installed = perf_counter()
            await anyio.sleep(POLL_S)


def size_of(path: Path) -> int:
    """Return the size of a file, or 0 if it does not exist."""
    try:
        return path.stat().st_size
    except OSError:
        return 0


def sku_of(number: int) -> str:
    return f"SKU-{number:07}"


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    async with (
        ServerProcesses(
            SERVERS,
            cluster="million",
            directory=options.directory,
            election=options.election,
            backend=options.backend,
            program=program_of(options),
        ) as servers,
        servers.client("stockroom", timeout=TIMEOUT_S) as inventory,
        servers.client("callers") as calling,
    ):
        empty = resident(servers)
        began, levels = perf_counter(), options.levels or LEVELS
        await stock(inventory, levels, NAME)
        data: dict[str, Any] = {"levels": levels, "filled_s": perf_counter() - began}
        leader = await leader_of(servers, inventory)
        await settled(inventory)
        data["memory_mb"] = {"empty": empty, "filled": resident(servers)}
        load = Load(levels)
        async with anyio.create_task_group() as group:
            for number in range(CALLERS):
                group.start_soon(load.call, calling, number)
            await anyio.sleep(options.seconds)  # Warm up the caches.
            quiet = perf_counter()
            await anyio.sleep(QUIET_ROUNDS * options.seconds)
            data |= await join(servers, calling, leader, load, quiet)
            await anyio.sleep(options.seconds)
            load.stopping = True
        newcomer = servers.servers[-1]
        data["store_mb"] = round(store_bytes(newcomer) / MEGABYTE, 1)
        data["memory_mb"]["joined"] = resident(servers)
        data["memory_mb"]["peak"] = peak(servers)
        await settled(calling)
        data["restart_s"] = await restart(newcomer)
        data["memory_mb"]["restarted"] = {newcomer.name: resident(servers)[newcomer.name]}
        statuses = await servers.wait_converged(TIMEOUT_S)
    data["digests"] = sorted({status.digest for status in statuses})
    data["filled_s"] = round(data["filled_s"], 1)
    return {"million": data}


async def settled(inventory: InventoryClient) -> None:
    """Wait until no server is reported as lagging."""

    def caught_up() -> bool:
        return all(each.lag == 0 for each in inventory.servers)

    await wait_until(caught_up, TIMEOUT_S, "some servers are still lagging")


async def join(
    servers: ServerProcesses,
    inventory: InventoryClient,
    leader: ServerProcess,
    load: Load,
    quiet: float,
) -> dict[str, Any]:
    """Start an uninitialized server and return its effect on concurrent writes."""
    transfer = SnapshotTransfer(leader.data_dir)
    began = perf_counter()
    async with anyio.create_task_group() as group:
        group.start_soon(transfer.watch)
        transfer.newcomer = newcomer = await servers.add()

        def votes() -> bool:
            named = [each for each in inventory.servers if each.name == newcomer.name]
            return bool(named and named[0].votes)

        await wait_until(votes, TIMEOUT_S, "the new server did not become a voter")
        voted = perf_counter()
        group.cancel_scope.cancel()
    return {
        "snapshot_s": round(transfer.ended - transfer.began, 3),
        "installed_s": round(max(0.0, transfer.installed - began), 2),
        "voter_s": round(voted - began, 2),
        "writes": {
            "before": load.over(quiet, began),
            "as the server starts": load.over(began, transfer.began),
            "as a snapshot is made": load.over(transfer.began, transfer.ended),
            "as it is sent": load.over(transfer.ended, transfer.received),
            "as it is looked at": load.over(transfer.received, transfer.installed),
            "until it is installed": load.over(began, transfer.installed),
            "until it votes": load.over(began, voted),
        },
    }


async def restart(server: ServerProcess) -> dict[str, float]:
    """Restart a server with SIGTERM. Return the seconds it takes to stop and to become ready."""
    began = perf_counter()
    await server.stop(TIMEOUT_S)
    stopped = perf_counter()
    await server.start(TIMEOUT_S)
    return {"stop": round(stopped - began, 2), "ready": round(perf_counter() - stopped, 2)}


def resident(servers: ServerProcesses) -> dict[str, float]:
    return {
        server.name: round(resident_bytes(server.pid) / MEGABYTE, 1)
        for server in servers.running
        if server.pid
    }


def peak(servers: ServerProcesses) -> dict[str, float]:
    return {
        server.name: round(peak_bytes(server.pid) / MEGABYTE, 1)
        for server in servers.running
        if server.pid
    }


def succeeded(found: dict[str, Any]) -> bool:
    data = found["million"]
    return data["installed_s"] > 0 and len(data["digests"]) == 1


def show(found: dict[str, Any]) -> None:
    data = found["million"]
    print(
        f"{data['levels']:,} levels in a store of {data['store_mb']} MB, filled in "
        f"{data['filled_s']} s\n{CALLERS} callers write to random SKUs\n"
    )
    columns = ("seconds", "per_s", "p50_ms", "p99_ms", "max_ms", "longest_gap_ms")
    print(f"{'writes':<24}" + "".join(f"{name:>16}" for name in columns))
    for span, figures in data["writes"].items():
        print(f"{span:<24}" + "".join(f"{figures.get(name, 0):>16,}" for name in columns))
    print(
        f"\nsnapshot written in {data['snapshot_s']} s; the new server installed it after "
        f"{data['installed_s']} s\nand became a voter after {data['voter_s']} s; it stopped in "
        f"{data['restart_s']['stop']} s and restarted in {data['restart_s']['ready']} s"
    )
    for when, sizes in data["memory_mb"].items():
        listed = ", ".join(f"{name} {size:g}" for name, size in sizes.items())
        print(f"memory, {when}: {listed} MB")
