"""Fixtures for the HTTP interface of an in-memory cluster."""

from collections.abc import AsyncIterator

import pytest
from support.web.asgi_caller import Caller
from support.web.asgi_shop import KEY, AsgiShop, running_page

from distinv.testing.cluster import MemoryCluster
from distinv.web import make_app


@pytest.fixture
def server_count() -> int:
    """The size of the cluster. A test that needs followers overrides it with a parameter."""
    return 1


@pytest.fixture
async def distinv_cluster(server_count: int) -> AsyncIterator[MemoryCluster]:
    async with MemoryCluster(server_count) as cluster:
        yield cluster


@pytest.fixture
async def call(distinv_cluster: MemoryCluster) -> AsyncIterator[Caller]:
    """Test client for an application that has all rights and some initial stock."""
    async with distinv_cluster.client("web") as client:
        call = Caller(make_app(client, needs_credential=False, hosts=("localhost",)))
        await call("PUT", "/items/MUG", {"name": "Mug"})
        await call("PUT", "/items/PLATE", {})
        await call("POST", "/receive", {"lines": {"MUG": 5, "PLATE": 1}})
        yield call


@pytest.fixture
async def shop(server_count):
    async with MemoryCluster(server_count, key=KEY) as cluster, cluster.client() as client:
        await client.put_item("MUG", name="Blue mug", attributes={"ean": "0036000291452"})
        await client.put_item("FLOUR", name="Flour", unit="kg", scale=3)
        await client.receive({"MUG": 5})
        async with running_page(
            client,
            open_client=lambda credential: cluster.client(None, key=credential),
            hosts=["localhost"],
            direct=True,
        ) as (app, stock):
            yield AsgiShop(cluster, client, stock, app)


@pytest.fixture
def no_saved_layouts(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
