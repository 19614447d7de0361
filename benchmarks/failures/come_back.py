"""Measures how a server catches up from a snapshot after the log has been compacted past it.

One of three servers is stopped. It is restarted after more bytes have been written than the other
servers retain in their logs.
"""

import argparse
from collections.abc import Sequence
from time import perf_counter
from typing import Any

import anyio

from benchmarks.harness.figures import MEGABYTE
from benchmarks.harness.load import many_clients, stock_up
from benchmarks.harness.workload import SKUS
from distinv import InventoryClient
from distinv.config import Limits
from distinv.testing.processes import ServerProcess, ServerProcesses

CALLERS = 512
FEW = 4
"""Number of callers with `--keep`. It is small, so that few commands produce many entries."""
LOG_BYTES = 2 * Limits().log_keep_bytes
"""Bytes to write while the server is down."""
TIMEOUT_S = 300.0
BY_SNAPSHOT = "continuing from a snapshot"
"""Text that a server logs after installing a snapshot."""


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    async with ServerProcesses(
        3,
        cluster="come-back",
        directory=options.directory,
        election=options.election,
        backend=options.backend,
        program=program_of(options),
    ) as servers:
        async with servers.client("stockroom") as inventory:
            await stock_up(inventory)
        leader = await servers.leader()
        away = next(server for server in servers.running if server is not leader)
        before = {status.name: status for status in await servers.wait_converged()}[away.name]
        await away.stop()
        written_s = await write(servers, options)
        began = perf_counter()
        await away.start(TIMEOUT_S)
        ready_s = perf_counter() - began
        statuses = await servers.wait_converged(TIMEOUT_S)
        back_s = perf_counter() - began
        by_snapshot, store_mb = BY_SNAPSHOT in away.log, store_bytes(away) / MEGABYTE
    found = {status.name: status for status in statuses}
    return {
        "come_back": {
            "commands": options.commands,
            "written_s": round(written_s, 1),
            "seq_before": before.seq,
            "seq_after": found[away.name].seq,
            "ready_s": round(ready_s, 2),
            "back_s": round(back_s, 2),
            "store_mb": round(store_mb, 1),
            "by_snapshot": by_snapshot,
            "digests": sorted({status.digest for status in statuses}),
            "state_digests": sorted({status.state_digest for status in statuses}),
            "servers": len(statuses),
        }
    }


def program_of(options: argparse.Namespace) -> Sequence[str]:
    keep = options.keep
    return ("-m", "benchmarks.harness.short_log", str(keep)) if keep else ("-m", "distinv")


async def write(servers: ServerProcesses, options: argparse.Namespace) -> float:
    """Write the commands, padded with notes to lengthen the log, and return the seconds taken."""
    left = list(range(options.commands))
    callers = FEW if options.keep else CALLERS
    note = "x" * min(Limits().note_chars, LOG_BYTES // options.commands)
    began = perf_counter()

    async def call(client: InventoryClient) -> None:
        while left:
            number = left.pop()
            await client.ship({SKUS[number % len(SKUS)]: 1}, note=note)

    async with (
        many_clients(servers, options.clients) as clients,
        anyio.create_task_group() as group,
    ):
        for number in range(callers):
            group.start_soon(call, clients[number % len(clients)])
    return perf_counter() - began


def store_bytes(server: ServerProcess) -> int:
    return (server.data_dir / "store.sqlite3").stat().st_size


def succeeded(found: dict[str, Any]) -> bool:
    data = found["come_back"]
    return bool(
        data["by_snapshot"]
        and len(data["digests"]) == len(data["state_digests"]) == 1
        and data["servers"] == 3
        and data["seq_after"] - data["seq_before"] == data["commands"]
    )


def show(found: dict[str, Any]) -> None:
    data = found["come_back"]
    how = "from a snapshot" if data["by_snapshot"] else "WITHOUT A SNAPSHOT"
    same = "equal" if len(data["digests"]) == len(data["state_digests"]) == 1 else "DIFFERENT"
    print(
        f"the server missed {data['commands']:,} commands, written in {data['written_s']:,} s "
        f"(seq {data['seq_before']:,} to {data['seq_after']:,})\nit caught up {how} (store: "
        f"{data['store_mb']} MB): ready after {data['ready_s']} s, up to date after "
        f"{data['back_s']} s\ndigests are {same}: {', '.join(data['digests'])}"
    )
