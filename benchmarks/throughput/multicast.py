"""Compares the `fanout` and `group` strategies by throughput, CPU time and leader traffic.

The servers count their own datagrams. They run as
`python -m benchmarks.throughput.multicast serve …`, which wraps `distinv serve` and writes the
counters to a file next to the data directory. Everything runs on one machine, so the results show
savings in sending cost, not in network bandwidth.
"""

import argparse
import mmap
import sys
from collections.abc import Iterable
from contextlib import AsyncExitStack
from pathlib import Path
from struct import Struct
from typing import Any
from unittest.mock import patch

from attrs import asdict, frozen

from benchmarks.harness.figures import show_figures, summary
from benchmarks.harness.load import Round, many_clients, run_round, stock_up, update
from distinv.cli.main import main
from distinv.testing.processes import ServerProcesses
from distinv.testing.server_process import ServerProcess
from distinv.transport.api import Address
from distinv.transport.udp import UdpTransport

STRATEGIES = ("fanout", "group")
SERVERS = (3, 5, 7)
LOSSES = (0.0, 0.01, 0.05, 0.1, 0.2)
CALLERS = 64
_COUNTS = Struct("=QQ")


@frozen
class Sent:
    """Traffic sent by one server since it started."""

    datagrams: int
    bytes: int


def sent_by(server: ServerProcess) -> Sent:
    return Sent(*_COUNTS.unpack(_counts_of(server.data_dir).read_bytes()))


def _counts_of(data_dir: Path) -> Path:
    return data_dir.with_name(f"{data_dir.name}.sent")


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    rows = []
    for servers in SERVERS:
        for loss in LOSSES:
            rows += await compare(options, servers, loss)
            print(f"{servers} servers, {loss:.0%} loss: done", file=sys.stderr, flush=True)
    return {"multicast": rows}


async def compare(options: argparse.Namespace, count: int, loss: float) -> list[dict[str, Any]]:
    """Start one cluster per strategy and measure them in interleaved rounds."""
    found: dict[str, list[dict[str, float]]] = {name: [] for name in STRATEGIES}
    async with AsyncExitStack() as stack:
        clusters = {}
        for name in STRATEGIES:
            servers = clusters[name] = await stack.enter_async_context(
                ServerProcesses(
                    count,
                    cluster=name,
                    multicast=name,
                    backend=options.backend,
                    loss=loss,
                    seed=count,
                    log_level="warning",
                    program=("-m", "benchmarks.throughput.multicast"),
                )
            )
            async with servers.client("stockroom") as inventory:
                await stock_up(inventory)
        for _ in range(options.rounds):
            for name, servers in clusters.items():
                found[name].append(await _round(servers, options.seconds))
    return [
        {"servers": count, "loss": loss, "multicast": name}
        | {what: summary([each[what] for each in rounds]) for what in rounds[0]}
        for name, rounds in found.items()
    ]


async def _round(servers: ServerProcesses, seconds: float) -> dict[str, float]:
    leader = await servers.leader()
    async with many_clients(servers, 1) as clients:
        before = sent_by(leader)
        status = (await servers.statuses())[0]
        done: Round = await run_round(servers, clients, update, CALLERS, seconds)
        after = sent_by(leader)
        entries = (await servers.statuses())[0].applied - status.applied
    return asdict(done) | {
        "datagrams": (after.datagrams - before.datagrams) / max(1, entries),
        "bytes": (after.bytes - before.bytes) / max(1, entries),
    }


def succeeded(found: dict[str, Any]) -> bool:
    return all(row["per_s"]["min"] > 0 for row in found["multicast"])


def show(found: dict[str, Any]) -> None:
    print(
        f"fanout vs. group with {CALLERS} callers; median (min-max) of all rounds. µs: CPU time "
        "per update.\ndatagrams, bytes: sent by the leader per log entry, including responses "
        "to clients.\n"
    )
    columns = {
        "per_s": ("updates/s", 25),
        "p50_ms": ("p50 ms", 18),
        "p99_ms": ("p99 ms", 18),
        "leader_us": ("leader µs", 18),
        "datagrams": ("datagrams", 18),
        "bytes": ("bytes", 24),
    }
    titles = "".join(f"{title:>{width}}" for title, width in columns.values())
    print(f"{'servers':>7}{'loss':>6}  {'multicast':<9}{titles}")
    for row in found["multicast"]:
        figures = "".join(
            f"{show_figures(row[name]):>{width}}" for name, (_, width) in columns.items()
        )
        print(f"{row['servers']:>7}{row['loss']:>6.0%}  {row['multicast']:<9}{figures}")


# --- The instrumented server ------------------------------------------------------------------


def serve_and_count() -> int:
    path = _counts_of(Path(sys.argv[sys.argv.index("--data") + 1]))
    path.write_bytes(bytes(_COUNTS.size))
    with path.open("r+b") as file, mmap.mmap(file.fileno(), _COUNTS.size) as counts:
        send, sent, size = UdpTransport.send, 0, 0

        def count(self: UdpTransport, datagrams: Iterable[tuple[Address, bytes]]) -> None:
            nonlocal sent, size
            datagrams = list(datagrams)
            sent += len(datagrams)
            size += sum([len(data) for _, data in datagrams])
            _COUNTS.pack_into(counts, 0, sent, size)
            send(self, datagrams)

        with patch.object(UdpTransport, "send", count):
            return main(sys.argv[1:])


if __name__ == "__main__":
    sys.exit(serve_and_count())
