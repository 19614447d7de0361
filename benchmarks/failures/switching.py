"""Switches the election and the multicast under load, and kills the leader after each switch.

Every server must use the chosen strategies after the switch, and again after the killed leader has
restarted with its original command line. A call counts as failed if it raises any distinv error.
"""

import argparse
from itertools import cycle, islice
from time import perf_counter
from typing import Any

import anyio

from benchmarks.failures.rolling import TIMEOUT_S, Load, wait_following
from benchmarks.harness.figures import longest_gap_ms, show_figures, summary
from benchmarks.harness.load import many_clients, stock_up
from benchmarks.harness.workload import PLENTY, SKUS
from benchmarks.throughput.curves import cluster
from distinv import InventoryClient
from distinv.errors import DistinvError
from distinv.testing.processes import ServerProcesses

CALLERS = 64
QUIET_S = 0.5
"""Period of normal service after each switch and each restart."""
SETTLE_S = 5.0
"""Further time that a lagging follower gets to apply a switch."""
CHOICES = (
    *(("ring", "group"), ("bully", "group"), ("bully", "fanout"), ("ring", "fanout")),
    *(("bully", "group"), ("ring", "group"), ("ring", "fanout"), ("bully", "fanout")),
)
"""The order of the switches, which change the election, the multicast, or both."""


async def measure(options: argparse.Namespace) -> dict[str, Any]:
    callers = options.callers[0] if options.callers else CALLERS
    load = Load()
    async with cluster(options, options.servers, backend=options.backend) as (servers, inventory):
        await stock_up(inventory)
        async with (
            many_clients(servers, options.clients) as clients,
            anyio.create_task_group() as group,
        ):
            for number in range(callers):
                group.start_soon(load.call, clients[number % len(clients)], number)
            await anyio.sleep(QUIET_S)
            rows = [
                await switch_and_kill(servers, inventory, load, election, multicast)
                for election, multicast in islice(cycle(CHOICES), options.switches)
            ]
            load.stopping = True
        shipped = sum([PLENTY - level.on_hand for level in await inventory.levels(SKUS)])
        statuses = await servers.wait_converged()
        kills = sum(server.kills for server in servers.servers)
    return {
        "switching": {
            "callers": callers,
            "servers": options.servers,
            "leader_kills": kills,
            "answered": len(load.answered),
            "shipped": shipped,
            "failed": load.failed[:10],
            "failed_count": len(load.failed),
            "digests": sorted({status.digest for status in statuses}),
            "state_digests": sorted({status.state_digest for status in statuses}),
            "rows": rows,
        }
    }


async def switch_and_kill(
    servers: ServerProcesses, inventory: InventoryClient, load: Load, election: str, multicast: str
) -> dict[str, Any]:
    chosen = f"{election}/{multicast}"
    began = perf_counter()
    try:
        await inventory.switch(election=election, multicast=multicast)
    except DistinvError as error:
        load.failed.append(f"switch to {chosen}: {type(error).__name__}: {error}")
    switched = perf_counter()
    await anyio.sleep(QUIET_S)
    switch_gap_ms = longest_gap_ms(load.answered, began, perf_counter())
    after_switch = await in_use(servers, chosen)

    leader = await servers.leader()
    killed = perf_counter()
    await leader.kill()
    if len(servers.servers) >= 3:  # Let the chosen election find a successor first.
        await servers.leader()
    await leader.start(TIMEOUT_S)
    await wait_following(servers, leader)
    await anyio.sleep(QUIET_S)
    return {
        "chosen": chosen,
        "switch_ms": round(1_000 * (switched - began), 1),
        "switch_gap_ms": round(switch_gap_ms, 1),
        "kill_gap_ms": round(longest_gap_ms(load.answered, killed, perf_counter()), 1),
        "after_switch": after_switch,
        "after_restart": await in_use(servers, chosen),
    }


async def in_use(servers: ServerProcesses, chosen: str) -> dict[str, str]:
    """Return the strategies that each server reports, once all use `chosen` or time is up."""
    deadline = perf_counter() + SETTLE_S
    while True:
        used = {each.name: f"{each.election}/{each.multicast}" for each in await servers.statuses()}
        if set(used.values()) == {chosen} or perf_counter() > deadline:
            return used
        await anyio.sleep(QUIET_S)


def _others(row: dict[str, Any], moment: str) -> list[str]:
    """Describe the servers that did not use the chosen strategies at that moment."""
    return [f"{name} {used}" for name, used in row[moment].items() if used != row["chosen"]]


def succeeded(found: dict[str, Any]) -> bool:
    data = found["switching"]
    return (
        data["failed_count"] == 0
        and data["shipped"] == data["answered"]
        and len(data["digests"]) == len(data["state_digests"]) == 1
        and not any(_others(r, "after_switch") + _others(r, "after_restart") for r in data["rows"])
    )


def show(found: dict[str, Any]) -> None:
    data, rows = found["switching"], found["switching"]["rows"]
    equal = len(data["digests"]) == len(data["state_digests"]) == 1
    took, gap, kill_gap = (
        show_figures(summary([row[name] for row in rows]))
        for name in ("switch_ms", "switch_gap_ms", "kill_gap_ms")
    )
    print(
        f"{len(rows)} switches and {data['leader_kills']} leader kills on {data['servers']} "
        f"servers with {data['callers']} callers:\n{data['answered']:,} calls succeeded, "
        f"{data['failed_count']} failed, {data['shipped']:,} units were shipped; the digests "
        f"{'are equal' if equal else 'DIFFER'}\nduration of a switch in ms: {took}\n"
        f"longest gap between responses in ms: switch {gap}, kill {kill_gap}\n"
    )
    print(f"{'switch to':<14}{'ms':>7}{'gap ms':>8}{'kill gap ms':>13}  used after switch; restart")
    for row in rows:
        used = "; ".join(
            ", ".join(_others(row, moment)) or f"on all {len(row[moment])}"
            for moment in ("after_switch", "after_restart")
        )
        print(
            f"{row['chosen']:<14}{row['switch_ms']:>7.0f}{row['switch_gap_ms']:>8.0f}"
            f"{row['kill_gap_ms']:>13.0f}  {used}"
        )
    for line in data["failed"]:
        print(f"  FAILED: {line}")
