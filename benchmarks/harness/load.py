"""Closed-loop load, in which each caller sends its next request as soon as it has a response."""

import os
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any, TypeAlias

import anyio
from attrs import frozen

from benchmarks.harness.contexts import entered
from benchmarks.harness.machine import cpu_us
from benchmarks.harness.workload import PLENTY, SKUS, STRIDE
from distinv import InventoryClient, calls
from distinv.testing.processes import ServerProcess, ServerProcesses
from distinv.testing.server_process import wait_until

TIMEOUT_S = 600.0
WARM_UP_S = 0.3
"""Unmeasured time at the start of a round, to open connections and warm up all code paths."""

Work: TypeAlias = Callable[[InventoryClient, str], Awaitable[Any]]


@frozen
class Round:
    """The results of one round of closed-loop load."""

    per_s: float
    p50_ms: float
    p99_ms: float
    leader_us: float
    """The leader's CPU time per call."""
    follower_us: float
    """A follower's average CPU time per call."""
    servers_us: float
    """CPU time per call, summed over all servers."""
    client_us: float
    """CPU time per call of the process that runs the callers."""


def many_clients(
    servers: ServerProcesses, count: int
) -> AbstractAsyncContextManager[list[InventoryClient]]:
    return entered(servers.client(f"load-{number}") for number in range(count))


async def stock_up(inventory: InventoryClient) -> None:
    """Create all SKUs with enough stock to outlast any benchmark."""
    await inventory.execute([calls.put_item(sku) for sku in SKUS])
    await inventory.receive(dict.fromkeys(SKUS, PLENTY), reference="opening")


async def update(inventory: InventoryClient, sku: str) -> None:
    await inventory.ship({sku: 1})


async def read(inventory: InventoryClient, sku: str) -> None:
    await inventory.level(sku)


async def run_round(
    servers: ServerProcesses,
    clients: Sequence[InventoryClient],
    work: Work,
    callers: int,
    seconds: float,
    warm_up_s: float = WARM_UP_S,
) -> Round:
    """Run `callers` tasks, spread evenly over the clients, for `seconds` after a warm-up."""
    took_ns: list[int] = []
    begin = time.perf_counter_ns() + int(warm_up_s * 1e9)
    end = begin + int(seconds * 1e9)

    async def call(number: int) -> None:
        client, clock = clients[number % len(clients)], time.perf_counter_ns
        turn, sent_at = number * STRIDE, clock()
        while sent_at < end:
            await work(client, SKUS[turn % len(SKUS)])
            turn, answered = turn + 1, clock()
            if begin <= answered < end:
                took_ns.append(answered - sent_at)
            sent_at = answered

    leader = await leader_of(servers, clients[0])
    followers = [server for server in servers.running if server is not leader]
    pids = [os.getpid(), *(server.pid or 0 for server in (leader, *followers))]
    async with anyio.create_task_group() as group:
        for number in range(callers):
            group.start_soon(call, number)
        await anyio.sleep(warm_up_s)
        before = [cpu_us(pid) for pid in pids]
        await anyio.sleep(seconds)
        spent = [cpu_us(pid) - earlier for pid, earlier in zip(pids, before, strict=True)]
    took_ns.sort()
    done = max(1, len(took_ns))
    return Round(
        per_s=len(took_ns) / seconds,
        p50_ms=_at(took_ns, 0.5),
        p99_ms=_at(took_ns, 0.99),
        leader_us=spent[1] / done,
        follower_us=sum(spent[2:]) / max(1, len(followers)) / done,
        servers_us=sum(spent[1:]) / done,
        client_us=spent[0] / done,
    )


async def leader_of(servers: ServerProcesses, inventory: InventoryClient) -> ServerProcess:
    """Return the leader or, with a shared log, the client's current server.

    This uses the server list pushed to the client, because a status request would compute a full
    digest. A client that is idle for half a minute stops receiving the list.
    """

    def names() -> list[str]:
        return [
            s.name for s in inventory.servers if (s.home if servers.log else s.role == "leader")
        ]

    await wait_until(lambda: bool(names()), TIMEOUT_S, "there is no leader")
    return servers[names()[0]]


def _at(sorted_ns: Sequence[int], part: float) -> float:
    """Return the given quantile in milliseconds, or 0 if there are no values."""
    return sorted_ns[int(part * len(sorted_ns))] / 1e6 if sorted_ns else 0.0
