"""A data directory opens only on its own storage, and a restored one on any."""

import runpy
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest
from support.file_cluster import running
from support.polling import eventually
from support.runtime.journal_damage import cluster_in, deliver

from distinv import ConfigError, InventoryStore, StorageError, hookimpl
from distinv.runtime.data_dir.rolled_back_file import rolled_back_error
from distinv.runtime.data_dir.storage_file import (
    STORAGE_FILE,
    StorageName,
    read_storage,
    save_storage,
    wrong_storage,
)
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.doubts import Freshness
from distinv.runtime.maintenance.recovery import recover
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.verification import verify
from distinv.storage.journal import Journal
from distinv.testing.processes import ServerProcesses

pytestmark = pytest.mark.anyio

EXAMPLE = Path(__file__).parents[3] / "examples/plugins/sqlite_storage.py"
SqliteStorage = runpy.run_path(str(EXAMPLE))["SqliteStorage"]


class OtherStorage(SqliteStorage):
    file_names = ("other.db", "other.db-journal")

    def __init__(self, context):
        super().__init__(context)
        self.path = context.data_dir / "other.db"


@hookimpl
def distinv_storages():
    return {"sqlite": SqliteStorage, "other": OtherStorage}


@pytest.fixture
def anyio_backend():
    return "asyncio"


def server_on(cluster, storage):
    plugin = SimpleNamespace(distinv_storages=distinv_storages)
    return cluster.server(0, storage=storage, plugins=[plugin])


async def stocked(tmp_path, storage):
    cluster = cluster_in(tmp_path, 1)
    async with running(server_on(cluster, storage)) as servers, cluster.client() as client:
        await deliver(client, servers)
    return cluster


async def mugs_on(cluster, storage):
    async with running(server_on(cluster, storage)), cluster.client() as client:
        return await client.available("MUG")


def contents(directory):
    return {path: path.is_file() and path.read_bytes() for path in directory.rglob("*")}


@pytest.mark.parametrize(
    ("own", "wrong", "is_recorded", "advice"),
    [
        ("sqlite", "journal", True, "with --storage sqlite"),
        ("sqlite", "other", True, "with --storage sqlite"),
        ("sqlite", "memory", True, "with --storage sqlite"),
        ("journal", "sqlite", True, "with --storage journal"),
        ("sqlite", "journal", False, "--storage that it used before"),
        ("sqlite", "other", False, "--storage that it used before"),
        ("journal", "sqlite", False, "with --storage journal"),
        ("journal", "memory", False, "has data on disk"),
    ],
)
async def test_wrong_storage_is_refused_and_changes_nothing(
    tmp_path, own, wrong, is_recorded, advice
):
    cluster, directory = await stocked(tmp_path, own), tmp_path / "node-0"
    if not is_recorded:  # Release 2.0 wrote no such file.
        (directory / STORAGE_FILE).unlink()
    before = contents(directory)
    with pytest.raises(ConfigError, match=advice):
        await server_on(cluster, wrong).__aenter__()
    assert contents(directory) == before
    assert await mugs_on(cluster, own) == 10
    assert read_storage(directory).name == own


async def test_storage_that_was_an_unregistered_factory_opens_by_name(tmp_path):
    cluster = await stocked(tmp_path, lambda context: SqliteStorage(context))
    with pytest.raises(ConfigError, match="that factory"):
        await server_on(cluster, "journal").__aenter__()
    assert await mugs_on(cluster, "sqlite") == 10


@pytest.mark.parametrize("storage", ["journal", "sqlite"])
async def test_restored_store_opens_on_any_storage(tmp_path, storage):
    cluster = cluster_in(tmp_path, 1)
    with InventoryStore(tmp_path / "stock.sqlite3") as store:
        store.put_item("MUG")
        store.receive({"MUG": 12})
    restore(tmp_path / "stock.sqlite3", tmp_path / "node-0", cluster_name="shop")
    assert await mugs_on(cluster, storage) == 12
    assert await mugs_on(cluster, storage) == 12
    assert (tmp_path / "node-0/journal").exists() == (storage == "journal")


async def test_verify_and_recover_do_not_take_a_storage_plugin_for_damage(tmp_path):
    await stocked(tmp_path, "sqlite")
    directory = tmp_path / "node-0"
    stray = Journal(directory)  # Release 2.0 left this after a start without --storage.
    stray.recover()
    stray.close()
    found = verify(directory)
    assert found.problems == ()
    assert "the storage 'sqlite'" in found.warning
    with pytest.raises(StorageError, match="keeps its log in the storage 'sqlite'"):
        recover(directory)


@pytest.mark.slow
async def test_stock_on_example_storage_survives_killed_leader_and_restore(tmp_path, monkeypatch):
    installed = tmp_path / "site/sqlite_storage-1.dist-info"
    installed.mkdir(parents=True)
    (installed / "METADATA").write_text("Name: sqlite-storage\nVersion: 1\n")
    (installed / "entry_points.txt").write_text("[distinv]\nsqlite = sqlite_storage\n")
    shutil.copy(EXAMPLE, installed.parent)
    monkeypatch.setenv("PYTHONPATH", str(installed.parent))
    arguments, backup = ["--storage", "sqlite"], tmp_path / "monday.backup"

    async with ServerProcesses(3, arguments=arguments) as servers, servers.client("till") as shop:
        await shop.put_item("MUG")
        await shop.receive({"MUG": 10})
        await shop.ship({"MUG": 3})
        leader = await servers.leader()
        await leader.kill()
        await shop.ship({"MUG": 2})
        await leader.start()
        await servers.wait_converged()
        # The server renews its `up-to-date` file only now and then, so `distinv backup` waits too.
        await eventually(lambda: not Freshness.of(leader.data_dir).is_overdue)
        assert back_up(leader.data_dir, backup).warning == ""
        assert await shop.available("MUG") == 5

    restored = ServerProcesses(1, arguments=arguments, directory=tmp_path / "new")
    restore(backup, tmp_path / "new/server-1", cluster_name=restored.cluster)
    async with restored, restored.client("till") as shop:
        assert await shop.available("MUG") == 5
        await shop.ship({"MUG": 1})
        assert await shop.available("MUG") == 4
    assert read_storage(tmp_path / "new/server-1").name == "sqlite"


def test_directory_without_stock_is_not_sent_to_a_backup(tmp_path):
    save_storage(tmp_path, StorageName("journal", is_registered=True))
    error = wrong_storage(tmp_path, StorageName("sqlite", is_registered=True))
    assert "use an empty directory" in str(error)


@pytest.mark.parametrize(("storage", "command"), [("journal", "recover"), ("sqlite", "backup")])
def test_rolled_back_server_is_advised_a_command_that_reads_its_storage(tmp_path, storage, command):
    save_storage(tmp_path, StorageName(storage, is_registered=True))
    assert f"instead, run `distinv {command}" in str(rolled_back_error(tmp_path, "shop"))
