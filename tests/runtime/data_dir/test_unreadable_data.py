"""The maintenance tools use all that a failing disk can read, and name the file that it cannot."""

import errno
import os
import shutil
from pathlib import Path
from random import Random

import pytest
from support.configs import NEVER_FLUSHES
from support.file_cluster import FileCluster, running

from distinv import InventoryStore
from distinv.errors import CorruptLog, StorageError
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.recovery import inspect, recover
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.salvage import salvage
from distinv.testing.conformance.storage_fixtures import copy_live

pytestmark = pytest.mark.anyio

SEQ = 6


@pytest.fixture
def anyio_backend(virtual_time):
    return virtual_time


@pytest.fixture
def break_sector(monkeypatch):
    """Return a function that makes the sector at an offset of a file unreadable."""
    pread = os.pread

    def break_sector(path, offset):
        broken, start = path.stat(), offset // 512 * 512
        if path.name.endswith("-wal"):  # SQLite does not call `os.pread`, but must lose it too.
            with path.open("r+b") as file:
                file.seek(start)
                file.write(b"X" * min(512, broken.st_size - start))

        def failing(descriptor, size, at):
            if os.path.samestat(os.fstat(descriptor), broken) and at < start + 512:
                if at >= start:
                    raise OSError(errno.EIO, os.strerror(errno.EIO))
                size = min(size, start - at)  # Linux first returns the part before the sector.
            return pread(descriptor, size, at)

        monkeypatch.setattr(os, "pread", failing)

    return break_sector


@pytest.fixture
def crashed(tmp_path):
    """The file of a store that was killed with 20 mugs, all in its write-ahead log."""
    (tmp_path / "shop").mkdir()
    with InventoryStore(tmp_path / "shop" / "stock.db") as store:
        store.put_item("MUG")
        for number in range(20):
            store.receive({"MUG": 1}, note=Random(number).randbytes(500).hex())
        return shutil.copytree(tmp_path / "shop", tmp_path / "crashed") / "stock.db"


@pytest.fixture
async def node(anyio_backend, tmp_path):
    """A killed server, whose store contains the delivery "stored" but not "journaled"."""
    shop = FileCluster(tmp_path / "shop", expect=1, config=NEVER_FLUSHES)
    async with running(shop.server(0)) as (server,), shop.client() as till:
        await till.put_item("MUG")
        for note in ("stored", "", ""):
            await till.receive({"MUG": 1}, note=note)
        server._engine.machine.flush()
        await till.receive({"MUG": 1})
        await till.receive({"MUG": 1}, note="journaled")
        copy = tmp_path / "node-0"
        copy_live(tmp_path / "shop" / "node-0", copy)
        return copy


def units_in(path):
    with InventoryStore(path) as store:
        return store.available("MUG")


def sector_with(node, text):
    path = node / "journal" / "0000000001.segment"
    return path, path.read_bytes().index(text) // 512 * 512


@pytest.mark.slow
def test_salvage_reads_past_a_bad_sector_of_the_store(crashed, break_sector, tmp_path):
    InventoryStore(crashed).close()
    break_sector(crashed, crashed.read_bytes().index(Random(5).randbytes(20).hex().encode()))
    with pytest.raises(StorageError, match=f"^{crashed}: the disk failed.*distinv salvage"):
        restore(crashed, tmp_path / "node", cluster_name="shop")
    assert salvage(crashed, tmp_path / "new").lost
    assert units_in(tmp_path / "new") == 20


@pytest.mark.slow
@pytest.mark.parametrize("share", [0.5, 0.7, 0.9])
def test_salvage_keeps_the_commits_after_a_bad_sector_of_the_wal(
    share, crashed, break_sector, tmp_path
):
    wal = Path(f"{crashed}-wal")
    break_sector(wal, int(wal.stat().st_size * share))
    assert salvage(crashed, tmp_path / "new").warning == ""
    assert units_in(tmp_path / "new") == 20


def test_salvage_warns_if_the_last_commit_is_unreadable(crashed, break_sector, tmp_path):
    wal = Path(f"{crashed}-wal")
    break_sector(wal, wal.stat().st_size - 1)
    assert f"{wal} cannot be read" in salvage(crashed, tmp_path / "new").warning
    assert units_in(tmp_path / "new") == 19


@pytest.mark.slow
@pytest.mark.parametrize("frame", range(1, 10))
def test_salvage_survives_the_loss_of_any_recent_frame(frame, crashed, break_sector, tmp_path):
    """No later commit writes these pages again, so the merged store has an outdated page."""
    wal = Path(f"{crashed}-wal")
    break_sector(wal, wal.stat().st_size - frame * (24 + 4096) + 2048)
    found = salvage(crashed, tmp_path / "new")
    assert units_in(tmp_path / "new") == 20 or found.warning or found.recount


@pytest.mark.slow
async def test_salvage_replaces_an_unreadable_wal_with_the_journal(node, break_sector, tmp_path):
    wal = node / "store.sqlite3-wal"
    break_sector(wal, wal.stat().st_size // 2)
    with pytest.raises(StorageError, match=f"^{wal}: the disk failed"):
        recover(node)
    found = salvage(node, tmp_path / "new")
    assert (found.seq, found.warning) == (SEQ, "")


@pytest.mark.slow
@pytest.mark.parametrize("damage", ["unreadable", "zeros", "garbage"])
@pytest.mark.parametrize("text", [b"distinvJ", b"shop", b"stored"])
async def test_damage_to_the_journal_before_the_store_costs_nothing(
    text, damage, node, break_sector, tmp_path
):
    path, offset = sector_with(node, text)
    if damage == "unreadable":
        break_sector(path, offset)
    else:
        with path.open("r+b") as file:
            file.seek(offset)
            file.write(bytes(512) if damage == "zeros" else b"X" * 512)
    assert inspect(node).cluster_name == "shop"
    results = back_up(node, tmp_path / "backup"), salvage(node, tmp_path / "new"), recover(node)
    assert [(found.seq, found.warning) for found in results] == [(SEQ, "")] * 3


@pytest.mark.slow
async def test_unreadable_entry_after_the_store_is_reported(node, break_sector, tmp_path):
    path, offset = sector_with(node, b"journaled")
    break_sector(path, offset)
    for found in back_up(node, tmp_path / "backup"), salvage(node, tmp_path / "new"):
        assert found.seq == SEQ - 1
        assert f"{path}, byte {offset}" in found.warning
    with pytest.raises(CorruptLog, match=f"{path}, byte {offset}.*may be lost"):
        recover(node)
