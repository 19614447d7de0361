"""Test helpers that run several servers in one process and one event loop."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import anyio
import pytest
from attrs import evolve

from distinv import Cluster, Config, InventoryClient, Timing
from distinv.testing.cluster import quick
from distinv.testing.ports import ReservedPorts
from distinv.transport.memory import MemoryNetwork

DEADLINE_S = 30
"""Generous timeout for a loaded machine; on an idle one, nothing here takes a second."""

both_loops = pytest.mark.parametrize("virtual_time", ["asyncio", "trio"], indirect=True)
"""Run a virtual-time test on asyncio and trio. Use it for tasks or cancel scopes that no other test
reaches.
"""
real_time = pytest.mark.parametrize("anyio_backend", ["asyncio"])
"""Opt out of a file's virtual time, for tests with sockets or with threads that block or read
clocks.
"""


free_port = ReservedPorts().take
"""Reserve a port for the life of this process, so that no parallel test gets it."""


def config_of_its_own() -> Config:
    """Return a configuration with a private beacon port."""
    config = quick()
    return evolve(config, network=evolve(config.network, beacon_port=free_port()))


def loopback_config() -> Config:
    """Like `config_of_its_own`, but even a client with a key broadcasts only on loopback."""
    config = config_of_its_own()
    return evolve(config, network=evolve(config.network, host="localhost"))


def with_timing(config: Config, **changes: int) -> Config:
    timing: Timing = evolve(config.timing, **changes)
    return evolve(config, timing=timing)


NEVER_FLUSHES = with_timing(quick(), store_flush_us=2**53, compact_us=2**53, compare_us=2**53)
"""Applied entries stay out of the store file.

A server also flushes whenever the calendar time passes a multiple of `compare_us`.
"""


class MemoryCluster:
    """Servers and clients on one `MemoryNetwork`."""

    def __init__(self, directory: Path, expect: int = 3, **settings: Any) -> None:
        self.network = MemoryNetwork()
        self._directory = directory
        self._settings = {
            "config": quick(),
            "expect": expect,
            "transport": self.network.open_transport,
            "discovery": self.network.open_discovery,
            **settings,
        }

    def server(self, number: int, **settings: Any) -> Cluster:
        return Cluster(
            "shop",
            data_dir=self._directory / f"node-{number}",
            **{**self._settings, **settings},
        )

    def client(self, name: str = "till", **settings: Any) -> InventoryClient:
        return InventoryClient(
            "shop",
            name=name,
            transport=self.network.open_transport,
            discovery=self.network.open_discovery,
            **{"config": self._settings["config"], **settings},
        )


@asynccontextmanager
async def running(*servers: Cluster) -> AsyncIterator[list[Cluster]]:
    """Start the servers, and wait until all of them are ready at the same time."""
    async with AsyncExitStack() as stack:
        entered = [await stack.enter_async_context(server) for server in servers]
        with anyio.fail_after(DEADLINE_S):
            while waiting := [server for server in entered if not server._is_ready()]:
                await waiting[0].ready()  # The leader may change in the meantime.
            yield entered


async def eventually(condition: Callable[[], bool]) -> None:
    """Poll until `condition` is true, without assuming how long that takes."""
    with anyio.fail_after(DEADLINE_S):
        while not condition():
            await anyio.sleep(0.005)


def leader_of(servers: list[Cluster]) -> Cluster:
    (leader,) = (server for server in servers if server.is_leader)
    return leader


def followers_of(servers: list[Cluster]) -> Iterator[Cluster]:
    return (server for server in servers if not server.is_leader)
