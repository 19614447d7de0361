"""Servers with real data directories, in one event loop and on an in-memory network.

The test starts and stops each server itself. If it needs no files, `distinv.testing.MemoryCluster`
is simpler.
"""

from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import anyio

from distinv import Cluster, InventoryClient
from distinv.testing.cluster import quick
from distinv.transport.memory import MemoryNetwork
from support.polling import DEADLINE_S


class FileCluster:
    """Creates servers with their data in `directory`, and clients, on one `MemoryNetwork`."""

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


def leader_of(servers: list[Cluster]) -> Cluster:
    (leader,) = (server for server in servers if server.is_leader)
    return leader


def followers_of(servers: list[Cluster]) -> Iterator[Cluster]:
    return (server for server in servers if not server.is_leader)
