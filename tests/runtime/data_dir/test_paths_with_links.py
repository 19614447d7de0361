"""In `current/../data`, the system follows the link `current` before it applies `..`."""

import os
import sqlite3
from pathlib import Path
from typing import Any

import pytest
from support.runtime.stopped_server_kit import Log

from distinv import InventoryStore, calls
from distinv.runtime.maintenance.backup import back_up, back_up_store
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.salvage import salvage
from distinv.runtime.maintenance.verification import verify

LINKED = Path("current/../data")
REAL = Path("releases/data")
DECOY = Path("data")


@pytest.fixture(autouse=True)
def _releases(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for folder in (Path("releases/1"), REAL, DECOY):
        folder.mkdir(parents=True)
    Path("current").symlink_to("releases/1")
    InventoryStore(DECOY / "stock.db").close()


@pytest.fixture(params=["this SQLite", "SQLite 3.37"])
def _any_sqlite(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    connect = sqlite3.connect

    def connect_to_simplified_path(name: Any, **options: Any) -> Any:
        return connect(os.path.normpath(name), **options)

    if request.param == "SQLite 3.37":
        monkeypatch.setattr(sqlite3, "connect", connect_to_simplified_path)


@pytest.mark.slow
@pytest.mark.usefixtures("_any_sqlite")
def test_backup_verify_and_salvage_use_the_store_behind_the_link() -> None:
    with InventoryStore(LINKED / "stock.db") as store:
        store.put_item("MUG")
        assert store.backup(LINKED / "by-method").seq == 1
    assert back_up_store(LINKED / "stock.db", LINKED / "by-command").seq == 1
    assert verify(LINKED / "stock.db").seq == 1
    assert salvage(LINKED / "stock.db", LINKED / "salvaged").seq == 1
    assert verify(REAL / "by-method").seq == 1
    assert verify(DECOY / "stock.db").seq == 0


@pytest.mark.slow
@pytest.mark.usefixtures("_any_sqlite")
def test_data_directory_behind_the_link_is_copied_and_restored() -> None:
    log = Log(calls.put_item("MUG"))
    log.directory(LINKED / "node", applied=3)
    assert back_up(LINKED / "node", LINKED / "backup").seq == 1
    restore(LINKED / "backup", LINKED / "restored", keep_numbers=True)
    assert verify(LINKED / "restored").seq == 1
    assert verify(REAL / "restored").seq == 1


def test_backup_finds_the_store_after_the_working_directory_is_renamed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    app = tmp_path / "app"
    app.mkdir()
    for name in ("releases", "current", "data"):
        Path(name).rename(app / name)
    monkeypatch.chdir(app)
    with InventoryStore(LINKED / "stock.db") as store:
        store.put_item("MUG")
        app.rename(tmp_path / "renamed")
        assert store.backup(tmp_path / "backup").seq == 1


def test_backup_accepts_a_link_to_a_directory_whose_name_is_not_utf_8() -> None:
    folder = Path(os.fsdecode(b"gesch\xe4ft"))
    folder.mkdir()
    Path("shop").symlink_to(folder)
    with InventoryStore("shop/stock.db") as store:
        store.put_item("MUG")
        assert store.backup("shop/backup").seq == 1
