"""Measures how long writes stall when the leader is killed and when it rejoins.

distinv and etcd take turns. Under write load, the leader is killed with SIGKILL and is restarted
once responses resume.
"""

from __future__ import annotations

import argparse
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import anyio
from attrs import frozen

from benchmarks.harness.figures import longest_gap_ms, quantile, show_figures, summary
from benchmarks.harness.turns import first_of
from benchmarks.peers.api import KillableServers, Load
from benchmarks.peers.programs import until
from benchmarks.throughput.compare import chosen

WRITERS = 8
KILLABLE = ("distinv", "etcd")
QUIET_S = 0.5
"""Period of normal service before and after each event, which keeps the events independent."""
IN_FLIGHT_S = 0.02
"""Time after a kill during which responses sent before it may still arrive."""
STEP_S = 0.05
"""Bucket width of the timeline. A final partial bucket is dropped."""


@frozen
class Kill:
    killed_ms: float
    """Longest time without a response around the kill."""
    returned_ms: float
    """Longest time without a response while the killed server restarted and caught up."""
    per_s: Sequence[float]
    """Response rate per bucket, from `QUIET_S` before the kill until the server has rejoined."""


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    peers = [peer for peer in chosen(options) if peer.name in KILLABLE]
    absent = {peer.name: reason for peer in peers if (reason := peer.missing())}
    kills: dict[str, list[Kill]] = {}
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
                    kills.setdefault(name, []).append(await kill(servers))
                except Exception as error:  # Each peer's client has its own exception types.
                    if name == "distinv":
                        raise
                    del running[name]
                    absent[name] = f"failed after {len(kills.pop(name))} kills: {first_of(error)}"
    return {
        "write_gap_ms": {
            "kills": options.kills,
            "absent": absent,
            "peers": {name: summarize(each) for name, each in kills.items()},
        }
    }


async def kill(servers: KillableServers) -> Kill:
    """Kill the leader once under load, then restart it."""
    async with servers.load("updates", WRITERS) as load:
        await wait_for_response(load, time.time())
        began = time.time()
        await anyio.sleep(QUIET_S)
        await servers.kill_leader()
        gone = time.time()
        await wait_for_response(load, gone + IN_FLIGHT_S)
        await anyio.sleep(QUIET_S)
        restarted = time.time()
        await servers.restart()
        await anyio.sleep(QUIET_S)
        end = time.time()
    times = [at for at, _ in load.responses()]
    return Kill(
        longest_gap_ms(times, began, restarted),
        longest_gap_ms(times, restarted, end),
        steps(times, gone - QUIET_S, end),
    )


async def wait_for_response(load: Load, moment: float) -> None:
    async def answered() -> bool:
        return any(at > moment for at, _ in load.responses()[-WRITERS:])

    await until(answered, "no update succeeded")


def steps(times: Sequence[float], begin: float, end: float) -> list[float]:
    """Return the responses per second in each bucket between `begin` and `end`."""
    counts = [0] * (int((end - begin) / STEP_S) + 1)
    for at in times:
        if begin <= at < end:
            counts[int((at - begin) / STEP_S)] += 1
    return [round(count / STEP_S) for count in counts[:-1]]


def summarize(kills: Sequence[Kill]) -> dict[str, Any]:
    gaps = [each.killed_ms for each in kills]
    usual = sorted(kills, key=lambda each: each.killed_ms)[len(kills) // 2]
    return {
        "killed": summary(gaps) | {"p99": round(quantile(gaps, 0.99), 2)},
        "returned": summary([each.returned_ms for each in kills]),
        "usual": {"begins_s": -QUIET_S, "step_s": STEP_S, "per_s": usual.per_s},
    }


def succeeded(found: dict[str, Any]) -> bool:
    return "distinv" in found["write_gap_ms"]["peers"]


def show(found: dict[str, Any]) -> None:
    data = found["write_gap_ms"]
    print(
        f"Longest time without a completed write, in ms. {WRITERS} writers; median (min-max) of "
        f"{data['kills']} leader kills.\n"
    )
    print(f"{'':<12}{'leader killed':>24}{'p99':>8}{'server rejoins':>24}")
    for name, gaps in data["peers"].items():
        killed, returned = show_figures(gaps["killed"]), show_figures(gaps["returned"])
        print(f"{name:<12}{killed:>24}{gaps['killed']['p99']:>8,.0f}{returned:>24}")
    for name, reason in data["absent"].items():
        print(f"skipped {name}: {reason}")
