"""Archive files: writing them, repeating an interrupted run, and reading them."""

import sqlite3
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from random import Random
from typing import Any

import anyio
import pytest
from attrs import evolve
from support.polling import eventually

from distinv import (
    ConfigError,
    InventoryStore,
    PermissionDenied,
    Rejected,
    StorageError,
    calls,
    new_key,
)
from distinv.config import SECOND, Limits
from distinv.credentials import make_claims
from distinv.inventory.database.snapshot import copy_store
from distinv.inventory.state.horizon import NEVER
from distinv.runtime.maintenance.download import download_backup
from distinv.runtime.maintenance.ledger_archive import archive_cluster, archive_store, read_ledger
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.verification import verify
from distinv.sharedlog.memory import MemoryLogService
from distinv.store.inventory_store import StoreBackend
from distinv.testing import MemoryCluster
from distinv.testing.cluster import quick
from distinv.wire.keyring import make_credential


def new_year(year: int) -> datetime:
    return datetime(year, 1, 1, tzinfo=UTC)


@pytest.fixture
def anyio_backend(virtual_time: Any) -> Any:
    return virtual_time


@pytest.fixture
def store(tmp_path: Path) -> Path:
    """A store with one receipt in each of the years 2020 to 2022, and one today."""
    path = tmp_path / "shop.db"
    for year in (2020, 2021, 2022):
        at_us = int(new_year(year).timestamp()) * SECOND
        with InventoryStore(path, clock=lambda at_us=at_us: at_us) as opened:
            opened.put_item("MUG")
            opened.receive({"MUG": 1}, reference=str(year))
    with InventoryStore(path) as opened:
        opened.receive({"MUG": 1}, reference="today")
    return path


def references(path: Path, **filters: Any) -> list[str | None]:
    return [entry.reference for entry in read_ledger(path, 0, **filters)]


@pytest.mark.slow
def test_yearly_archives_together_hold_the_whole_history(store: Path, tmp_path: Path) -> None:
    first, second = tmp_path / "2020", tmp_path / "2021"
    assert archive_store(store, new_year(2020), first) is None
    assert not first.exists()
    assert archive_store(store, new_year(2021), first).seq == 2
    assert archive_store(store, 5, second).seq == 4
    for filters in ({}, {"sku": "MUG"}, {"newest_first": True}, {"since": 1}):
        assert [references(path, **filters) for path in (first, second)] == [["2020"], ["2021"]]
    assert references(first, reference="2020") == ["2020"]
    assert references(first, reference="2021") == references(first, since=new_year(2022)) == []
    assert references(store) == ["2022", "today"]
    assert [verify(path).problems for path in (first, second, store)] == [(), (), ()]
    assert verify(store).records == 5
    assert {path.name for path in tmp_path.iterdir()} == {"2020", "2021", "shop.db", "shop.db.lock"}


@pytest.mark.slow
def test_interrupted_run_is_repeated_without_changing_the_file(
    store: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    path = tmp_path / "old"
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):  # noqa: PT012
        patch.setattr(StoreBackend, "send", interrupt)
        archive_store(store, new_year(2021), path)
    saved = path.read_bytes()
    assert len(references(store)) == 4
    for _ in range(2):
        assert archive_store(store, new_year(2021), path).seq == 2
    assert (len(references(store)), path.read_bytes()) == (3, saved)


@pytest.mark.slow
def test_too_recent_date_removes_nothing_and_can_be_corrected(store: Path, tmp_path: Path) -> None:
    with pytest.raises(Rejected, match=r"latest date .* Nothing was removed"):
        archive_store(store, new_year(3000), tmp_path / "old")
    assert len(references(store)) == 4
    assert not (tmp_path / "old").exists()
    assert archive_store(store, new_year(2021), tmp_path / "old").seq == 2


@pytest.mark.slow
def test_only_a_matching_intact_archive_is_reused(store: Path, tmp_path: Path) -> None:
    (tmp_path / "text").write_text("not a store")
    for path in (store, tmp_path, tmp_path / "text"):
        with pytest.raises(ConfigError, match="exists and is not an archive"):
            archive_store(store, new_year(2021), path)
    old = tmp_path / "old"
    archive_store(store, new_year(2021), old)
    for year in (2020, 2022, 3000):
        with pytest.raises(ConfigError, match="holds another part"):
            archive_store(store, new_year(year), old)
    with pytest.raises(ConfigError, match="must not be changed"):
        archive_store(old, new_year(2021), tmp_path / "other")
    with closing(sqlite3.connect(old)) as database, database:
        database.execute("DELETE FROM ledger WHERE seq = 4")
    with pytest.raises(StorageError, match="no history was removed"):
        archive_store(store, new_year(2021), old)
    assert len(references(store)) == 3


