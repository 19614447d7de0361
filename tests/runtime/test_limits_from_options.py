"""When an option changes a recorded limit: the invariants of `server/log/cluster_settings.py`."""

import pytest
from support.runtime.changing_limits import LONG, WEEK, config, kept_us, restart, shop

from distinv.testing import MemoryCluster, jumping_clock

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


async def test_omitted_option_changes_no_limit():
    async with (
        MemoryCluster(1, config=config(keys_kept_us=LONG)) as cluster,
        cluster.client() as client,
    ):
        await client.put_item("MUG")

        await restart(cluster, cluster.servers, counts_max=7)

        assert await kept_us(cluster, client) == LONG
        assert (await client.limits())["counts_max"] == 7


async def test_option_of_a_minority_changes_no_limit_even_on_the_leader():
    async with shop(shared_log=False, keys_kept_us=WEEK) as (cluster, client):
        odd_one = (await cluster.followers())[0]
        await restart(cluster, [odd_one], keys_kept_us=LONG)

        await client.transfer_leadership(odd_one.name)

        assert await kept_us(cluster, client) == WEEK
        assert odd_one.is_leader
