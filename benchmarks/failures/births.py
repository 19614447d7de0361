"""Checks that uninitialized servers bootstrap a single cluster in any start order.

Each run starts three server processes that know only the cluster's name and expected size. They
start all within 50 ms, or 500 ms apart (in each of the six permutations), or with one server (each
in turn) much later than the others. A run succeeds if the servers form one cluster with three
voters and a write reaches all three.
"""

import argparse
from collections.abc import Sequence
from itertools import permutations
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from time import perf_counter
from typing import Any, TypeAlias

import anyio
from attrs import define, field, frozen

from benchmarks.harness.figures import show_figures, summary
from distinv.errors import DistinvError
from distinv.testing.processes import ServerProcesses
from distinv.testing.server_process import wait_until

Starts: TypeAlias = tuple[float, ...]
"""Start time of each server, in seconds."""

SERVERS = 3
WITHIN_S = 0.05
APART_S = 0.5
LATE_S = 4.0
"""More than twice the time that uninitialized servers listen before proposing a cluster."""
TIMEOUT_S = 30.0


@frozen
class BootstrapRun:
    """The result of one bootstrap run."""

    order: str
    starts: Starts
    born_s: float
    """Seconds from the last start until all servers have a leader and a write; invalid on
    failure.
    """
    problem: str = ""


def starts_of(run: int) -> tuple[str, Starts]:
    """Return the name and start times of a run, cycling through all patterns and permutations."""
    turn, order = divmod(run, 3)
    if order == 0:
        random = Random(run)
        return "within 50 ms", tuple(random.uniform(0, WITHIN_S) for _ in range(SERVERS))
    if order == 1:
        positions = list(permutations(range(SERVERS)))[turn % 6]
        return "500 ms apart", tuple(APART_S * index for index in positions)
    late = turn % SERVERS
    return "one late", tuple(LATE_S * (server == late) for server in range(SERVERS))


async def bootstrap_once(options: argparse.Namespace, run: int) -> BootstrapRun:
    order, starts = starts_of(run)
    began = perf_counter()
    ended, problem = began, ""
    with TemporaryDirectory(prefix="birth-") as directory:
        servers = ServerProcesses(
            SERVERS,
            cluster=f"birth-{run}",
            directory=Path(directory),
            election=options.election,
            backend=options.backend,
            starts_s=starts,
        )
        try:
            async with servers:
                problem = await check_cluster(servers)
                ended = perf_counter()
        except DistinvError as error:
            problem = f"{type(error).__name__}: {error}"
        if problem:
            problem += "".join(f"\n{each.name}:\n{each.log}" for each in servers.servers)
    return BootstrapRun(order, starts, ended - began - max(starts), problem)


async def check_cluster(servers: ServerProcesses) -> str:
    """Return why the servers are not one cluster of three, or an empty string if they are."""
    async with servers.client("midwife") as inventory:
        await inventory.put_item("CRADLE")
        await inventory.receive({"CRADLE": 1})
        statuses = await servers.wait_converged()
        if len(statuses) != SERVERS or len({each.digest for each in statuses}) != 1:
            return f"the servers differ: {statuses}"
        found: list[Any] = []

        async def all_answer() -> bool:
            found[:] = await inventory.status()
            return len(found) == SERVERS

        await wait_until(all_answer, TIMEOUT_S, "some servers did not respond")
    clusters = sorted({reply.cluster_id for reply in found})
    voters = [sum(each.votes for each in reply.servers) for reply in found]
    leaders = [reply.name for reply in found if reply.role == "leader"]
    if len(clusters) == 1 and voters == [SERVERS] * SERVERS and len(leaders) == 1:
        return ""
    return f"clusters {clusters}, voters {voters}, leaders {leaders}"


@define
class _Runs:
    left: list[int]
    done: list[BootstrapRun] = field(factory=list)


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    """Perform all runs, several at a time because bootstrapping is mostly waiting."""
    runs = _Runs(list(reversed(range(options.runs))))

    async def work() -> None:
        while runs.left:
            attempt = await bootstrap_once(options, runs.left.pop())
            runs.done.append(attempt)

    async with anyio.create_task_group() as group:
        for _ in range(options.side_by_side):
            group.start_soon(work)
    return {"births": summarize(runs.done)} | {"side_by_side": options.side_by_side}


def summarize(attempts: Sequence[BootstrapRun]) -> dict[str, Any]:
    orders = {attempt.order: None for attempt in attempts}
    bad = [attempt for attempt in attempts if attempt.problem]
    return {
        "runs": len(attempts),
        "good": len(attempts) - len(bad),
        "born_s": {
            order: summary(
                [
                    attempt.born_s
                    for attempt in attempts
                    if attempt.order == order and not attempt.problem
                ]
                or [0.0]
            )
            for order in sorted(orders)
        },
        "problems": [f"{attempt.order} {attempt.starts}: {attempt.problem}" for attempt in bad],
    }


def succeeded(found: dict[str, Any]) -> bool:
    return bool(found["births"]["runs"] == found["births"]["good"])


def show(found: dict[str, Any]) -> None:
    attempts = found["births"]
    print(
        f"{attempts['good']} of {attempts['runs']} runs bootstrapped one cluster of three "
        f"({found['side_by_side']} runs at a time)\nseconds from the last start until a write "
        "reached all three servers:"
    )
    for order, figures in attempts["born_s"].items():
        print(f"  {order:<16}{show_figures(figures)}")
    for problem in attempts["problems"]:
        print(f"  FAILED: {problem}")
