"""A data directory remembers the other servers' addresses, and that its server must not vote."""

import shutil

import anyio
import pytest
from support.file_cluster import FileCluster, running
from support.polling import eventually
from support.runtime.journal_damage import cluster_in, damage, deliver
from support.runtime.static_discovery import LONG_ENOUGH_S, listing
from support.virtual_time import run_without_threads

from distinv.cli.cluster.status import row
from distinv.entry import NodeId
from distinv.runtime.data_dir.addresses_file import ADDRESSES_FILE, read_addresses
from distinv.runtime.data_dir.never_vote_file import (
    ABSTENTION_FILE,
    read_abstention,
    save_abstention,
)

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time, monkeypatch):
    run_without_threads(monkeypatch)
    return virtual_time


# --- addresses --------------------------------------------------------------------------------


@pytest.fixture
async def stopped(tmp_path):
    """Three stopped servers that have found each other through server 0."""
    cluster = FileCluster(tmp_path)

    def all_are_saved():
        saved = [read_addresses(tmp_path / f"node-{number}") for number in range(3)]
        return all(each and len(each.servers) == 2 for each in saved)

    async with running(*[listing(cluster, number) for number in range(3)]):
        await eventually(all_are_saved)
    return cluster


@pytest.mark.slow
@pytest.mark.parametrize("change", [{}, {"at": 7}])
async def test_hints_give_a_quorum_without_the_listed_server(stopped, tmp_path, change):
    (tmp_path / "node-1" / ADDRESSES_FILE).unlink()
    async with running(listing(stopped, 1), listing(stopped, 2, **change)) as servers:
        assert any(server.is_leader for server in servers)


@pytest.mark.slow
@pytest.mark.parametrize("content", [b"", b"\xff\0", b"00000000\n", None])
async def test_damaged_hints_do_not_stop_a_start(stopped, tmp_path, content):
    path = tmp_path / "node-1" / ADDRESSES_FILE
    path.unlink()
    if content is None:
        path.mkdir()
    else:
        path.write_bytes(content)
    async with running(listing(stopped, 0), listing(stopped, 1)):
        await eventually(lambda: path.is_dir() or read_addresses(path.parent))


@pytest.mark.slow
async def test_stale_hint_does_not_disturb_another_cluster(stopped, caplog):
    async with running(listing(stopped, 1, 2), listing(stopped, 2, 1)) as servers:
        own = servers[0].status().cluster_id
        async with running(listing(stopped, 5, 9, at=0, expect=1)) as (other,):
            await anyio.sleep(LONG_ENOUGH_S)
            assert servers[0].status().cluster_id == own != other.status().cluster_id
    assert "also named" not in caplog.text


@pytest.mark.slow
async def test_copy_that_lists_other_servers_ignores_its_hints(stopped, tmp_path):
    shutil.copytree(tmp_path / "node-2", tmp_path / "node-5")
    async with running(listing(stopped, 0), listing(stopped, 1)), listing(stopped, 5, 9) as copy:
        await anyio.sleep(LONG_ENOUGH_S)
        assert not copy.status().leader


@pytest.mark.slow
async def test_copy_that_searches_its_own_network_ignores_its_hints(tmp_path):
    cluster = FileCluster(tmp_path)
    async with running(*map(cluster.server, range(3))):
        await eventually(lambda: read_addresses(tmp_path / "node-2"))
    async with cluster.server(2) as copy:
        await anyio.sleep(LONG_ENOUGH_S)
        others = [each for each in copy.status().servers if each.node != copy.node_id]
        assert [each.address for each in others] == [None, None]


# --- votes ------------------------------------------------------------------------------------


async def votes(client):
    await anyio.sleep(LONG_ENOUGH_S)
    return [row(server)[2] for server in (await client.cluster()).servers if server.answered]


@pytest.mark.slow
@pytest.mark.parametrize("lost", ["nothing", "journal", "content"])
async def test_removed_server_stays_a_learner_until_it_is_promoted(tmp_path, lost):
    cluster = FileCluster(tmp_path)
    path = tmp_path / "node-2" / ABSTENTION_FILE
    async with running(*map(cluster.server, range(3))) as servers, cluster.client() as client:
        await deliver(client, servers)
        await client.remove_server("node-2", confirmed=True)
        assert path.exists()
    if lost == "journal":
        damage(path.parent, "last write")
    if lost == "content":
        path.write_bytes(b"\xff")
    async with running(*map(cluster.server, range(3))), cluster.client() as client:
        assert sorted(await votes(client)) == ["never", "no", "yes"]
        await client.promote_server("node-2")
        await eventually(lambda: not path.exists())


@pytest.mark.slow
async def test_server_that_has_left_votes_again_after_a_restart(tmp_path):
    cluster = FileCluster(tmp_path)
    async with running(*map(cluster.server, range(3))) as servers, cluster.client() as client:
        await deliver(client, servers)
        await servers[2].leave()
    async with running(*map(cluster.server, range(3))), cluster.client() as client:
        assert await votes(client) == ["yes"] * 3


@pytest.mark.slow
async def test_server_that_cannot_save_its_removal_can_be_removed(tmp_path, caplog):
    cluster = FileCluster(tmp_path)
    obstacle = tmp_path / f"node-2/{ABSTENTION_FILE}.new"
    async with running(*map(cluster.server, range(3))), cluster.client() as client:
        obstacle.mkdir()
        await client.remove_server("node-2", confirmed=True)
        assert ABSTENTION_FILE in caplog.text
        obstacle.rmdir()
        await eventually(obstacle.with_suffix("").exists)


@pytest.mark.slow
async def test_never_vote_leaves_a_lost_vote_to_the_replacement(tmp_path):
    cluster = FileCluster(tmp_path)
    async with running(cluster.server(3, never_vote=True), *map(cluster.server, range(3))):
        await eventually((tmp_path / "node-3" / ABSTENTION_FILE).exists)
    async with running(*map(cluster.server, range(4))) as servers, cluster.client() as client:
        await servers[0].stop()
        await client.remove_server("node-0", confirmed=True)
        async with cluster.server(4):
            assert await votes(client) == ["yes", "yes", "never", "yes"]


@pytest.mark.slow
async def test_never_vote_takes_no_vote_away(tmp_path, caplog):
    cluster = FileCluster(tmp_path, 1)
    for never_vote in (False, True):
        async with running(cluster.server(0, never_vote=never_vote)) as (server,):
            assert server.is_leader
    assert "distinv remove node-0" in caplog.text


@pytest.mark.slow
async def test_never_vote_has_no_effect_on_a_shared_log(tmp_path):
    cluster = cluster_in(tmp_path, shared=True)
    async with running(cluster.server(0, never_vote=True)), cluster.client() as client:
        assert "never" not in await votes(client)
    assert not (tmp_path / "node-0" / ABSTENTION_FILE).exists()


def test_abstention_index_applies_only_to_the_id_that_saved_it(tmp_path):
    save_abstention(tmp_path, NodeId(1), 12)
    assert read_abstention(tmp_path, NodeId(1)) == 12
    assert read_abstention(tmp_path, NodeId(2)) == 0
