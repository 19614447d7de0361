"""`status --check` fails if the client hears a second cluster, even if the servers do not."""

import anyio
import pytest
from support.file_cluster import FileCluster, running

from distinv import Unavailable
from distinv.cli.cluster import status

pytestmark = pytest.mark.anyio

ADDRESSES = ("127.0.1.1:4747", "127.0.2.1:4747")
LONG_S = 16
"""More than three beacon intervals, in virtual time."""


@pytest.fixture
def anyio_backend(virtual_time):
    return virtual_time


async def test_check_fails_while_only_the_client_hears_a_second_cluster(tmp_path):
    shop = FileCluster(tmp_path, expect=1)

    def lone_server(number):
        return shop.server(number, bind=ADDRESSES[number], servers=[ADDRESSES[number]])

    async with running(lone_server(0), lone_server(1)) as (first, second):
        for address in ADDRESSES:
            async with shop.client(servers=[address]) as client:
                await client.put_item("MUG")
        async with shop.client(servers=ADDRESSES) as client:
            with pytest.raises(Unavailable, match="another cluster is also named 'shop'"):
                await status._check(client, None)
            (own,) = await client.status()
            assert own.namesakes == ()
            other = second if own.name == "node-0" else first
            await other.stop()
            await anyio.sleep(LONG_S)
            assert await status._check(client, None) == 1
