"""When two clusters with the same name meet, one that has no client commands dissolves."""

import logging
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import anyio
import pytest
from support.configs import with_timing
from support.polling import DEADLINE_S, eventually
from support.virtual_time import both_loops

from distinv import Cluster, Config, InventoryClient
from distinv.core.bootstrap import odd_voters
from distinv.errors import HistoryMismatch, UnknownItem
from distinv.testing.cluster import PORT, CutNetwork, MemoryCluster, quick
from distinv.transport.api import Address

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


NORTH = tuple((f"127.0.1.{number}", PORT) for number in (1, 2, 3))
SOUTH = tuple((f"127.0.2.{number}", PORT) for number in (1, 2, 3))


def brisk() -> Config:
    return with_timing(
        quick(),
        autopilot_us=10_000,
        promote_after_us=30_000,
        beacon_us=100_000,
        beacon_unjoined_us=20_000,
    )


class SplitNetwork:
    """Two groups of servers that are partitioned from each other until `let_meet` is called."""

    def __init__(self, directory: Path, **settings: Any) -> None:
        self.network = CutNetwork()
        self.network.cut(*SOUTH)
        self.directory = directory
        self._settings = {
            "config": brisk(),
            "transport": self.network.open_transport,
            "discovery": self.network.open_discovery,
            "servers": (*NORTH, *SOUTH),
            "expect": 3,
            **settings,
        }

    def server(self, address: Address, **settings: Any) -> Cluster:
        return Cluster(
            "shop",
            data_dir=self.directory_of(address),
            bind="{}:{}".format(*address),
            **{**self._settings, **settings},
        )

    def client(self, **settings: Any) -> InventoryClient:
        """Return a client on the side of the network that is not currently cut off."""
        same = ("config", "transport", "discovery", "servers")
        given = {key: self._settings[key] for key in same} | settings
        return InventoryClient("shop", name="till", **given)

    def directory_of(self, address: Address) -> Path:
        return self.directory / "-".join(address[0].split(".")[2:])

    def let_meet(self) -> None:
        self.network.heal()

    def separate(self, *addresses: Address) -> None:
        """Partition these addresses from all others."""
        self.network.heal()
        self.network.cut(*addresses)


@asynccontextmanager
async def two_clusters(split: SplitNetwork) -> AsyncIterator[tuple[list[Cluster], list[Cluster]]]:
    """Start both clusters, and wait until each has a leader."""
    async with AsyncExitStack() as stack:
        groups = []
        for addresses in (NORTH, SOUTH):
            groups.append([split.server(address) for address in addresses])
            for server in groups[-1]:
                await stack.enter_async_context(server)
        with anyio.fail_after(DEADLINE_S):
            for server in (*groups[0], *groups[1]):
                await server.ready()
        assert len({cluster_of(server) for server in groups[0]}) == 1
        assert cluster_of(groups[0][0]) != cluster_of(groups[1][0])
        yield groups[0], groups[1]


def cluster_of(server: Cluster) -> int:
    return server.status().cluster_id


def are_one(servers: list[Cluster], cluster_id: int) -> bool:
    """Return whether all servers are in that cluster, with equal logs and a full voter set."""
    statuses = [server.status() for server in servers]
    leaders = [status for status in statuses if status.role == "leader"]
    return (
        {status.cluster_id for status in statuses} == {cluster_id}
        and len({(status.applied, status.last_index) for status in statuses}) == 1
        and len(leaders) == 1
        and sum(each.votes for each in leaders[0].servers) == odd_voters(len(servers), 5)
    )


