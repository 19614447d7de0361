"""One round of the `gap` benchmark, in which the leader is first killed and then frozen.

As a program, this module runs the round on a new cluster and prints the result as JSON. `gap`
starts it with the package of each checkout, so that clients and servers use the same code.

    python -m benchmarks.failures.gap_round SYSTEM DIRECTORY NETWORK

SYSTEM is a name in `ETCD`, or the election of a distinv cluster. NETWORK is "loopback", or
"namespaces" to give each server a host of its own, and the workers a fourth one.
"""

import json
import os
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path
from statistics import median

import anyio
from attrs import asdict, define, frozen

from benchmarks.harness.contexts import entered
from benchmarks.harness.figures import longest_gap_ms
from benchmarks.harness.load import stock_up, update
from benchmarks.harness.workload import SKUS
from benchmarks.peers.api import KillableServers, Load, Work, calling
from benchmarks.peers.etcd import Etcd
from benchmarks.peers.programs import until
from distinv import new_key
from distinv.testing.processes import Place, ServerProcess, ServerProcesses
from distinv.testing.torture.faults.namespaces import Namespaces

WORKERS = 4
"""The workers share a machine, and so share its allowance of "port unreachable" errors."""
EQUAL_TIMEOUTS = ("--heartbeat-interval=50", "--election-timeout=300")
"""distinv's default `heartbeat_us` and `suspect_floor_us`, as flags for etcd."""
RETRY_MS = 50
"""etcd's callers retry this soon, so that their own timeout adds little to the pause."""
ETCD = {
    "etcd-equal": Etcd("etcd-equal", flags=EQUAL_TIMEOUTS, retry_ms=RETRY_MS),
    "etcd": Etcd(retry_ms=RETRY_MS),
}
QUIET_S = 0.5
"""Period of normal service before and after each event, which keeps the events independent."""
IN_FLIGHT_S = 0.02
"""Time after a kill during which responses sent before it may still arrive."""


@frozen
class Failover:
    failed_ms: float
    """The median worker's longest time without a response around the leader's failure."""
    returned_ms: float
    """The same figure while the failed server restarted and caught up."""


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
    async with entered(servers.load("updates", 1) for _ in range(WORKERS)) as workers:
        await wait_for_responses(workers, time.time())
        began = time.time()
        await anyio.sleep(QUIET_S)
        await fault()
        gone = time.time()
        await wait_for_responses(workers, gone + IN_FLIGHT_S)
        await anyio.sleep(QUIET_S)
        restarted = time.time()
        await servers.restart()
        await anyio.sleep(QUIET_S)
        end = time.time()
    times = [[at for at, _ in worker.responses()] for worker in workers]
    return Failover(
        failed_ms=median(longest_gap_ms(each, began, restarted) for each in times),
        returned_ms=median(longest_gap_ms(each, restarted, end) for each in times),
    )


async def wait_for_responses(workers: Sequence[Load], moment: float) -> None:
    async def answered() -> bool:
        return all(any(at > moment for at, _ in each.responses()[-1:]) for each in workers)

    await until(answered, "a worker has no successful update")


async def run_on_new_cluster(system: str, directory: Path, places: Sequence[Place] = ()) -> Round:
    if system in ETCD:
        directory.mkdir()
        async with ETCD[system].start(directory, places) as members:
            return await run_round(members)
    async with ServerProcesses(
        3,
        directory=directory,
        election=system,
        log_level="warning",
        places=places,
        key=new_key() if places else None,
    ) as servers:
        async with servers.client("setup") as inventory:
            await stock_up(inventory)
        return await run_round(DistinvServers(servers))


def main() -> None:
    system, directory, network = sys.argv[1:]
    os.environ["no_proxy"] = os.environ["NO_PROXY"] = "*"  # etcd's clients would use a proxy.
    with ExitStack() as stack:
        places: Sequence[Place] = ()
        if network == "namespaces":
            namespaces = stack.enter_context(Namespaces(3))
            stack.enter_context(namespaces.entered())
            places = namespaces.places
        found = anyio.run(run_on_new_cluster, system, Path(directory).resolve(), places)
    print(json.dumps(asdict(found)))


if __name__ == "__main__":
    main()
