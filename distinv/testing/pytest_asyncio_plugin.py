"""A variant of the `distinv_cluster` fixture that supports both anyio and pytest-asyncio."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from importlib import import_module

import pytest

from distinv.testing.cluster import CutNetwork, MemoryCluster


async def _hold_cluster(distinv_network: CutNetwork) -> AsyncIterator[MemoryCluster]:
    """Run a `MemoryCluster` in a dedicated task.

    pytest-asyncio sets up and tears down a fixture in different tasks, but a `MemoryCluster` must
    be exited by the task that entered it.
    """
    opened: asyncio.Future[MemoryCluster] = asyncio.get_running_loop().create_future()
    finished = asyncio.Event()

    async def hold() -> None:
        async with MemoryCluster(network=distinv_network) as cluster:
            opened.set_result(cluster)
            await finished.wait()

    holding = asyncio.create_task(hold())
    await asyncio.wait((holding, opened), return_when=asyncio.FIRST_COMPLETED)
    if holding.done():
        await holding  # Raise the startup error.
    yield opened.result()
    finished.set()
    await holding


distinv_cluster_of_asyncio = import_module("pytest_asyncio").fixture(_hold_cluster)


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