def alarmed(caplog: pytest.LogCaptureFixture) -> set[str]:
    """Return the names of the servers that have logged a duplicate cluster name."""
    return {
        line.split(":")[0] for line in caplog.messages if "another cluster is also named" in line
    }


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["journal", "memory"])
async def test_empty_cluster_dissolves_and_joins_the_cluster_that_has_data(
    tmp_path: Path, storage: str
) -> None:
    split = SplitNetwork(tmp_path, storage=storage)
    async with two_clusters(split) as (north, south), split.client() as inventory:
        await inventory.put_item("MUG")
        await inventory.receive({"MUG": 3})
        stays, goes = cluster_of(north[0]), cluster_of(south[0])
        old = {server.node_id for server in south}
        split.let_meet()
        everybody = [*north, *south]
        await eventually(lambda: are_one(everybody, stays))
        assert old.isdisjoint({server.node_id for server in south})
        await inventory.ship({"MUG": 1})
        assert await inventory.available("MUG") == 2
    kept = tmp_path / "2-1" / f"dissolved-{goes:016x}"
    assert (kept / "store.sqlite3").exists() is (storage == "journal")


@pytest.mark.slow
async def test_cluster_that_only_rejected_commands_dissolves(tmp_path: Path) -> None:
    """The till follows the servers. The reader cannot, because a watch would skip changes."""
    split = SplitNetwork(tmp_path)
    async with two_clusters(split) as (north, south):
        async with split.client() as inventory:
            await inventory.put_item("MUG")
            await inventory.receive({"MUG": 3})
        stays = cluster_of(north[0])
        split.separate(*NORTH)
        async with split.client(servers=SOUTH) as till, split.client(servers=SOUTH) as reader:
            with pytest.raises(UnknownItem):
                await till.ship({"MUG": 1})
            await reader.digest()
            split.let_meet()
            await eventually(lambda: are_one([*north, *south], stays))
            await till.ship({"MUG": 1})
            assert await till.available("MUG") == 2
            with pytest.raises(HistoryMismatch):
                await reader.digest(timeout=3)


@pytest.mark.slow
async def test_cluster_with_the_lower_id_survives_if_both_clusters_are_empty(
    tmp_path: Path,
) -> None:
    split = SplitNetwork(tmp_path)
    async with two_clusters(split) as (north, south):
        stays = min(cluster_of(north[0]), cluster_of(south[0]))
        split.let_meet()
        await eventually(lambda: are_one([*north, *south], stays))


