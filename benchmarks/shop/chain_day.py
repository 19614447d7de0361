"""One day of the chain: a till sells on three servers, while the back office runs its jobs.

`busy_day` runs this module as a process, with the version of distinv that it measures. The module
therefore uses only what 0.4.0 has too. It prints its results as JSON.
"""

import json
import os
import random
import signal
import sys
from pathlib import Path
from time import perf_counter
from typing import Any

import anyio
from attrs import asdict, define, field, frozen

from benchmarks.harness.figures import MEGABYTE
from benchmarks.harness.history import building
from benchmarks.harness.machine import peak_bytes
from benchmarks.harness.stores import servers_on
from benchmarks.shop import chain
from distinv import InventoryClient
from distinv.errors import DistinvError
from distinv.testing.processes import ServerProcesses
from distinv.testing.server_process import ServerFailed

JOIN = "join"
"""The job of adding a fourth server."""
JOBS = (*(job for job in chain.JOBS if job != "archive"), JOIN, "archive")
"""The archive comes last, because it shrinks the store."""
ORDERS_PER_S = 50
AFTERMATH_S = 1.5
"""Time for which the till goes on after a job, because servers apply and flush it later."""
STATUS_TIMEOUT_S = 120.0


@frozen
class JobResult:
    took_s: float
    problem: str
    """Why the job failed or was stopped, or "" if it finished."""
    longest_wait_ms: float
    failed_sales: int
    elections: int


@define(eq=False)
class Till:
    """Sells on schedule, without waiting for earlier sales."""

    inventory: InventoryClient
    skus: list[str]
    stopping: bool = False
    waits_s: list[float] = field(factory=list)
    failed: int = 0
    _rng: random.Random = field(factory=random.Random)

    async def run(self) -> None:
        due = anyio.current_time()
        async with anyio.create_task_group() as group:
            while not self.stopping:
                group.start_soon(self.sell)
                due += 1 / ORDERS_PER_S
                await anyio.sleep_until(due)

    async def sell(self) -> None:
        lines = chain.random_lines(self._rng, self.skus, 3, 1)
        shop = self._rng.choice([each for each in chain.SHOPS if each != chain.CLOSING_SHOP])
        began = perf_counter()
        try:
            await self.inventory.purchase(lines, location=shop)
        except DistinvError:
            self.failed += 1
        self.waits_s.append(perf_counter() - began)


@frozen
class Day:
    servers: ServerProcesses
    inventory: InventoryClient
    levels: int

    async def measure(self, job: str) -> JobResult:
        """Run one job while the till sells. Stop it after 45 s per 100,000 levels."""
        limit_s = 45 * max(1, self.levels / 100_000)
        took_s = limit_s
        problem = ""
        first_term = await self._term()
        till = Till(self.inventory, chain.skus_of(self.levels))
        async with anyio.create_task_group() as group:
            group.start_soon(till.run)
            try:
                with anyio.fail_after(limit_s):
                    took_s = await (self._add_server() if job == JOIN else self._run_process(job))
            except TimeoutError:
                problem = "stopped"
            except ServerFailed as error:
                problem = str(error)
            await anyio.sleep(AFTERMATH_S)
            till.stopping = True
        return JobResult(
            took_s=took_s,
            problem=problem,
            longest_wait_ms=1_000 * max(till.waits_s),
            failed_sales=till.failed,
            elections=await self._term() - first_term,
        )

    async def _term(self) -> int:
        return (await self.inventory.cluster(timeout=STATUS_TIMEOUT_S)).term

    async def _add_server(self) -> float:
        """Start another server, and return the time that it takes to catch up."""
        began = perf_counter()
        seq = (await self.inventory.list_items(limit=1)).as_of
        try:
            await self.servers.add()
        except ServerFailed:
            self.servers.servers[-1].check()  # A large store may only outlast the timeout of `add`.
        name = self.servers.servers[-1].name
        while True:
            status = await self.inventory.cluster(timeout=STATUS_TIMEOUT_S)
            if any(each.name == name and (each.seq or 0) >= seq for each in status.servers):
                return perf_counter() - began
            await anyio.sleep(0.2)

    async def _run_process(self, job: str) -> float:
        """Run a job of the back office, and return its duration."""
        directory = self.servers.directory
        bound = [server.address for server in self.servers.servers if server.address]
        addresses = ",".join(f"{host}:{port}" for host, port in bound)
        arguments = job, str(self.levels), directory, self.servers.cluster, addresses
        log = directory / "job.log"
        with log.open("wb") as errors:
            process = await anyio.open_process(
                [sys.executable, "-m", chain.__name__, *arguments],
                stderr=errors,
                start_new_session=True,
            )
        async with process:
            try:
                await process.wait()
            finally:
                if process.returncode is None:
                    os.killpg(process.pid, signal.SIGKILL)  # The job may have started a command.
            if process.returncode:
                raise ServerFailed(log.read_text()[-2_000:])
            assert process.stdout is not None
            return float(await process.stdout.receive())


async def run(levels: int, cached: Path, jobs: list[str]) -> dict[str, Any]:
    skus = chain.skus_of(levels)
    if not cached.exists():
        with building(cached) as partial:
            chain.build_store(partial / "chain.db", skus)
    cluster = servers_on(cached / "chain.db", 3, Path.cwd())
    async with cluster as servers, servers.client("till") as inventory:
        await Till(inventory, skus).sell()  # Open the session before the measurements.
        day = Day(servers, inventory, levels)
        results = {job: asdict(await day.measure(job)) for job in jobs}
        peak = max(peak_bytes(server.pid) for server in servers.servers if server.pid)
    return {"jobs": results, "peak_mb": peak / MEGABYTE}


def main() -> None:
    levels, cached, *jobs = sys.argv[1:]
    print(json.dumps(anyio.run(run, int(levels), Path(cached), jobs)))


if __name__ == "__main__":
    main()
