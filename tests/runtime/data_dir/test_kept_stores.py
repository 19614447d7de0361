"""A snapshot never overwrites commands that it lacks, and replaced stores never fill the disk."""

import shutil
import sqlite3
from contextlib import closing
from types import SimpleNamespace

import anyio
import pytest
from support.file_cluster import running
from support.polling import eventually
from support.runtime.store_repair_kit import change_level, is_repaired, short_log, stock

from distinv import InventoryStore
from distinv.runtime import snapshots
from distinv.runtime.snapshots import STORE_FILE

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time):
    return virtual_time


def fail_first_read(monkeypatch):
    read_store = snapshots.read_store

    def fail(store, read):
        monkeypatch.setattr(snapshots, "read_store", read_store)
        raise OSError("Input/output error")

    monkeypatch.setattr(snapshots, "read_store", fail)


@pytest.mark.slow
@pytest.mark.parametrize(
    "sale", ["in the store", "in the journal", "in a damaged store", "in a damaged, misread store"]
)
async def test_store_that_a_snapshot_contradicts_is_kept_and_reported(tmp_path, monkeypatch, sale):
    cluster, witness_dir = short_log(tmp_path), tmp_path / "node-1"
    servers = map(cluster.server, (1, 2, 3))
    async with running(*servers) as (first, second, _), cluster.client() as client:
        await stock(client, first)
        await eventually(lambda: {first.status().seq, second.status().seq} == {10})
    shutil.copytree(tmp_path / "node-2", tmp_path / "image")
    store_before = (witness_dir / STORE_FILE).read_bytes()
    async with running(*map(cluster.server, (1, 2))) as (first, _), cluster.client() as client:
        await client.ship({"MUG": 9}, reference="paid")
        await eventually(lambda: first.status().seq == 11)
    if "misread" in sale:
        fail_first_read(monkeypatch)
    if "damaged" in sale:
        with closing(sqlite3.connect(witness_dir / STORE_FILE)) as database, database:
            database.execute("UPDATE locations SET version = 77")
    if sale == "in the journal":  # The server has crashed before it flushed its store.
        (witness_dir / STORE_FILE).write_bytes(store_before)
    shutil.rmtree(tmp_path / "node-2")
    (tmp_path / "image").rename(tmp_path / "node-2")

    async with cluster.server(2) as second, cluster.server(3) as third, cluster.client() as client:
        others = second, third
        for number in range(20):  # Higher terms hide the conflict from the witness's log.
            await client.put_item(f"CUP-{number}")
            if number < 4:
                await client.transfer_leadership()
        await eventually(lambda: all(each._engine.node.log.base.index > 30 for each in others))
        await anyio.sleep(35)  # The messages that were queued for the witness expire.
        async with cluster.server(1) as witness:
            await eventually(lambda: witness.status().seq == 30)
            await eventually(lambda: witness.status().snapshot_problem)
        async with cluster.server(1) as witness:
            assert "contradicted-1" in witness.status().snapshot_problem
            (witness_dir / "contradicted-1").rename(tmp_path / "kept")
            assert witness.status().snapshot_problem == ""
    if "damaged" not in sale:
        with InventoryStore(tmp_path / "kept" / STORE_FILE) as kept:
            assert len(kept.ledger(reference="paid")) == 1


@pytest.mark.slow
async def test_snapshot_that_continues_the_store_just_replaces_it(tmp_path):
    cluster = short_log(tmp_path)
    async with cluster.server(1) as first, cluster.server(2), cluster.client() as client:
        async with running(cluster.server(3)) as (server,):
            await stock(client, server)
        for number in range(20):
            await client.put_item(f"CUP-{number}")
        await anyio.sleep(35)
        async with cluster.server(3) as server:
            await eventually(lambda: server.status().seq == first.status().seq)
            assert server._engine.node.log.base.index > 30
    assert not [*(tmp_path / "node-3").glob("contradicted-*")]


def limit_disk(monkeypatch, directory, size_bytes):
    """Make the files in `directory` count against a disk of this size."""
    real = shutil.disk_usage

    def disk_usage(path):
        if str(path) != str(directory):
            return real(path)
        used = sum(each.stat().st_size for each in directory.rglob("*") if each.is_file())
        return SimpleNamespace(total=size_bytes, free=max(0, size_bytes - used))

    monkeypatch.setattr(shutil, "disk_usage", disk_usage)


@pytest.mark.slow
async def test_earlier_damaged_stores_make_room_for_a_repair(tmp_path, monkeypatch):
    cluster, directory = short_log(tmp_path), tmp_path / "node-3"
    async with cluster.server(1), cluster.server(2), cluster.client() as client:
        async with running(cluster.server(3)) as (server,):
            await stock(client, server)
        change_level(directory / STORE_FILE)
        for name, size_bytes in ("damaged-1", 1), ("damaged-2", 30 << 20):
            (directory / name).mkdir()
            with (directory / name / STORE_FILE).open("wb") as file:
                file.truncate(size_bytes)
        limit_disk(monkeypatch, directory, 30 << 20)
        async with cluster.server(3) as server:
            await eventually(lambda: is_repaired(server))
            assert shutil.disk_usage(directory).free > 20 << 20
    assert (directory / "damaged-1" / STORE_FILE).exists(), "no more is deleted than necessary"


@pytest.mark.slow
@pytest.mark.parametrize("shared", [False, True])
async def test_server_without_room_for_a_snapshot_waits_for_room(
    tmp_path, monkeypatch, caplog, shared
):
    cluster, directory = short_log(tmp_path, shared=shared, expect=1), tmp_path / "node-2"
    async with cluster.server(1) as first, cluster.client() as client:
        await stock(client, first)
        await anyio.sleep(2)  # A shared log is trimmed.
        with monkeypatch.context() as patch:
            limit_disk(patch, directory, 50_000)
            (directory / "damaged-1").mkdir(parents=True)
            async with cluster.server(2) as new:
                await eventually(lambda: "its own disk has no room" in caplog.text)
                if not shared:
                    await eventually(lambda: "no room" in new.status().snapshot_problem)
                assert not (directory / "incoming.sqlite3").exists()
                assert (directory / "damaged-1").exists(), "deleting it would not have helped"
                patch.undo()
                await eventually(lambda: new.status().seq == 10)
                assert new.status().snapshot_problem == ""
