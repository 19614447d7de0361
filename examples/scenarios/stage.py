"""Shared options, server startup and reporting for the examples that start their own servers.

`run_example` runs an example, prints its report and one line per problem, and returns the exit
status: 0 if the verdict is "ok", 1 if it is not, 2 for a usage error. `run_servers` starts the
servers and verifies their data directories when the example has finished.
"""

import argparse
import json
import signal
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any, TypeAlias

import anyio
import anyio.to_thread

from distinv import InventoryClient, Plugins
from distinv.errors import ConfigError, DistinvError, PluginError
from distinv.runtime.verification import verify
from distinv.testing.processes import ServerProcess, ServerProcesses, ServerStatus
from distinv.transport.faulty import Cuts
from distinv.wire.messages import StatusReply

Log: TypeAlias = Callable[[str], None]
Report: TypeAlias = dict[str, Any]

PROBLEMS_SHOWN = 20


class UsageError(Exception):
    """The command-line arguments are invalid. The message says how to correct them."""


def make_parser(description: str, *, terminals: int) -> argparse.ArgumentParser:
    """Return a parser with the options that the examples share."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument(
        "--servers", metavar="N", type=positive, default=3, help="number of servers (default: 3)"
    )
    parser.add_argument(
        "--terminals",
        metavar="T",
        type=positive,
        default=terminals,
        help=f"number of concurrent tills, each with its own client (default: {terminals})",
    )
    parser.add_argument(
        "--election",
        metavar="NAME",
        default="bully",
        help="election algorithm, such as bully or ring (default: bully)",
    )
    parser.add_argument("--backend", choices=("asyncio", "trio"), default="asyncio")
    parser.add_argument(
        "--loss",
        metavar="P",
        type=probability,
        default=0.0,
        help="probability that a server or client drops a datagram (default: 0)",
    )
    parser.add_argument(
        "--timeout",
        metavar="SECONDS",
        type=seconds,
        help="timeout of each call; a short one causes unknown outcomes (default: 10)",
    )
    parser.add_argument("--seed", metavar="N", type=int, help="random seed for --loss")
    parser.add_argument(
        "--directory", metavar="DIR", help="keep the servers' data and logs in this directory"
    )
    parser.add_argument("--json", action="store_true", help="print a JSON report at the end")
    return parser


def positive(text: str) -> int:
    number = int(text)
    if number < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return number


def probability(text: str) -> float:
    number = float(text)
    if not 0 <= number < 1:
        raise argparse.ArgumentTypeError("must be at least 0 and less than 1")
    return number


def seconds(text: str) -> float:
    number = float(text)
    if not 0 < number < 1e6:
        raise argparse.ArgumentTypeError("must be greater than 0 and less than 1000000")
    return number


@asynccontextmanager
async def run_servers(
    options: argparse.Namespace,
    cluster: str,
    problems: list[str],
    *,
    count: int | None = None,
    expect: int | None = 0,
) -> AsyncIterator[ServerProcesses]:
    """Run `count` servers, or `--servers` by default, for the duration of the block.

    If the block succeeds, stop the servers, verify their data and add any findings to `problems`.
    Raise PluginError if the election is unknown.
    """
    Plugins().election(options.election)  # Fail early, before starting any process.
    async with ServerProcesses(
        count or options.servers,
        expect=expect,
        cluster=cluster,
        directory=options.directory,
        election=options.election,
        backend=options.backend,
        loss=options.loss,
        seed=options.seed,
    ) as servers:
        yield servers
        await servers.stop()
        problems += await verify_data_dirs(server.data_dir for server in servers.servers)


async def verify_data_dirs(directories: Iterable[Path]) -> list[str]:
    """Verify each server's stock against its own history, and return the problems found."""
    problems = []
    for directory in directories:
        found = await anyio.to_thread.run_sync(verify, directory)
        problems += [f"data directory of {directory.name}: {text}" for text in found.problems]
    return problems


def client_of(
    servers: ServerProcesses, reached: Collection[ServerProcess], name: str
) -> InventoryClient:
    """Return a client that can reach only the given servers."""
    cuts = Cuts()
    for server in servers.running:
        if server not in reached and server.address is not None:
            cuts.cut(server.address)
    return servers.client(name, cuts=cuts)


def run_example(
    options: argparse.Namespace, work: Callable[[argparse.Namespace, Log], Awaitable[Report]]
) -> int:
    """Run `work` on the chosen event loop, print its report, and return the exit status."""
    log: Log = (lambda text: None) if options.json else _print_now
    status = 1
    try:
        report = anyio.run(_until_signal, partial(work, options, log), backend=options.backend)
        if isinstance(report, int):
            return 128 + report
    except (DistinvError, UsageError, BaseExceptionGroup) as error:
        problem = _unwrap(error)
        if not isinstance(problem, DistinvError | UsageError):
            raise
        if isinstance(problem, ConfigError | PluginError | UsageError):
            status = 2
        report = {"verdict": "failed", "problems": [str(problem)]}
    else:
        status = 0 if report["verdict"] == "ok" else 1
    for text in report["problems"]:
        print(f"problem: {text}", file=sys.stderr)
    if options.json:
        print(json.dumps(report, ensure_ascii=False))
    else:
        print(f"verdict: {report['verdict']}")
    return status


async def _until_signal(work: Callable[[], Awaitable[Report]]) -> Report | int:
    """Run `work` and return its report, or the signal number if SIGINT or SIGTERM cancels it."""
    ended_by: list[int] = []

    async def cancel_on_signal(scope: anyio.CancelScope) -> None:
        with anyio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
            async for number in signals:
                ended_by.append(number)
                scope.cancel()

    report: Report = {}
    async with anyio.create_task_group() as group:
        group.start_soon(cancel_on_signal, group.cancel_scope)
        report = await work()
        group.cancel_scope.cancel()
    return report or ended_by[0]


def _print_now(text: str) -> None:
    print(text, flush=True)


def _unwrap(error: BaseException) -> BaseException:
    """Unwrap an exception group to its first DistinvError, or else to its first exception."""
    while isinstance(error, BaseExceptionGroup):
        own = error.subgroup(DistinvError)
        error = (own or error).exceptions[0]
    return error


def describe(
    statuses: Iterable[ServerStatus | StatusReply], digest: str, problems: list[str]
) -> Report:
    """Return the fields that all reports share."""
    hidden = len(problems) - PROBLEMS_SHOWN
    return {
        "verdict": "wrong" if problems else "ok",
        "problems": problems[:PROBLEMS_SHOWN] + [f"and {hidden} more"] * (hidden > 0),
        "digest": digest,
        "servers": [
            {"name": each.name, "role": each.role, "seq": each.seq, "digest": each.digest}
            for each in statuses
        ],
    }


def show(report: Report, log: Log) -> None:
    """Print a report as text: a table of the servers, then the remaining fields."""
    log(f"{'server':<12}{'role':<12}{'seq':>8}  digest")
    for each in report["servers"]:
        log(f"{each['name']:<12}{each['role']:<12}{each['seq']:>8}  {each['digest']}")
    for name, value in report.items():
        if name not in ("verdict", "problems", "servers"):
            log(f"{name.replace('_', ' '):<20}{value}")
