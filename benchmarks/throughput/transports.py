"""Compares the rate of updates over TCP with the rate over UDP.

Each round is a pair of measurements, one over each transport. The pairs alternate their order, so
that a machine that gets faster or slower favors neither.
"""

import argparse
from typing import Any, TypeAlias

from benchmarks.harness import load
from benchmarks.harness.figures import show_figures, summary
from benchmarks.throughput.curves import cluster, summarize
from distinv import InventoryClient
from distinv.testing.processes import ServerProcesses
from distinv.wire.key_file import new_key

CALLERS = 64
Setup: TypeAlias = tuple[ServerProcesses, InventoryClient]


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    callers = options.callers[0] if options.callers else CALLERS
    settings = {
        "count": options.servers,
        "backend": options.backend,
        "key": new_key() if options.sealed else None,
    }

    async def compare(what: str, setups: dict[str, Setup]) -> dict[str, Any]:
        rounds: dict[str, list[load.Round]] = {name: [] for name in setups}
        for number in range(options.rounds):
            for name in sorted(setups, reverse=number % 2 == 0):
                servers, inventory = setups[name]
                rounds[name].append(
                    await load.run_round(
                        servers, [inventory], load.update, callers, options.seconds
                    )
                )
        pairs = zip(rounds["tcp"], rounds["udp"], strict=True)
        ratio = summary([tcp.per_s / max(udp.per_s, 1) for tcp, udp in pairs])
        return {"what": what, "ratio": ratio} | {name: summarize(rounds[name]) for name in rounds}

    async with (
        cluster(options, transport="udp", **settings) as udp,
        cluster(options, transport="tcp", **settings) as tcp,
    ):
        await load.stock_up(udp[1])
        await load.stock_up(tcp[1])
        whole = await compare("Servers and client on one transport", {"udp": udp, "tcp": tcp})
    async with (
        cluster(options, **settings) as udp,
        udp[0].client("remote", transport="tcp") as remote,
    ):
        await load.stock_up(remote)
        setups = {"udp": udp, "tcp": (udp[0], remote)}
        client = await compare("A client of default servers, which use UDP among them", setups)
    return {"transports": {"callers": callers, "rounds": options.rounds, "rows": [whole, client]}}


def succeeded(found: dict[str, Any]) -> bool:
    return all(row["ratio"]["median"] > 0 for row in found["transports"]["rows"])


def show(found: dict[str, Any]) -> None:
    data = found["transports"]
    print(
        f"Updates with {data['callers']} callers; median (min-max) of {data['rounds']} alternating "
        "pairs.\nµs: CPU time per update, for all servers together and for the client."
    )
    columns = {
        "per_s": ("updates/s", 26),
        "p50_ms": ("p50 ms", 19),
        "p99_ms": ("p99 ms", 19),
        "servers_us": ("server µs", 19),
        "client_us": ("client µs", 19),
    }
    for row in data["rows"]:
        print(f"\n{row['what']}: TCP / UDP = {show_figures(row['ratio'])}")
        print("   " + "".join(f"{title:>{width}}" for title, width in columns.values()))
        for name in ("udp", "tcp"):
            cells = (show_figures(row[name][key]).rjust(each[1]) for key, each in columns.items())
            print(name + "".join(cells))
