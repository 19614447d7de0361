"""Measures how long writes stall when the leader is killed, falls silent, or rejoins.

The systems take turns. Under write load, the leader is killed with SIGKILL or frozen with SIGSTOP,
and is restarted once responses resume. Each fault has a new client. etcd runs with its default
timeouts, and with distinv's. With `--baseline`, another checkout takes a turn in each round too.

Each server has a network namespace of its own, because Linux limits its "port unreachable" errors
on every interface but loopback.
"""

import argparse
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from benchmarks.failures import gap_round
from benchmarks.failures.gap_round import ETCD, WORKERS, Failover, Round
from benchmarks.harness.baselines import run_module
from benchmarks.harness.figures import show_figures, summary
from benchmarks.harness.machine import REPOSITORY
from benchmarks.throughput.compare import chosen
from distinv.testing.server_process import ServerFailed
from distinv.testing.torture.faults.namespaces import Namespaces
from distinv.testing.torture.faults.privileges import NotPermitted

FAULTS = {"killed": "the process is killed", "silent": "the leader falls silent"}
LABELS = {
    "distinv": "distinv",
    "baseline": "baseline",
    "etcd-equal": "etcd, equal timeouts",
    "etcd": "etcd, defaults",
}


def why_no_namespaces() -> str:
    """Return why this user cannot create network namespaces, or "" if they can."""
    try:
        Namespaces(1).close()
    except NotPermitted as reason:
        return str(reason)
    return ""


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    checkouts = {"distinv": REPOSITORY}
    if options.baseline is not None:
        checkouts["baseline"] = options.baseline
    peers = ETCD if any(peer.name == "etcd" for peer in chosen(options)) else {}
    absent = {name: reason for name, peer in peers.items() if (reason := peer.missing())}
    loopback_reason = why_no_namespaces()
    network = "loopback" if loopback_reason else "namespaces"
    rounds: dict[str, list[Round]] = {}

    async def run_round(name: str, checkout: Path, system: str) -> None:
        arguments = system, "servers", network
        found = await run_module(checkout, gap_round.__name__, *arguments, parent=options.directory)
        result = Round(killed=Failover(**found["killed"]), silent=Failover(**found["silent"]))
        rounds.setdefault(name, []).append(result)

    for _ in range(options.kills):
        for name, checkout in checkouts.items():
            await run_round(name, checkout, options.election)
        for name in peers:
            if name in absent:
                continue
            try:
                await run_round(name, REPOSITORY, name)
            except ServerFailed as error:
                absent[name] = f"failed after {len(rounds.pop(name, []))} rounds: {error}"
    return {
        "write_gap_ms": {
            "kills": options.kills,
            "election": options.election,
            "loopback_reason": loopback_reason,
            "absent": absent,
            "peers": {name: summarize(each) for name, each in rounds.items()},
        }
    }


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
        f"Longest time without a completed write, in ms, for the median of {WORKERS} workers.\n"
        f"Median (min-max) of {data['kills']} rounds.\n"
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
    if data.get("loopback_reason"):
        print(f"Measured on loopback, which can shorten the pause: {data['loopback_reason']}")
    elif "loopback_reason" in data:
        print("Each server has a network namespace of its own, and the workers share another.")
    for name, reason in data["absent"].items():
        print(f"skipped {name}: {reason}")
