"""Compares a web shop's worker processes on distinv and on tuned PostgreSQL.

Each worker has its own blocking client, and makes one call at a time. For contrast, 64 tasks also
share one client, as in the `orders` part. With `--baseline`, the clients and servers of another
checkout run in the same rounds.
"""

import argparse
import json
import os
import sys
import tomllib
from pathlib import Path
from typing import Any, TypeAlias

import anyio
from attrs import frozen

from benchmarks.harness import sync_delay, turns
from benchmarks.harness.figures import show_figures, summary
from benchmarks.harness.history import LINES, History
from benchmarks.harness.machine import REPOSITORY
from benchmarks.peers.api import PeerFailed, StockSystem
from benchmarks.peers.ours import Distinv
from benchmarks.peers.postgresql import POSTGRESQL_EARLY
from benchmarks.peers.programs import missing_dependency
from benchmarks.throughput import worker_turn

ORDERS = 20_000
BASELINE = "baseline"
TUNED = POSTGRESQL_EARLY.name

Turn: TypeAlias = dict[str, dict[str, float]]
"""One system's figures in one round, by workload."""


@frozen
class Contender:
    """A system, and the checkout whose code runs it."""

    name: str
    system: StockSystem
    checkout: Path = REPOSITORY
    modules: tuple[str, ...] = ()

    def missing(self) -> str:
        return self.system.missing() or missing_dependency(modules=self.modules)

    async def run(self, history: History, *arguments: object) -> bytes:
        """Run `worker_turn.main` in a new process, and return its output."""
        arguments = self.system.name, history.orders, history.cache.resolve(), *arguments
        done = await anyio.run_process(
            [sys.executable, "-P", worker_turn.__file__, *map(str, arguments)],
            cwd=self.checkout,
            env=os.environ | {"PYTHONPATH": str(self.checkout)},
            stderr=None,
            check=False,
        )
        if done.returncode:
            raise PeerFailed(f"{self.name} ended with status {done.returncode}; see its traceback")
        return done.stdout


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    history = History(options.orders or ORDERS, options.cache)
    contenders = [
        Contender("distinv", Distinv()),
        Contender(TUNED, POSTGRESQL_EARLY, modules=("psycopg",)),
    ]
    about: dict[str, Any] = {
        "rounds": options.rounds,
        "history": history.orders,
        "sync_ms": options.sync_ms,
    }
    if options.baseline:
        contenders.append(Contender(BASELINE, Distinv(), options.baseline))
        project = tomllib.loads((options.baseline / "pyproject.toml").read_text("utf-8"))
        about[BASELINE] = project["project"]["version"]
    rounds: dict[str, list[Turn]] = {each.name: [] for each in contenders}

    async def take_turn(contender: Contender, number: int, directory: Path) -> None:
        output = await contender.run(history, directory.resolve(), options.seconds)
        turn: Turn = json.loads(output)
        for workload in worker_turn.WORKLOADS:
            if workload.kind == worker_turn.ORDERS:
                sync_delay.check_latency(turn[workload.name]["p50_ms"], options.sync_ms)
        rounds[contender.name].append(turn)

    for contender in contenders:
        if not contender.missing():
            await contender.run(history)
    absent = await turns.in_turns(contenders, options, len(worker_turn.WORKLOADS) + 2, take_turn)
    present = {name: each for name, each in rounds.items() if name not in absent}
    return {"workers": about | {"absent": absent, "rows": summarize(present)}}


def summarize(rounds: dict[str, list[Turn]]) -> list[dict[str, Any]]:
    """Return a row for each workload and system, with distinv's ratios computed per round."""
    rows = []
    for what in rounds["distinv"][0]:
        for peer, taken in rounds.items():
            pairs = [(our[what], their[what]) for our, their in zip(rounds["distinv"], taken)]
            row = {
                "what": what,
                "peer": peer,
                "per_s": summary([their["per_s"] for _, their in pairs]),
                "p50_us": summary([1_000 * their["p50_ms"] for _, their in pairs]),
                "p99_us": summary([1_000 * their["p99_ms"] for _, their in pairs]),
                "times_per_s": summary([our["per_s"] / their["per_s"] for our, their in pairs]),
                "times_p99": summary([our["p99_ms"] / their["p99_ms"] for our, their in pairs]),
            }
            rows.append(row)
    return rows


def is_comparable(what: str, peer: str) -> bool:
    """`LiveStock` is a cache in the worker's memory, so it is not compared with a database."""
    return peer != TUNED or not what.startswith(worker_turn.PAGES)


def succeeded(found: dict[str, Any]) -> bool:
    return not found["workers"]["absent"]


def show(found: dict[str, Any]) -> None:
    data = found["workers"]
    print(
        f"Each worker is a process with its own blocking client. Its orders have {LINES} lines;\n"
        "those on the shared client have one. PostgreSQL answers all reads from its primary.\n"
        "A primary that is cut off answers stale reads, so its counterpart is a local read.\n"
        f"Each system starts with {data['history']:,} orders. "
        f"Median (min-max) of {data['rounds']} interleaved rounds.\n"
        "rate ratio, p99 ratio: distinv / peer, computed per round."
    )
    if note := sync_delay.note(data):
        print(note)
    if BASELINE in data:
        print(f"The baseline is distinv {data[BASELINE]}.")
    print(f"\n{'':<18}{'calls/s':>28}{'p50 µs':>26}{'p99 µs':>28}", end="")
    print(f"{'rate ratio':>20}{'p99 ratio':>20}")
    for row in data["rows"]:
        rate, p50, p99, times, tail = (
            show_figures(row[name])
            for name in ("per_s", "p50_us", "p99_us", "times_per_s", "times_p99")
        )
        line = f"  {row['peer']:<16}{rate:>28}{p50:>26}{p99:>28}"
        if row["peer"] == "distinv":
            print(f"{row['what']}\n{line}")
        elif is_comparable(row["what"], row["peer"]):
            print(f"{line}{times:>20}{tail:>20}")
    for name, reason in data["absent"].items():
        print(f"skipped {name}: {reason}")
