"""A data directory remembers its cluster and its ids, even without a journal."""

import shutil

import anyio
import pytest
from attrs import evolve
from support.file_cluster import running
from support.polling import eventually
from support.runtime.journal_damage import cluster_in, damage, deliver, make_history
from support.sweeps import sweep

from distinv.entry import NodeId
from distinv.errors import StorageError
from distinv.runtime.data_dir import own_files
from distinv.runtime.data_dir.affiliation_file import AFFILIATION_FILE
from distinv.runtime.snapshots import STORE_FILE, FileSnapshots
from distinv.server.peers.affiliation import Affiliation
from distinv.server.peers.dissolving import Dissolved, Outdated
from distinv.storage.journal import journal_storage
from distinv.wire.key_file import new_key

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time):
    return virtual_time


def delete_data(directory):
    for path in own_files.data_files(directory):
        path.unlink()


async def assert_waits_alone(cluster, number):
    async with cluster.server(number, expect=1) as server:
        await anyio.sleep(3)
        assert server.status().role == "blank"
        assert server.status().joins


async def test_server_that_was_fetching_its_first_snapshot_founds_no_cluster(tmp_path, monkeypatch):
    cluster = cluster_in(tmp_path, 1, log_keep_entries=2)
    async with running(cluster.server(0)) as servers, cluster.client() as client:
        await deliver(client, servers)
        await eventually(lambda: servers[0]._engine.node.log.base.index)
        monkeypatch.setattr(FileSnapshots, "write", lambda *_: None)
        async with cluster.server(1) as new:
            await eventually(lambda: new._engine.maintenance.fetch.source)
    await assert_waits_alone(cluster, 1)


async def test_server_without_data_does_not_join_another_cluster_of_its_name(tmp_path):
    cluster = cluster_in(tmp_path, 1)
    await make_history(cluster, 1)
    delete_data(tmp_path / "node-0")
    async with running(cluster.server(1)):
        await assert_waits_alone(cluster, 0)
        shutil.rmtree(tmp_path / "node-0")
        async with running(cluster.server(0)) as (server,):
            await eventually(lambda: server.status().role == "learner")


@pytest.mark.slow
async def test_rejoin_that_release_0_5_began_founds_no_cluster(tmp_path):
    archive = tmp_path / f"node-0/outdated-{7:016x}"
    archive.mkdir(parents=True)
    (archive / "successor").write_text(f"{99:016x}\n")
    cluster = cluster_in(tmp_path, 1)
    await assert_waits_alone(cluster, 0)
    async with cluster.server(0) as server:
        assert (server.status().joins, server.status().former_ids) == (99, (7,))


@pytest.mark.parametrize("loss", sweep(["last write", "journal", "journal and store"], default=1))
async def test_rejoined_server_votes_again_although_all_names_are_equal(tmp_path, loss):
    cluster, directory = cluster_in(tmp_path), tmp_path / "node-0"

    def server(number):
        return cluster.server(number, server_name="distinv")

    async with running(*map(server, range(3))) as servers, cluster.client() as client:
        await deliver(client, servers)
        old_id = servers[0].node_id
    if loss == "last write":
        damage(directory, loss)
    elif loss == "journal":
        shutil.rmtree(directory / "journal")
    else:
        delete_data(directory)
    async with server(0) as victim, server(1), server(2):
        await eventually(lambda: victim.status().role in ("follower", "leader"))
        assert victim.status().former_ids == (old_id,)
        assert old_id not in [each.node for each in victim.status().servers if each.votes]
        assert bool(victim.status().journal_damage_us) == (loss != "journal and store")
    assert own_files.foreign_paths(directory) == [], "the list of the server's files is incomplete"


