"""Fixtures for the HTTP interface of an in-memory cluster."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest
from asgi_caller import Caller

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
        call = Caller(make_app(client, hosts=("localhost",)))
        await call("PUT", "/items/MUG", {"name": "Mug"})
        await call("PUT", "/items/PLATE", {})
        await call("POST", "/receive", {"lines": {"MUG": 5, "PLATE": 1}})
        yield call