@pytest.mark.slow
async def test_two_clusters_with_data_stay_separate_and_log_an_error(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    split = SplitNetwork(tmp_path)
    async with two_clusters(split) as (north, south):
        for part, others in ((SOUTH, 1), (NORTH, 2)):
            split.separate(*part)
            async with split.client() as inventory:
                await inventory.put_item("MUG")
                await inventory.receive({"MUG": others})
        ids = {server.server_name: cluster_of(server) for server in (*north, *south)}
        split.let_meet()
        await eventually(lambda: alarmed(caplog) == set(ids))
        for part, units in ((NORTH, 1), (SOUTH, 2)):
            async with split.client(servers=part) as inventory:
                assert await inventory.available("MUG") == units
        assert {server.server_name: cluster_of(server) for server in (*north, *south)} == ids
    assert not [line for line in caplog.messages if "dissol" in line]


@asynccontextmanager
async def started(split: SplitNetwork, *addresses: Address) -> AsyncIterator[list[Cluster]]:
    """Start servers from their existing data directories."""
    async with AsyncExitStack() as stack:
        yield [await stack.enter_async_context(split.server(each)) for each in addresses]


@pytest.mark.slow
async def test_server_that_was_offline_learns_that_its_cluster_was_dissolved(
    tmp_path: Path,
) -> None:
    """The other servers remember the dissolved cluster even though they have all restarted."""
    split = SplitNetwork(tmp_path)
    async with two_clusters(split) as (north, south), split.client() as inventory:
        await inventory.put_item("MUG")
        stays, goes = cluster_of(north[0]), cluster_of(south[0])
        away, old = SOUTH[0], south[0].node_id
    split.let_meet()
    others = (*NORTH, *SOUTH[1:])
    async with started(split, *others) as servers:
        await eventually(lambda: are_one(servers, stays))
    async with started(split, *others) as servers, split.server(away) as back:
        assert (cluster_of(back), back.node_id) == (goes, old)
        await eventually(lambda: are_one([*servers, back], stays))
        assert back.node_id != old
    assert (split.directory_of(away) / f"dissolved-{goes:016x}" / "store.sqlite3").exists()
    async with started(split, *NORTH, *SOUTH) as servers:
        await eventually(lambda: are_one(servers, stays))


@pytest.mark.slow
async def test_single_server_cluster_dissolves(tmp_path: Path) -> None:
    split = SplitNetwork(tmp_path, expect=1)
    async with started(split, NORTH[0], SOUTH[0]) as servers, split.client() as inventory:
        await eventually(lambda: all(server.is_leader for server in servers))
        await inventory.put_item("MUG")
        stays = cluster_of(servers[0])
        split.let_meet()
        await eventually(lambda: are_one(servers, stays))


@pytest.mark.slow
@both_loops
async def test_ready_and_serve_methods_still_work_after_the_cluster_dissolves(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The `Cluster` object stays the same, and the dissolution is logged."""
    split = SplitNetwork(tmp_path)
    async with two_clusters(split) as (north, south), anyio.create_task_group() as group:
        async with split.client() as inventory:
            await inventory.put_item("MUG")
        ended: list[str] = []

        async def serve(server: Cluster) -> None:
            await server.serve()
            ended.append(server.server_name)

        for server in south:
            group.start_soon(serve, server)
        stays = cluster_of(north[0])
        with caplog.at_level(logging.INFO, "distinv"):
            split.let_meet()
            await eventually(lambda: are_one([*north, *south], stays))
        with anyio.fail_after(DEADLINE_S):
            for server in south:
                await server.ready()
        assert ended == []
        for server in south:
            line = f"{server.server_name}: cluster {{}} is dissolved; archiving its data"
            assert any(each.startswith(line.split("{}")[0]) for each in caplog.messages)
        group.cancel_scope.cancel()


@pytest.mark.slow
async def test_read_only_client_moves_to_the_surviving_cluster(tmp_path: Path) -> None:
    """Reads leave no client data, so the cluster dissolves, and the client detects that."""
    split = SplitNetwork(tmp_path)
    async with two_clusters(split) as (north, south):
        async with split.client() as inventory:
            await inventory.put_item("MUG")
            await inventory.receive({"MUG": 3})
        split.separate(*NORTH)
        async with split.client(servers=SOUTH) as looking:
            assert (await looking.digest()).seq == 0
            stays = cluster_of(north[0])
            split.let_meet()
            await eventually(lambda: are_one([*north, *south], stays))
            with anyio.fail_after(DEADLINE_S):
                assert await looking.available("MUG") == 3
                await looking.ship({"MUG": 1})


@pytest.mark.slow
async def test_write_during_dissolution_goes_to_the_surviving_cluster(tmp_path: Path) -> None:
    """The dissolving cluster rejects the command, and the client waits for the other cluster."""
    split = SplitNetwork(tmp_path)
    async with two_clusters(split) as (north, south):
        async with split.client() as inventory:
            await inventory.put_item("MUG")
        split.separate(*NORTH)
        async with split.client(servers=SOUTH) as looking:
            assert (await looking.digest()).seq == 0
            stays = cluster_of(north[0])
            leader = next(server for server in south if server.is_leader)
            dissolving = leader._engine.node.log
            split.let_meet()
            await eventually(lambda: dissolving.dissolved is not None)
            await looking.receive({"MUG": 5}, timeout=DEADLINE_S)
            await eventually(lambda: are_one([*north, *south], stays))
            assert await looking.available("MUG") == 5


@pytest.mark.slow
async def test_memory_cluster_supports_dissolution() -> None:
    network = CutNetwork()
    network.cut(*[(f"127.0.0.{number}", PORT) for number in (4, 5, 6)])
    split = MemoryCluster(6, network=network, expect=3, config=brisk())
    async with split, split.client() as inventory:
        await inventory.put_item("MUG")
        network.heal()
        servers = [server.cluster for server in split.servers]
        stays = cluster_of(servers[0])
        await eventually(lambda: are_one(servers, stays))
        moved = split.servers[5]
        node = moved.cluster.node_id
        await split.restart(moved)
        assert moved.cluster.node_id == node
        await eventually(lambda: are_one([each.cluster for each in split.servers], stays))
