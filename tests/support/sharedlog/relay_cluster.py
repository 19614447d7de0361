"""A cluster on an in-memory shared log that can lag, fail and lose records."""

from contextlib import asynccontextmanager

import anyio
from attrs import evolve

from distinv import InventoryClient, LogUnavailable
from distinv.runtime import driver
from distinv.sharedlog import records
from distinv.sharedlog.api import LogContext
from distinv.sharedlog.memory import MemoryLog, MemoryLogService
from distinv.testing import MemoryCluster
from distinv.testing.cluster import quick


class LaggingLog(MemoryLog):
    lag_s = 0
    rejects = staticmethod(lambda envelope: False)

    async def append(self, payload):
        if self.rejects(records.decode_envelope_untrusted(payload)):
            raise LogUnavailable("the append fails")
        return await super().append(payload)

    async def follow(self, first, deliver):
        async def later(delivered):
            await anyio.sleep(self.lag_s)
            await deliver(delivered)

        await super().follow(first, later)

    async def warnings(self):
        return self._service.warnings


class Service(MemoryLogService):
    ahead_us = 0
    warnings = ()

    def __init__(self):
        super().__init__(lambda: driver.calendar_us() + self.ahead_us)
        self.opened = []

    async def open(self, context):
        self.opened.append(LaggingLog(self, context.name))
        return self.opened[-1]

    async def append(self, payload):
        await (await super().open(LogContext("", "shop"))).append(payload)

    def become(self, contents):
        self.stop()
        self.logs = contents
        self.start()


@asynccontextmanager
async def shop(count=3, **settings):
    service = Service()
    async with (
        MemoryCluster(count, log=service.open, **settings) as cluster,
        cluster.client() as client,
    ):
        await client.put_item("MUG")
        await client.receive({"MUG": 100})
        yield service, cluster, client


def client_at(cluster, number, **settings):
    """Return a client that knows only one server's address and receives no beacons."""
    return InventoryClient(
        "shop",
        servers=[cluster.servers[number].address],
        transport=cluster.network.open_transport,
        **settings,
    )


def short_log():
    usual = quick()
    limits = evolve(
        usual.limits, log_keep_entries=5, log_growth_percent=0, snapshot_chunk_bytes=20_000
    )
    return evolve(usual, limits=limits)
