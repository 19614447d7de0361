"""A `MemoryCluster` keeps its data across restarts, even after log compaction."""

import pytest
from attrs import evolve

from distinv.sharedlog.memory import MemoryLogService
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.cluster import quick
from distinv.testing.server_process import wait_until


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("shared_log", [False, True])
async def test_servers_restart_after_their_journals_were_compacted(shared_log):
    usual = quick()
    config = evolve(usual, limits=evolve(usual.limits, log_keep_entries=5, log_growth_percent=0))
    log = MemoryLogService().open if shared_log else None
    async with MemoryCluster(config=config, log=log) as cluster, cluster.client() as client:
        await client.put_item("MUG")
        for stock in (20, 40):
            for _ in range(20):
                await client.receive({"MUG": 1})
            await wait_until(
                lambda: all(each._storage.base_index for each in cluster.servers), 120, "compacted"
            )
            for server in cluster.servers:
                await cluster.crash(server)
            await cluster.start(*cluster.servers)
            assert await client.available("MUG") == stock
        await cluster.converged()