@pytest.mark.slow
async def test_sole_voter_of_release_0_5_does_not_take_an_archived_id_for_its_own(tmp_path):
    cluster, directory = cluster_in(tmp_path, 1), tmp_path / "node-0"
    async with running(cluster.server(0)) as servers, cluster.client() as client:
        await deliver(client, servers)
        cluster_id = servers[0].status().cluster_id
    (directory / f"outdated-{7:016x}").mkdir()
    (directory / f"outdated-{7:016x}/successor").write_text(f"{cluster_id:016x}\n")
    (directory / AFFILIATION_FILE).unlink()
    shutil.rmtree(directory / "journal")
    with pytest.raises(StorageError, match="distinv salvage"):
        async with cluster.server(0):
            pass


@pytest.mark.slow
async def test_failed_save_is_logged_once_and_repeated(tmp_path, caplog):
    obstacle = tmp_path / f"node-0/{AFFILIATION_FILE}.new"
    obstacle.mkdir(parents=True)
    async with running(cluster_in(tmp_path, 1).server(0)):
        await anyio.sleep(3)
        obstacle.rmdir()
        await eventually((tmp_path / "node-0" / AFFILIATION_FILE).exists)
    assert len([line for line in caplog.messages if AFFILIATION_FILE in line]) == 1


@pytest.mark.slow
async def test_repaired_journal_is_reported(tmp_path):
    cluster = cluster_in(tmp_path, 1)
    await make_history(cluster, 1)
    damage(tmp_path / "node-0", "delivery-3")
    async with running(cluster.server(0)) as (server,):
        assert server.status().journal_damage_us


@pytest.mark.slow
async def test_server_without_a_journal_and_with_a_damaged_store_says_what_to_do(tmp_path):
    cluster = cluster_in(tmp_path, 1)
    await make_history(cluster, 1)
    shutil.rmtree(tmp_path / "node-0/journal")
    (tmp_path / "node-0" / STORE_FILE).write_bytes(b"x" * 8192)
    with pytest.raises(StorageError, match=r"journal is missing.*an empty data directory"):
        await cluster.server(0).__aenter__()


@pytest.mark.slow
async def test_damaged_file_is_written_again_unless_it_is_the_only_record(tmp_path):
    cluster, path = cluster_in(tmp_path, 1), tmp_path / "node-0" / AFFILIATION_FILE
    await make_history(cluster, 1)
    intact = path.read_bytes()
    path.write_bytes(b"\xff" * 10)
    async with running(cluster.server(0)):
        assert path.read_bytes() == intact
    path.write_bytes(b"")
    delete_data(path.parent)
    with pytest.raises(StorageError, match="does not know its cluster"):
        await cluster.server(0).__aenter__()


class Plugin:
    """A storage that keeps its files in a folder of its own."""

    def __init__(self, context):
        self._journal = journal_storage(evolve(context, data_dir=context.data_dir / "plugin"))

    def __getattr__(self, name):
        return getattr(self._journal, name)


class DeclaredPlugin(Plugin):
    file_names = ("plugin",)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("storage", "kept"), [(DeclaredPlugin, ["notes", "shop.key"]), (Plugin, ["shop.key"])]
)
async def test_files_of_a_storage_plugin_are_archived(tmp_path, storage, kept):
    directory = tmp_path / "node-0"
    directory.mkdir()
    (directory / "shop.key").write_bytes(new_key())
    (directory / "notes").touch()
    server = cluster_in(tmp_path, 1).server(0, storage=storage, key=directory / "shop.key")
    async with running(server):
        old_id = server.node_id
        server._engine.node.outdated = True
        await eventually(lambda: server.node_id != old_id)
    assert (directory / f"outdated-{old_id:016x}/plugin/journal").is_dir()
    assert [path.name for path in own_files.foreign_paths(directory) if path.is_file()] == kept


def test_affiliation_keeps_the_latest_ids_of_one_cluster():
    affiliation = Affiliation()
    for node in range(1, 8):
        affiliation = affiliation.with_id(99, NodeId(node)).after(Outdated(NodeId(node), 99))
    assert affiliation.former_ids(NodeId(8)) == (4, 5, 6, 7)
    assert affiliation.after(Dissolved(99, 55)) == Affiliation(55)
