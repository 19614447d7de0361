"""Clusters that grow and shrink while serving, and servers that return after a long absence."""

import shutil
from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path

import anyio
import pytest
from attrs import evolve
from support.configs import with_timing
from support.file_cluster import FileCluster, leader_of, running
from support.polling import DEADLINE_S, eventually
from support.virtual_time import both_loops

from distinv import Cluster, Config, InventoryClient
from distinv.errors import InvalidRequest, NoLeader, OutcomeUnknown, StorageError
from distinv.server.admin.leaving import Leaving
from distinv.testing.cluster import quick

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


def brisk(**limits: int) -> Config:
    config = with_timing(
        quick(),
        autopilot_us=10_000,
        promote_after_us=30_000,
        compact_us=20_000,
        admin_timeout_us=500_000,
    )
    return evolve(config, limits=evolve(config.limits, **limits))


def voters_of(server: Cluster) -> int:
    return sum(each.role in ("leader", "follower") for each in server.status().servers)


async def digests(servers: list[Cluster], inventory: InventoryClient) -> set[str]:
    await inventory.put_item("last")
    seq = (await inventory.digest()).seq
    await eventually(lambda: all(server.status().seq >= seq for server in servers))
    # Entries without commands also advance the log, and digests match only at equal positions.
    await eventually(lambda: len({server._engine.machine.position for server in servers}) == 1)
    return {server.status().state_digest for server in servers}


@contextmanager
def within() -> Iterator[None]:
    with anyio.fail_after(DEADLINE_S):
        yield


@pytest.mark.slow
async def test_cluster_grows_and_shrinks_while_serving(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, config=brisk())
    async with AsyncExitStack() as stack:
        servers = [await stack.enter_async_context(shop.server(0, expect=1))]
        inventory = await stack.enter_async_context(shop.client())
        await inventory.put_item("a")
        for voters in (3, 5, 5):
            for _ in range(2):
                servers.append(await stack.enter_async_context(shop.server(len(servers))))
            await eventually(lambda: len(leader_of(servers).status().servers) == len(servers))
            await eventually(lambda: voters_of(leader_of(servers)) == voters)  # noqa: B023
            await inventory.receive({"a": 1})
        assert len(servers) == 7
        with within():
            for _ in range(4):
                await servers.pop(0).leave()
                await inventory.receive({"a": 1})
        await eventually(lambda: voters_of(leader_of(servers)) == 3)
        assert await inventory.available("a") == 7
        assert len(await digests(servers, inventory)) == 1


@pytest.mark.slow
async def test_last_server_cannot_leave(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, expect=1, config=brisk())
    async with running(shop.server(0)) as (server,), shop.client() as inventory:
        with within(), pytest.raises(InvalidRequest, match="the only server that can vote"):
            await server.leave()
        await inventory.put_item("a")
        assert server.is_leader


@pytest.mark.slow
@both_loops
async def test_leave_fails_without_a_leader(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, config=brisk())
    async with running(shop.server(0), shop.server(1), shop.server(2)) as servers:
        for server in servers[1:]:
            await server.stop()
        await eventually(lambda: servers[0].leader is None)
        with pytest.raises(NoLeader, match="keeps its vote"):
            await servers[0].leave(timeout=0.3)


@pytest.mark.slow
@both_loops
async def test_unconfirmed_leave_raises_outcome_unknown(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The leader accepted the request, so the error must not claim that the vote is kept."""
    shop = FileCluster(tmp_path, config=brisk())
    # The fourth server starts later, because four new servers that expect three could bootstrap two
    # clusters.
    async with running(*map(shop.server, range(3))) as servers, running(shop.server(3)):
        leader = leader_of(servers)
        await eventually(lambda: len(leader.status().servers) == 4)
        leaver = next(
            each
            for each in servers
            if each is not leader and each._engine.node.is_voter(each.node_id)
        )
        with monkeypatch.context() as patch:
            patch.setattr(Leaving, "on_removed", lambda self, source: None)
            with pytest.raises(OutcomeUnknown, match="may still take effect"):
                await leaver.leave(timeout=0.3)
            await eventually(lambda: not leader._engine.node.is_voter(leaver.node_id))
        with within():
            await leaver.leave()  # Leaving is idempotent.


async def test_disk_failure_during_leave_is_reported(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, config=brisk())
    async with running(shop.server(0), shop.server(1), shop.server(2)) as servers:
        for server in servers[1:]:
            await server.stop()
        shutil.rmtree(tmp_path / "node-0")
        async with anyio.create_task_group() as group:
            group.start_soon(servers[0].stop)
            with pytest.raises(StorageError, match="removed, moved or replaced"):
                await servers[0].leave()


@pytest.mark.slow
async def test_leave_fails_on_a_stopped_server(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, config=brisk())
    async with running(shop.server(0), shop.server(1), shop.server(2)) as servers:
        for server in servers:
            await server.stop()
        with pytest.raises(StorageError, match="stopped before it had left"):
            await servers[0].leave()


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["journal", "memory"])
@both_loops
async def test_long_absent_server_catches_up_from_a_snapshot(tmp_path: Path, storage: str) -> None:
    shop = FileCluster(tmp_path, config=brisk(log_keep_entries=5), storage=storage)
    async with shop.server(0), shop.server(1) as second, shop.client() as inventory:
        async with running(shop.server(2)):
            await inventory.put_item("a")
        for _ in range(40):
            await inventory.receive({"a": 1})
        await eventually(lambda: second._engine.node.log.base.index > 30)
        async with running(shop.server(2)) as (third,):
            assert len(await digests([second, third], inventory)) == 1
            assert third._engine.node.log.base.index > 30
        async with running(shop.server(2)) as (third,):
            assert len(await digests([second, third], inventory)) == 1
