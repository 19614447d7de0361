"""Measures systems in interleaved rounds, one at a time and each in a fresh directory.

The starting system rotates between rounds. A temporary disturbance therefore tends to affect the
same round of every system, and ratios are computed within each round.
"""

import argparse
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Protocol

import anyio
from attrs import asdict, frozen

from benchmarks.harness import sync_delay
from benchmarks.harness.figures import quantile, summary
from benchmarks.harness.load import WARM_UP_S
from benchmarks.harness.machine import cpu_us, family_cpu_us
from benchmarks.peers.api import Load, Servers, System

QUANTILES = (*(part / 100 for part in range(100)), 0.995, 0.999)
"""The quantiles at which the latency distribution is reported."""
ROUND_TIMEOUT_S = 60.0
"""Time allowed per turn beyond its measurements, so that a hung system cannot block the rest."""


@frozen
class Loop:
    """The results of one closed-loop measurement of one system."""

    per_s: float
    p50_ms: float
    p99_ms: float
    servers_us: float
    """CPU time per request, summed over all servers."""
    callers_us: float
    """CPU time per request of the callers' process; 0 if they run inside a server."""
    latency_ms: Sequence[float]
    """Latency at each of the `QUANTILES`."""


type Loops = Mapping[int, Loop]
"""Measurements by round number."""


class Participant(Protocol):
    """The part of a `System` that is needed to schedule its turns."""

    @property
    def name(self) -> str: ...

    def missing(self) -> str: ...


async def in_turns[AnySystem: Participant](
    systems: Sequence[AnySystem],
    options: argparse.Namespace,
    loads: int,
    take_turn: Callable[[AnySystem, int, Path], Awaitable[None]],
) -> dict[str, str]:
    """Run every round for every system, and return the reason for each system that was skipped.

    `loads` is the maximum number of measurements per turn. A failure of distinv itself is raised.
    """
    absent = {system.name: reason for system in systems if (reason := system.missing())}
    present = [system for system in systems if system.name not in absent]
    timeout_s = ROUND_TIMEOUT_S + loads * (WARM_UP_S + options.seconds)
    for number in range(options.rounds):
        first = number % max(1, len(present))
        for system in present[first:] + present[:first]:
            if system.name in absent:
                continue
            await options.load_check.wait()
            try:
                with TemporaryDirectory(dir=options.directory, prefix="peer-") as directory:
                    with anyio.fail_after(timeout_s):
                        async with sync_delay.on_every_server(options.sync_ms, options.directory):
                            await take_turn(system, number, Path(directory))
            except Exception as error:  # Each system's client has its own exception types.
                if system.name == "distinv":
                    raise
                absent[system.name] = f"failed in round {number + 1}: {first_of(error)}"
    return absent


def first_of(error: BaseException) -> str:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return f"{type(error).__name__}: {error}".removesuffix(": ")


async def run_loop(
    servers: Servers, callers: AbstractAsyncContextManager[Load], seconds: float
) -> Loop | None:
    """Measure the callers for `seconds`. Return None if no response arrived."""
    async with callers as load:
        await anyio.sleep(WARM_UP_S)
        begin, before = time.time(), spent(servers, load)
        await anyio.sleep(seconds)
        end, after = time.time(), spent(servers, load)
    took = sorted(took for at, took in load.responses() if begin <= at < end)
    if not took:
        return None
    servers_us, callers_us = (late - early for late, early in zip(after, before))
    return Loop(
        per_s=len(took) / (end - begin),
        p50_ms=1_000 * quantile(took, 0.5),
        p99_ms=1_000 * quantile(took, 0.99),
        servers_us=servers_us / len(took),
        callers_us=callers_us / len(took),
        latency_ms=[round(1_000 * quantile(took, part), 3) for part in QUANTILES],
    )


def spent(servers: Servers, load: Load) -> tuple[int, int]:
    """Return the CPU time used so far by the servers and by the callers."""
    return sum(map(family_cpu_us, servers.pids)), sum(map(cpu_us, load.pids))


# --- Results ------------------------------------------------------------------------------------


def about(system: System) -> dict[str, Any]:
    return {
        "title": system.title,
        "version": system.version(),
        "promises": asdict(system.promises),
    }


def figures_of(loops: Sequence[Loop]) -> dict[str, Any]:
    names = ("per_s", "p50_ms", "p99_ms", "servers_us", "callers_us")
    data: dict[str, Any] = {
        name: summary([getattr(loop, name) for loop in loops]) for name in names
    }
    curves = zip(*(loop.latency_ms for loop in loops), strict=True)
    return data | {"latency_ms": [summary(at)["median"] for at in curves]}


def ratios(ours: Loops, theirs: Loops) -> dict[str, Any]:
    """Return the ratios of distinv's rate and median latency to a peer's, computed per round."""
    both = [(ours[number], theirs[number]) for number in theirs if number in ours]
    if not both:
        return {}
    return {
        "times_per_s": summary([our.per_s / their.per_s for our, their in both]),
        "times_p50": summary([our.p50_ms / their.p50_ms for our, their in both]),
    }
