"""Measures distinv alone: update and read rates, CPU time per process, and server memory."""

import argparse
from collections.abc import Sequence
from typing import Any, TypeAlias

from attrs import asdict, fields

from benchmarks.harness import load
from benchmarks.harness.figures import MEGABYTE, show_figures, summary
from benchmarks.throughput import memory
from distinv import new_key
from distinv.testing.processes import ServerProcesses

CALLERS = (1, 64, 512)
READERS = 64
LEVELS = 100_000

Row: TypeAlias = dict[str, Any]


def make_servers(options: argparse.Namespace) -> ServerProcesses:
    return ServerProcesses(
        options.servers,
        cluster="benchmark",
        directory=options.directory,
        election=options.election,
        backend=options.backend,
        key=new_key() if options.sealed else None,
        log_level="warning",
    )


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    """Run the requested measurements. Memory is measured on a separate, fresh cluster."""
    found: dict[str, Any] = {}
    if {"updates", "reads"} & set(options.parts):
        async with make_servers(options) as servers:
            async with servers.client("stockroom") as inventory:
                await load.stock_up(inventory)
            found["rates"] = await rates(options, servers)
        names = ("servers", "clients", "backend", "sealed", "rounds", "seconds")
        found["rate_settings"] = {name: getattr(options, name) for name in names}
    if "memory" in options.parts:
        async with make_servers(options) as servers:
            held = await memory.fill(servers, options.levels or LEVELS)
        found["memory_mb"] = {
            "levels": options.levels or LEVELS,
            "empty": summary([size / MEGABYTE for size in held.empty]),
            "full": summary([size / MEGABYTE for size in held.full]),
        }
    return found


async def rates(options: argparse.Namespace, servers: ServerProcesses) -> list[Row]:
    """Measure updates and reads in interleaved rounds, so that noise affects both equally."""
    kinds: list[tuple[str, load.Work, int]] = []
    if "updates" in options.parts:
        kinds += [("updates", load.update, number) for number in options.callers or CALLERS]
    if "reads" in options.parts:
        kinds.append(("linearizable reads", load.read, READERS))
    rounds: list[list[load.Round]] = [[] for _ in kinds]
    async with load.many_clients(servers, options.clients) as clients:
        for _ in range(options.rounds):
            for (_, work, callers), done in zip(kinds, rounds, strict=True):
                done.append(await load.run_round(servers, clients, work, callers, options.seconds))
    return [
        {"what": what, "callers": callers}
        | {
            field.name: summary([asdict(each)[field.name] for each in done])
            for field in fields(load.Round)
        }
        for (what, _, callers), done in zip(kinds, rounds, strict=True)
    ]


def succeeded(found: dict[str, Any]) -> bool:
    return True


def show(found: dict[str, Any]) -> None:
    if "rates" in found:
        settings = found["rate_settings"]
        clients = "one client" if settings["clients"] == 1 else f"{settings['clients']} clients"
        print(
            f"{settings['servers']} durable servers; callers share {clients}; "
            f"{settings['backend']}; "
            f"{'encrypted' if settings['sealed'] else 'unencrypted'}\nmedian (min-max) of "
            f"{settings['rounds']} rounds of {settings['seconds']:g} s; µs: CPU time per call\n"
        )
        show_rates(found["rates"])
    if "memory_mb" in found:
        held = found["memory_mb"]
        print(f"memory per server in MB: empty {show_figures(held['empty'])}, ", end="")
        print(f"with {held['levels']:,} levels {show_figures(held['full'])}")


def show_rates(rows: Sequence[Row]) -> None:
    print(f"{'':<19}{'callers':>8}{'requests/s':>25}{'p50 ms':>20}{'p99 ms':>20}", end="")
    print(f"{'leader µs':>13}{'follower µs':>13}{'client µs':>11}")
    for row in rows:
        rate, p50, p99 = (show_figures(row[name]) for name in ("per_s", "p50_ms", "p99_ms"))
        leader, follower, client = (
            f"{row[name]['median']:,.0f}" for name in ("leader_us", "follower_us", "client_us")
        )
        print(f"{row['what']:<19}{row['callers']:>8}{rate:>25}{p50:>20}{p99:>20}", end="")
        print(f"{leader:>13}{follower:>13}{client:>11}")
