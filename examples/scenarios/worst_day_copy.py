"""The second ending of `worst_day.py`: the office is destroyed, and a branch's copy takes over.

The steps are those of "The office is lost" in docs/run/recovery.md.
"""

import os
import shutil
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from statistics import median

import anyio
from retail_data import Movement
from stage import Log, Report, client_of
from worst_day_shop import Shop, run_distinv, split, wait_for_receipts
from worst_day_warehouse import LOCATION, Paper, Warehouse

from distinv.testing.ports import ReservedPorts
from distinv.testing.processes import Place, ServerProcess, ServerProcesses

PAPERS_BEFORE_THE_CUT = 61
PAPERS_AFTER_THE_CUT = 3
PAUSE_S = 0.02
TIMEOUT_S = 300


@asynccontextmanager
async def branch_server(servers: ServerProcesses) -> AsyncIterator[ServerProcess]:
    command = [sys.executable, "-m", "distinv", "serve", *servers.client_arguments]
    command += ["--never-vote", "--json", "--until-stdin-closes", "--no-backups"]
    ports = ReservedPorts()
    place = Place(bind=f"127.0.0.1:{ports.take()}")
    branch = ServerProcess(
        "branch", servers.directory, command, dict(os.environ), place, steered=True
    )
    try:
        await branch.start()
        yield branch
    finally:
        branch.end()
        ports.release()


class DayWithCopy:
    def __init__(
        self, shop: Shop, servers: ServerProcesses, branch: ServerProcess, log: Log
    ) -> None:
        self._shop = shop
        self._servers = servers
        self._branch = branch
        self._log = log
        self._warehouse = Warehouse(shop.shelf)
        self._lags_ms: list[float] = []
        self.problems: list[str] = []

    async def live_through(self, invoices: list[Movement]) -> Report:
        early, morning, noon, lunch, afternoon, evening = split(invoices, 6)
        async with anyio.create_task_group() as group:
            group.start_soon(self._shop.trade, early + morning + noon)
            group.start_soon(self._work_and_measure_lag)
        lag_ms = {"median": round(median(self._lags_ms), 1), "max": round(max(self._lags_ms), 1)}
        self._log(
            f"12:00 The warehouse has entered {len(self._lags_ms)} deliveries, counts and "
            "transfers.\n      The branch's copy showed them after "
            f"{lag_ms['median']} ms (median), and {lag_ms['max']} ms at most."
        )

        lost = await self._lose_the_office(lunch)
        await self._shop.trade(afternoon)
        await self._take_over()
        entered = await self._catch_up()
        if entered != lost:
            self.problems.append(f"{len(lost)} papers were lost, but {len(entered)} were entered")
        await self._shop.trade(evening)
        await self._shop.ship_parcel()
        await self._rebuild_the_office()
        async with self._servers.client("warehouse") as inventory:
            self.problems += await self._warehouse.differences(inventory)
        papers = len(self._warehouse.papers)
        return {"papers": papers, "entered_again": len(entered), "copy_lag_ms": lag_ms}

    async def _work_and_measure_lag(self) -> None:
        """Measure the time from each acknowledgement until a read of the copy shows the change."""
        async with (
            self._servers.client("warehouse", timeout=TIMEOUT_S) as inventory,
            client_of(self._servers, [self._branch], "branch") as copy,
        ):
            await inventory.put_location(LOCATION, sellable=False)
            await copy.list_items(limit=1, read="local", timeout=TIMEOUT_S)  # This connects.
            for _ in range(PAPERS_BEFORE_THE_CUT):
                receipt = await self._warehouse.work().enter(inventory)
                acknowledged_at = anyio.current_time()
                await copy.list_items(limit=1, read="local", min_seq=receipt.seq, timeout=TIMEOUT_S)
                self._lags_ms.append((anyio.current_time() - acknowledged_at) * 1_000)
                await anyio.sleep(PAUSE_S)

    async def _lose_the_office(self, invoices: list[Movement]) -> list[Paper]:
        """Cut the line, destroy the office, and return the papers that were entered in between."""
        self._branch.faults.isolate()
        self._log("13:00 The line to the branch fails. The office keeps working.")
        await anyio.sleep(PAUSE_S)  # An injected fault takes effect within 10 ms.
        await self._shop.trade(invoices)
        async with self._servers.client("warehouse", timeout=TIMEOUT_S) as inventory:
            for _ in range(PAPERS_AFTER_THE_CUT):
                await self._warehouse.work().enter(inventory)
        for server in self._servers.servers:
            await server.kill()
            shutil.rmtree(server.data_dir)
        self._branch.faults.heal()
        self._log("14:00 The office's three servers are destroyed. The tills keep selling.")
        return self._warehouse.papers[PAPERS_BEFORE_THE_CUT:]

    async def _take_over(self) -> None:
        """Steps 1 to 7: stop everything, recover the copy, and start its server."""
        await self._shop.kill()
        await self._branch.stop()
        data = str(self._branch.data_dir)
        await run_distinv("recover", "--data", data, "--force", self._servers.cluster)
        await self._branch.start()
        self._log("15:00 The branch's copy is recovered, and serves the shop alone.")

    async def _catch_up(self) -> list[Paper]:
        """Steps 8 to 14: book everything that the copy lacks, before the web shop reopens."""
        await self._shop.start()
        async with self._servers.client("warehouse", timeout=TIMEOUT_S) as inventory:
            entered = await self._warehouse.enter_missing(inventory)
        for till in self._shop.tills:
            self.problems += await wait_for_receipts(till, TIMEOUT_S)
        await self._shop.reconcile()
        self._log(
            f"15:05 The warehouse enters the {len(entered)} papers that the ledger lacks. "
            "The web shop reopens."
        )
        return entered

    async def _rebuild_the_office(self) -> None:
        """Steps 15 to 17: add three empty servers, and give them the branch's vote."""
        for server in self._servers.servers:
            await server.start()
        async with self._servers.client("office") as office:

            async def voters() -> set[str]:
                status = await office.cluster()
                return {server.name for server in status.servers if server.votes}

            with anyio.fail_after(TIMEOUT_S):
                while len(await voters()) < len(self._servers.servers):
                    await anyio.sleep(1)
                await run_distinv("remove", self._branch.name, *self._servers.client_arguments)
                while await voters() != {server.name for server in self._servers.servers}:
                    await anyio.sleep(1)
                await self._branch.stop()  # A removed server is watched again after a restart.
                await self._branch.start()
                while not (await office.cluster()).copies:
                    await anyio.sleep(1)
        self._log("17:00 Three new servers vote in the office, and the branch is a copy again.")
