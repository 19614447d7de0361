"""An in-memory cluster whose servers restart with other limits."""

from contextlib import asynccontextmanager

import anyio
from attrs import evolve

from distinv.runtime import driver
from distinv.sharedlog.memory import MemoryLogService
from distinv.testing import MemoryCluster
from distinv.testing.cluster import quick

WEEK = 7 * 24 * 3_600 * 1_000_000
LONG = 13 * WEEK
BEACON_US = 250_000


def config(**limits):
    timing = evolve(quick().timing, beacon_us=BEACON_US)
    return evolve(quick(), timing=timing, limits=evolve(quick().limits, **limits))


@asynccontextmanager
async def shop(shared_log, **limits):
    log = {"log": MemoryLogService(lambda: driver.calendar_us()).open} if shared_log else {}
    async with (
        MemoryCluster(3, config=config(**limits), **log) as cluster,
        cluster.client() as client,
    ):
        await client.put_item("MUG")
        yield cluster, client


async def restart(cluster, servers, **limits):
    cluster._config = config(**limits)
    for server in servers:
        await cluster.restart(server)
    await anyio.sleep(3 * BEACON_US / 1e6 + 1)  # Relays discover each other.


async def kept_us(cluster, client):
    """Return `keys_kept_us` after another command."""
    await client.receive({"MUG": 1})
    await cluster.converged()
    (value,) = {each.cluster._engine.machine.limits.keys_kept_us for each in cluster.servers}
    return value
