"""A variant of the `distinv_cluster` fixture that supports both anyio and pytest-asyncio."""

from collections.abc import AsyncIterator
from importlib import import_module

import pytest

from distinv.testing.cluster import CutNetwork, MemoryCluster


async def _cluster(distinv_network: CutNetwork) -> AsyncIterator[MemoryCluster]:
    """Provide the cluster for tests that pytest-asyncio runs."""
    async with MemoryCluster(network=distinv_network) as cluster:
        yield cluster


distinv_cluster_of_asyncio = import_module("pytest_asyncio").fixture(_cluster)


@pytest.fixture
async def distinv_cluster_of_anyio(distinv_network: CutNetwork) -> AsyncIterator[MemoryCluster]:
    """Provide the cluster for tests that are marked `anyio`."""
    async with MemoryCluster(network=distinv_network) as cluster:
        yield cluster


@pytest.fixture
def distinv_cluster(request: pytest.FixtureRequest) -> MemoryCluster:
    """A running three-server `MemoryCluster` in the test's event loop.

    The servers are ready when the test starts, and are stopped when it ends.
    """
    runner = "anyio" if request.node.get_closest_marker("anyio") else "asyncio"
    cluster: MemoryCluster = request.getfixturevalue(f"distinv_cluster_of_{runner}")
    return cluster
