"""A server with daily backups, and a clock that the tests move."""

from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta

import anyio
import attrs

from distinv._util.disk.paths import state_folder
from distinv.backups import job
from distinv.backups.schedule import DailyBackups
from distinv.config import MILLISECOND
from distinv.testing.cluster import quick
from support.file_cluster import FileCluster, running

DAY = timedelta(days=1)


class Shop:
    """One server at a time, whose data and backups outlast it."""

    def __init__(self, directory):
        self.data = directory / "node-1"
        self.folder = directory / "stick" / "backups"
        self.folder.parent.mkdir()
        self.now = datetime(2027, 1, 4, 12, tzinfo=UTC)
        self.jobs = 0
        self.is_default = False
        self._directory = directory

    def use_default_folder(self):
        self.is_default = True
        self.folder = state_folder() / "backups"

    def cluster(self, expect):
        config = quick()
        limits = attrs.evolve(config.limits, keys_kept_us=1)  # Any history can be archived.
        timing = attrs.evolve(config.timing, store_flush_us=5 * MILLISECOND)
        config = attrs.evolve(config, timing=timing, limits=limits)
        return FileCluster(self._directory, expect, config=config)

    def schedule(self, server, data):
        path = None if self.is_default else self.folder
        return DailyBackups(server, data, path, clock=lambda: self.now, run_job=self._run)

    async def _run(self, request):
        self.jobs += 1
        return await anyio.to_thread.run_sync(job.run, request)

    @asynccontextmanager
    async def open(self):
        cluster = self.cluster(expect=1)
        self.server = cluster.server(int(self.data.name.removeprefix("node-")))
        self.backups = self.schedule(self.server, self.data)
        async with running(self.server), cluster.client() as self.client:
            await self.backups.check()
            yield
            await self.backups.finish()

    async def stock_up(self):
        await self.client.put_item("MUG")
        await self.client.receive({"MUG": 1_000})
        await self.wait(timedelta(minutes=1))

    async def wait(self, time):
        """Move the clock, and check twice, because a first backup waits for a quiet moment."""
        self.now += time
        await self.backups.check()
        await self.backups.check()

    async def trade(self, days, sales=1):
        for _ in range(days):
            for _ in range(sales):
                await self.client.ship({"MUG": 1})
            await self.wait(DAY)

    def files(self):
        return sorted(self.folder.glob("*.backup"))

    def entries(self):
        """Return everything in the folder, except for the lock and the record of progress."""
        lasting = {self.folder / ".distinv-lock", *self.folder.glob(".distinv-progress-*")}
        return sorted(set(self.folder.iterdir()) - lasting)

    def contents(self):
        return {path.read_bytes() for path in self.files()}