def test_damaged_store_is_not_archived(store: Path, tmp_path: Path) -> None:
    with closing(sqlite3.connect(store)) as database, database:
        database.execute("DELETE FROM ledger WHERE seq = 2")
    with pytest.raises(StorageError, match="no history was removed"):
        archive_store(store, new_year(2022), tmp_path / "old")
    assert not (tmp_path / "old").exists()


@pytest.mark.slow
@pytest.mark.skipif(sqlite3.sqlite_version_info < (3, 27), reason="needs VACUUM INTO")
def test_copies_leave_out_the_freed_space(tmp_path: Path) -> None:
    store, copy = tmp_path / "shop.db", tmp_path / "copy"
    with InventoryStore(store, clock=lambda: SECOND) as opened:
        opened.put_item("MUG")
        for _ in range(3):
            notes = [Random(each).randbytes(1_000).hex() for each in range(50)]
            opened.execute([calls.receive({"MUG": 1}, note=note) for note in notes])
    archive_store(store, new_year(2021), tmp_path / "old")
    with InventoryStore(store):
        copy_store(store, copy)
    assert copy.stat().st_size < store.stat().st_size * 3 // 4
    assert (verify(copy).seq, verify(copy).problems) == (5, ())


@pytest.mark.slow
def test_restore_until_starts_from_the_opening_balances(store: Path, tmp_path: Path) -> None:
    archive_store(store, new_year(2021), tmp_path / "old")
    with pytest.raises(ConfigError, match="restore the archive file"):
        restore(store, tmp_path / "early", cluster_name="shop", until=2)
    for source, until, mugs in ((store, 5, 2), (tmp_path / "old", 3, 1)):
        info = restore(source, tmp_path / str(until), cluster_name="shop", until=until)
        assert verify(info.path).problems == ()
        with InventoryStore(info.path) as restored:
            assert restored.level("MUG").on_hand == mugs


@pytest.mark.slow
def test_import_after_the_horizon_can_be_undone(store: Path, tmp_path: Path) -> None:
    archive_store(store, new_year(2023), tmp_path / "old")
    (tmp_path / "in.csv").write_text("sku,quantity\nMUG,7\n")
    with InventoryStore(store) as opened:
        opened.import_file(tmp_path / "in.csv", kind="receive", import_id="wrong")
        opened.undo_import("wrong")
        assert opened.level("MUG").on_hand == 4


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("shared", [False, True])
async def test_idle_cluster_removes_the_history_and_a_stopped_server_catches_up(
    tmp_path: Path, shared: bool
) -> None:
    key = new_key()
    limits = Limits(keys_kept_us=SECOND, log_keep_entries=2, log_growth_percent=0)
    settings = {"log": MemoryLogService().open} if shared else {}
    config = evolve(quick(), limits=limits)
    operator, seller = [
        make_credential(key, make_claims(each, each)) for each in ("operate", "sell")
    ]
    async with (
        MemoryCluster(key=key, config=config, **settings) as shop,
        shop.client() as till,
        shop.client("operate", key=operator) as cron,
        shop.client("sell", key=seller) as other,
    ):
        await till.put_item("MUG")
        await till.receive({"MUG": 100})
        await shop.converged()
        await shop.stop(shop.servers[-1])
        for _ in range(10):
            last = await till.ship({"MUG": 1})
        await anyio.sleep(2)
        await till.put_item("CUP")  # This puts the virtual time into the store.
        with pytest.raises(PermissionDenied):
            await archive_cluster(other, last.seq, tmp_path / "old")
        for _ in range(2):
            assert (await archive_cluster(cron, last.seq, tmp_path / "old")).seq == last.seq - 1
        await shop.start(shop.servers[-1])
        await shop.converged()
        machines = [server.cluster._engine.machine for server in shop.servers]
        await eventually(lambda: all(each.horizon.due_us == NEVER for each in machines))
        assert [each.problems() for each in machines] == [[]] * 3
        assert [entry.seq for entry in await till.ledger()] == [last.seq]
        await download_backup(cron, tmp_path / "backup")
    assert verify(tmp_path / "backup").records == 4
    assert len(read_ledger(tmp_path / "old", 0)) == 10
    restore(tmp_path / "backup", tmp_path / "node")
    assert verify(tmp_path / "node").problems == ()
