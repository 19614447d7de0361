"""Compares distinv with its peers on the same workload, in interleaved rounds.

In each round, every peer is started, measured while idle, and then put under each load in turn.
"""

import argparse
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, TypeAlias

import anyio
from attrs import define, field

from benchmarks.harness import turns
from benchmarks.harness.figures import MEGABYTE, show_figures, summary
from benchmarks.harness.machine import family_cpu_us, peak_bytes
from benchmarks.harness.turns import Loop
from benchmarks.peers import PEERS
from benchmarks.peers.api import Peer, Servers, Work

CALLERS = (1, 8, 64, 512)
QUICK_CALLERS = (1, 64, 512)
READERS = 64
SETTLE_S = 0.5
"""Time to wait after startup before measuring idle CPU usage."""

Kind: TypeAlias = tuple[Work, int]


@define(eq=False)
class Rounds:
    """The measurements of one peer, by round."""

    peer: Peer
    loops: dict[Kind, dict[int, Loop]] = field(factory=dict)
    silent: list[str] = field(factory=list)
    """Descriptions of the measurements in which no response arrived."""
    idle_percent: list[float] = field(factory=list)
    """Average idle CPU usage per server, in percent of one core."""
    peak_mb: list[float] = field(factory=list)
    """Highest peak memory of any server."""


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    rounds = {peer.name: Rounds(peer) for peer in chosen(options)}
    loads = max(len(kinds_of(each.peer, options)) for each in rounds.values())

    async def take_turn(peer: Peer, number: int, directory: Path) -> None:
        await run_round(rounds[peer.name], number, directory, options)

    peers = [each.peer for each in rounds.values()]
    absent = await turns.in_turns(peers, options, loads, take_turn)
    present = [each for name, each in rounds.items() if name not in absent]
    return {"compare": summarize(present) | {"absent": absent, "rounds": options.rounds}}


def chosen(options: argparse.Namespace) -> list[Peer]:
    """Return the peers selected by `--peers`, always including distinv."""
    names = options.peers or PEERS
    return [peer for name, peer in PEERS.items() if name in names or name == "distinv"]


async def run_round(
    rounds: Rounds, number: int, directory: Path, options: argparse.Namespace
) -> None:
    async with rounds.peer.start(directory) as servers:
        rounds.idle_percent.append(await idle(servers, options.seconds))
        for work, callers in kinds_of(rounds.peer, options):
            loop = await turns.run_loop(servers, servers.load(work, callers), options.seconds)
            if loop is not None:
                rounds.loops.setdefault((work, callers), {})[number] = loop
            else:
                rounds.silent.append(f"{callers} callers, round {number + 1}")
        peak = max(peak_bytes(pid) for pid in servers.pids)
        rounds.peak_mb.append(peak / MEGABYTE)


def kinds_of(peer: Peer, options: argparse.Namespace) -> list[Kind]:
    usual = QUICK_CALLERS if options.quick else CALLERS
    most = peer.callers_max or max(options.callers or usual)
    kinds: list[Kind] = [
        ("updates", callers) for callers in options.callers or usual if callers <= most
    ]
    if "linearizable reads" in peer.works:
        kinds.append(("linearizable reads", READERS))
    return kinds


async def idle(servers: Servers, seconds: float) -> float:
    """Return the average CPU usage of an idle server, in percent of one core."""
    await anyio.sleep(SETTLE_S)
    pids = servers.pids
    before, began = [family_cpu_us(pid) for pid in pids], time.perf_counter()
    await anyio.sleep(seconds)
    spent = sum(map(family_cpu_us, pids)) - sum(before)
    return spent / len(pids) / (time.perf_counter() - began) / 1e4


# --- Results ------------------------------------------------------------------------------------


def summarize(rounds: Sequence[Rounds]) -> dict[str, Any]:
    ours = next((each.loops for each in rounds if each.peer.name == "distinv"), {})
    return {
        "peers": {
            each.peer.name: turns.about(each.peer)
            | {
                "idle_percent": summary(each.idle_percent),
                "peak_mb": summary(each.peak_mb),
                "silent": each.silent,
            }
            for each in rounds
        },
        "rows": [
            {"peer": each.peer.name, "what": kind[0], "callers": kind[1]}
            | turns.figures_of(list(loops.values()))
            | turns.ratios(ours.get(kind, {}), loops)
            for kind in dict.fromkeys(kind for each in rounds for kind in each.loops)
            for each in rounds
            if (loops := each.loops.get(kind))
        ],
    }


def succeeded(found: dict[str, Any]) -> bool:
    return "distinv" in found["compare"]["peers"]


def show(found: dict[str, Any]) -> None:
    data = found["compare"]
    print(
        "Three servers and the callers share one machine. Each request updates or reads one SKU.\n"
        f"Median (min-max) of {data['rounds']} interleaved rounds.\n"
        "server µs, caller µs: CPU time per request of all servers and of all callers.\n"
        "rate ratio: distinv / peer, computed per round.\n"
    )
    print(f"{'':<19}{'callers':>8}  {'':<17}{'requests/s':>25}{'p50 ms':>22}{'p99 ms':>22}", end="")
    print(f"{'server µs':>11}{'caller µs':>11}{'rate ratio':>20}")
    last = None
    for row in data["rows"]:
        kind = (row["what"], row["callers"])
        if kind != last:
            print()
        last = kind
        rate, p50, p99 = (show_figures(row[name]) for name in ("per_s", "p50_ms", "p99_ms"))
        print(f"{row['what']:<19}{row['callers']:>8}  {row['peer']:<17}{rate:>25}", end="")
        print(f"{p50:>22}{p99:>22}", end="")
        print(f"{row['servers_us']['median']:>11,.0f}{row['callers_us']['median']:>11,.0f}", end="")
        ours = row["peer"] == "distinv" or "times_per_s" not in row
        print(f"{'' if ours else show_figures(row['times_per_s']):>20}")
    print(f"\n{'per server':<19}{'idle CPU, % of a core':>22}{'peak memory, MB':>22}")
    for name, peer in data["peers"].items():
        print(f"{name:<19}{show_figures(peer['idle_percent']):>22}", end="")
        print(f"{show_figures(peer['peak_mb']):>22}")
    for name, peer in data["peers"].items():
        if peer["silent"]:
            print(f"no response from {name} during: {'; '.join(peer['silent'])}")
    for name, reason in data["absent"].items():
        print(f"skipped {name}: {reason}")
