"""Measures how long writes stall when the leader is killed, falls silent, or rejoins.

The systems take turns. Under write load, the leader is killed with SIGKILL or frozen with SIGSTOP,
and is restarted once responses resume. etcd runs with its default timeouts, and with distinv's.
"""

from __future__ import annotations

import argparse
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import anyio
from attrs import frozen

from benchmarks.harness.figures import longest_gap_ms, show_figures, summary
from benchmarks.harness.turns import first_of
from benchmarks.peers.api import KillableServers, Load, Peer
from benchmarks.peers.etcd import Etcd
from benchmarks.peers.ours import Distinv
from benchmarks.peers.programs import until
from benchmarks.throughput.compare import chosen

WRITERS = 8
FAULTS = {"killed": "the process is killed", "silent": "the leader falls silent"}
LABELS = {"distinv": "distinv", "etcd-equal": "etcd, equal timeouts", "etcd": "etcd, defaults"}
EQUAL_TIMEOUTS = ("--heartbeat-interval=50", "--election-timeout=300")
"""distinv's default `heartbeat_us` and `suspect_floor_us`, as flags for etcd."""
RETRY_MS = 50
"""etcd's callers retry this soon, so that their own timeout adds little to the pause."""
QUIET_S = 0.5
"""Period of normal service before and after each event, which keeps the events independent."""
IN_FLIGHT_S = 0.02
"""Time after a kill during which responses sent before it may still arrive."""


@frozen
class Failover:
    failed_ms: float
    """Longest time without a response around the leader's failure."""
    returned_ms: float
    """Longest time without a response while the failed server restarted and caught up."""


@frozen
class Round:
    killed: Failover
    silent: Failover


def contenders(options: argparse.Namespace) -> list[Peer]:
    peers: list[Peer] = [Distinv()]
    if any(peer.name == "etcd" for peer in chosen(options)):
        peers.append(Etcd("etcd-equal", flags=EQUAL_TIMEOUTS, retry_ms=RETRY_MS))
        peers.append(Etcd(retry_ms=RETRY_MS))
    return peers


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    peers = contenders(options)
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
            for name, servers in list(running.items()):
                try:
                    rounds.setdefault(name, []).append(await run_round(servers))
                except Exception as error:  # Each peer's client has its own exception types.
                    if name == "distinv":
                        raise
                    del running[name]
                    absent[name] = f"failed after {len(rounds.pop(name))} rounds: {first_of(error)}"
    return {
        "write_gap_ms": {
            "kills": options.kills,
            "absent": absent,
            "peers": {name: summarize(each) for name, each in rounds.items()},
        }
    }


async def run_round(servers: KillableServers) -> Round:
    return Round(
        killed=await fail_over(servers, servers.kill_leader),
        silent=await fail_over(servers, servers.pause_leader),
    )


async def fail_over(servers: KillableServers, fault: Callable[[], Awaitable[None]]) -> Failover:
    """Make the leader fail once under load, then restart it."""
    async with servers.load("updates", WRITERS) as load:
        await wait_for_response(load, time.time())
        began = time.time()
        await anyio.sleep(QUIET_S)
        await fault()
        gone = time.time()
        await wait_for_response(load, gone + IN_FLIGHT_S)
        await anyio.sleep(QUIET_S)
        restarted = time.time()
        await servers.restart()
        await anyio.sleep(QUIET_S)
        end = time.time()
    times = [at for at, _ in load.responses()]
    return Failover(
        failed_ms=longest_gap_ms(times, began, restarted),
        returned_ms=longest_gap_ms(times, restarted, end),
    )


async def wait_for_response(load: Load, moment: float) -> None:
    async def answered() -> bool:
        return any(at > moment for at, _ in load.responses()[-WRITERS:])

    await until(answered, "no update succeeded")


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
    for name, reason in data["absent"].items():
        print(f"skipped {name}: {reason}")
