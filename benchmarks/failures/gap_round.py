"""One round of the `gap` benchmark, in which the leader is first killed and then frozen.

As a program, this module runs the round on a new distinv cluster and prints the result as JSON.
`gap` starts it with the package of each checkout, so that clients and servers use the same code.

    python -m benchmarks.failures.gap_round ELECTION DIRECTORY
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

import anyio
from attrs import asdict, define, frozen

from benchmarks.harness.figures import longest_gap_ms
from benchmarks.harness.load import stock_up, update
from benchmarks.harness.workload import SKUS
from benchmarks.peers.api import KillableServers, Load, Work, calling
from benchmarks.peers.programs import until
from distinv.testing.processes import ServerProcess, ServerProcesses

WRITERS = 8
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


@define(eq=False)
class DistinvServers:
    """A distinv cluster. Its leader is found through `servers.watcher`, which never writes."""

    servers: ServerProcesses
    failed: ServerProcess | None = None

    @property
    def pids(self) -> Sequence[int]:
        return [server.pid for server in self.servers.running if server.pid]

    @asynccontextmanager
    async def load(self, work: Work, callers: int) -> AsyncIterator[Load]:
        """Send updates through a new client.

        A client that has called `status` or seen a failover is linked to a follower, which reports
        the new leader to it. Such a client recovers sooner than an ordinary one.
        """
        async with (
            self.servers.client("writers") as inventory,
            calling(lambda _, sku: update(inventory, sku), callers, SKUS) as load,
        ):
            yield load

    async def kill_leader(self) -> None:
        self.failed = await self.servers.leader()
        await self.failed.kill()

    async def pause_leader(self) -> None:
        self.failed = await self.servers.leader()
        self.failed.pause()

    async def restart(self) -> None:
        assert self.failed is not None
        await self.failed.kill()
        await self.failed.start()
        await self.servers.leader()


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


async def run_on_new_cluster(election: str, directory: Path) -> Round:
    async with ServerProcesses(
        3, directory=directory, election=election, log_level="warning"
    ) as servers:
        async with servers.client("setup") as inventory:
            await stock_up(inventory)
        return await run_round(DistinvServers(servers))


def main() -> None:
    election, directory = sys.argv[1:]
    print(json.dumps(asdict(anyio.run(run_on_new_cluster, election, Path(directory).resolve()))))


if __name__ == "__main__":
    main()
