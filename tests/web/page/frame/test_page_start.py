"""The live page directly after a start, while the stock is still being loaded."""

import anyio
import pytest
from support.web.asgi_caller import Caller

from distinv import LiveStock
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web import make_app

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return jumping_clock()


@pytest.mark.slow
@pytest.mark.parametrize(("is_up", "status"), [(True, 200), (False, 503)])
async def test_first_request_waits_for_the_stock(is_up, status):
    async with MemoryCluster(1) as cluster:
        if not is_up:
            await cluster.crash(*cluster.servers)
        async with cluster.client() as client, LiveStock(client) as stock:
            assert (
                await Caller(make_app(client, needs_credential=False, stock=stock))("GET", "/")
            ).status == status


@pytest.mark.slow
async def test_page_waits_only_once_after_a_start_during_an_outage():
    async with MemoryCluster(1) as cluster:
        cluster.cut(*cluster.servers)
        async with cluster.client(timeout=1) as client, LiveStock(client) as stock:
            call = Caller(make_app(client, needs_credential=False, stock=stock))
            with anyio.fail_after(1.5):
                for _ in range(3):
                    assert (await call("GET", "/")).status == 503
            cluster.heal()
            await client.list_locations(timeout=30)
            assert (await call("GET", "/")).status == 200


@pytest.mark.slow
async def test_page_names_the_servers_to_restart_after_a_start_without_a_majority():
    async with MemoryCluster(3) as cluster:
        for server in cluster.servers[1:]:
            await cluster.crash(server)
        await anyio.sleep(5)
        async with cluster.client() as client, LiveStock(client) as stock:
            call = Caller(make_app(client, needs_credential=False, stock=stock))
            assert b"Restart these servers: server-1, server-2." in (await call("GET", "/")).body
            with anyio.fail_after(2):
                await call("GET", "/")
            await cluster.start(cluster.servers[1])
            await client.put_item("MUG")
            assert b"Restart these servers" not in (await call("GET", "/")).body


@pytest.mark.slow
@pytest.mark.parametrize("server_count", [3])
async def test_open_page_names_the_servers_to_restart(shop):
    await shop.text("/")
    for server in shop.cluster.servers[1:]:
        await shop.cluster.crash(server)
    await anyio.sleep(10)
    assert "Restart these servers: server-1, server-2." in await shop.text("/")
