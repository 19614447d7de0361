"""Measures how long writes stall when the leader is killed, falls silent, or rejoins.

The systems take turns. Under write load, the leader is killed with SIGKILL or frozen with SIGSTOP,
and is restarted once responses resume. Each fault has a new client. etcd runs with its default
timeouts, and with distinv's. With `--baseline`, another checkout takes a turn in each round too.
"""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from contextlib import AsyncExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from benchmarks.failures import gap_round
from benchmarks.failures.gap_round import WRITERS, Failover, Round, run_round
from benchmarks.harness.baselines import run_module
from benchmarks.harness.figures import show_figures, summary
from benchmarks.harness.machine import REPOSITORY
from benchmarks.harness.turns import first_of
from benchmarks.peers.api import Peer
from benchmarks.peers.etcd import Etcd
from benchmarks.throughput.compare import chosen

FAULTS = {"killed": "the process is killed", "silent": "the leader falls silent"}
LABELS = {
    "distinv": "distinv",
    "baseline": "baseline",
    "etcd-equal": "etcd, equal timeouts",
    "etcd": "etcd, defaults",
}
EQUAL_TIMEOUTS = ("--heartbeat-interval=50", "--election-timeout=300")
"""distinv's default `heartbeat_us` and `suspect_floor_us`, as flags for etcd."""
RETRY_MS = 50
"""etcd's callers retry this soon, so that their own timeout adds little to the pause."""


def etcd_variants(options: argparse.Namespace) -> list[Peer]:
    if not any(peer.name == "etcd" for peer in chosen(options)):
        return []
    return [Etcd("etcd-equal", flags=EQUAL_TIMEOUTS, retry_ms=RETRY_MS), Etcd(retry_ms=RETRY_MS)]


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    checkouts = {"distinv": REPOSITORY}
    if options.baseline is not None:
        checkouts["baseline"] = options.baseline
    peers = etcd_variants(options)
    absent = {peer.name: reason for peer in peers if (reason := peer.missing())}
    rounds: dict[str, list[Round]] = {}
    async with AsyncExitStack() as stack:
        running: dict[str, Any] = {}
        for peer in peers:
            if peer.name not in absent:
                directory = TemporaryDirectory(dir=options.directory, prefix="gap-")
                path = Path(stack.enter_context(directory))
                running[peer.name] = await stack.enter_async_context(peer.start(path))
        for _ in range(options.kills):
            for name, checkout in checkouts.items():
                rounds.setdefault(name, []).append(await run_checkout(checkout, options))
            for name, servers in list(running.items()):
                try:
                    rounds.setdefault(name, []).append(await run_round(servers))
                except Exception as error:  # Each peer's client has its own exception types.
                    del running[name]
                    absent[name] = f"failed after {len(rounds.pop(name))} rounds: {first_of(error)}"
    return {
        "write_gap_ms": {
            "kills": options.kills,
            "election": options.election,
            "absent": absent,
            "peers": {name: summarize(each) for name, each in rounds.items()},
        }
    }


async def run_checkout(checkout: Path, options: argparse.Namespace) -> Round:
    """Run one round on a new cluster, with the checkout's clients and servers."""
    found = await run_module(
        checkout, gap_round.__name__, options.election, "servers", parent=options.directory
    )
    return Round(killed=Failover(**found["killed"]), silent=Failover(**found["silent"]))


def summarize(rounds: Sequence[Round]) -> dict[str, Any]:
    return {
        "killed": summary([each.killed.failed_ms for each in rounds]),
        "silent": summary([each.silent.failed_ms for each in rounds]),
        "returned": summary([each.killed.returned_ms for each in rounds]),
    }


def succeeded(found: dict[str, Any]) -> bool:
    return "distinv" in found["write_gap_ms"]["peers"]


def show(found: dict[str, Any]) -> None:
    data = found["write_gap_ms"]
    print(
        f"Longest time without a completed write, in ms. {WRITERS} writers; median (min-max) of "
        f"{data['kills']} rounds.\n"
    )
    peers = data["peers"]
    print(" " * 26 + "".join(f"{LABELS[name]:>24}" for name in peers))
    for event, label in (FAULTS | {"returned": "the killed server rejoins"}).items():
        if event in peers["distinv"]:
            cells = [f"{show_figures(gaps[event]):>24}" for gaps in peers.values()]
            print(f"{label:<26}" + "".join(cells))
    if "baseline" in peers:
        for fault, label in FAULTS.items():
            ratio = peers["distinv"][fault]["median"] / peers["baseline"][fault]["median"]
            print(f"ratio of the medians, distinv / baseline, if {label}: {ratio:.2f}")
    if "election" in data:  # Earlier results lack this key, and reused one client for all faults.
        print(f"Each fault has a new client. distinv uses the {data['election']} election.")
    for name, reason in data["absent"].items():
        print(f"skipped {name}: {reason}")
