"""The log and the page add a server's address if another server has the same name."""

import anyio
import pytest
from support.web.asgi_caller import Caller

from distinv import LiveStock
from distinv.testing import MemoryCluster, jumping_clock
from distinv.web import make_app

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.mark.parametrize("down_s", [25, 90], ids=["linked", "link-expired"])
@pytest.mark.parametrize("first_leader", range(3))
async def test_only_repeated_server_names_get_an_address(caplog, first_leader, down_s):
    cluster = MemoryCluster(3)
    _, unique, twin = cluster.servers
    make = cluster._make

    def make_with_repeated_name(server):
        directory = server.name
        server.name = "office" if server is unique else "data"
        try:
            return make(server)
        finally:
            server.name = directory

    for server in cluster.servers:
        server._make = make_with_repeated_name
    label = f"data (127.0.0.3:{twin.address[1]})"
    async with cluster, cluster.client() as client, LiveStock(client) as stock:
        call = Caller(make_app(client, needs_credential=False, stock=stock))
        await call("GET", "/")
        await client.transfer_leadership(cluster.servers[first_leader].cluster.node_id)
        await cluster.crash(twin)
        await anyio.sleep(down_s)
        assert f"voter {label} is unreachable" in caplog.text
        page = (await call("GET", "/")).body.decode()
        assert f"No response from {label}." in page
        assert f'<th scope="row">{label}</th>' in page
        await cluster.crash(unique)
        await anyio.sleep(25)
        assert f"Restart these servers: {label}, office." in caplog.text
        page = (await call("GET", "/")).body.decode()
        assert f"Restart these servers: {label}, office." in page
