"""Replaced stores and the archives of lost journals are deleted only if nothing is lost by that."""

import errno
import os
import shutil
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from support.runtime.stopped_server_kit import Log, Syncs, names_in, tamper

from distinv import StoreDamaged, calls
from distinv.runtime.data_dir import kept_stores
from distinv.runtime.data_dir.old_data import set_aside
from distinv.runtime.data_dir.uncompared_stores import UncomparedStore, Verdict
from distinv.runtime.snapshots import STORE_FILE
from distinv.server.peers.dissolving import Dissolved

RELEASED = f"outdated-{0xA:016x}"


def archive(data_dir, digit):
    folder = data_dir / f"outdated-{digit:0>16}"
    folder.mkdir()
    (folder / "journal-problem").touch()
    return folder


def test_each_contradicted_store_moves_durably_to_a_folder_of_its_own(tmp_path, monkeypatch):
    syncs = Syncs(monkeypatch)
    for number in "12":
        files = [STORE_FILE, f"{STORE_FILE}-wal"]
        for name in files:
            (tmp_path / name).write_text(number)
        kept_stores.keep_contradicted(tmp_path / STORE_FILE)
        folder = tmp_path / f"contradicted-{number}"
        assert [(folder / name).read_text() for name in files] == [number, number]
        assert syncs.has_name(folder)
        assert syncs.has_name(folder / STORE_FILE)
    assert names_in(tmp_path) == ["contradicted-1", "contradicted-2"]


@pytest.mark.parametrize(
    ("needed_mb", "deleted", "shortfall"),
    [
        (5, [], ""),
        (6, ["damaged-2"], ""),
        (7, ["damaged-1", "damaged-2"], ""),
        (8, ["damaged-1", "damaged-2", RELEASED], ""),
        (9, [], "(9 MB needed, 5 MB free)"),
    ],
)
def test_no_more_is_deleted_than_makes_room(tmp_path, monkeypatch, needed_mb, deleted, shortfall):
    kept_stores.release(archive(tmp_path, "a"))
    archive(tmp_path, "b")
    for name in "damaged-1", "damaged-2", "contradicted-1", "uncompared-00000001":
        (tmp_path / name).mkdir()
    before = names_in(tmp_path)
    for name in before:
        with (tmp_path / name / STORE_FILE).open("wb") as file:
            file.truncate(1_000_000)

    def disk_usage(path):
        return SimpleNamespace(free=(11 - len(names_in(path))) * 1_000_000)

    monkeypatch.setattr(shutil, "disk_usage", disk_usage)
    assert kept_stores.make_room(tmp_path, needed_mb * 1_000_000).partition(";")[0] == shortfall
    assert names_in(tmp_path) == [name for name in before if name not in deleted]


def test_first_damaged_store_makes_room_if_there_is_no_second(tmp_path, monkeypatch):
    (tmp_path / STORE_FILE).write_bytes(bytes(10))
    kept_stores.keep_damaged(tmp_path / STORE_FILE)
    monkeypatch.setattr(
        shutil, "disk_usage", lambda path: SimpleNamespace(free=0 if names_in(path) else 10)
    )
    assert kept_stores.make_room(tmp_path, 10) == ""
    assert names_in(tmp_path) == []


def test_released_archive_replaces_only_the_earlier_released_one(tmp_path):
    first, second, third = (archive(tmp_path, name) for name in "abc")
    for folder in first, second:
        kept_stores.release(folder)
    assert names_in(tmp_path) == [second.name, third.name]
    assert kept_stores.uncompared_stores(tmp_path) == [third]


def test_contradicted_archive_is_kept_for_the_operator(tmp_path, monkeypatch):
    syncs = Syncs(monkeypatch)
    kept_stores.mark_contradicted(archive(tmp_path, "a"))
    assert kept_stores.contradicted_stores(tmp_path) == [tmp_path / "contradicted-1"]
    assert syncs.has_name(tmp_path / "contradicted-1")
    assert kept_stores.uncompared_stores(tmp_path) == []


def test_uncompared_store_does_not_move_into_an_archive(tmp_path):
    kept_stores.keep_uncompared(tmp_path / STORE_FILE)
    (folder,) = kept_stores.uncompared_stores(tmp_path)
    set_aside(tmp_path, Dissolved(1, 2))
    assert kept_stores.uncompared_stores(tmp_path) == [folder]


@pytest.mark.parametrize(
    ("failures", "is_read_later", "is_deleted"),
    [(6, False, False), (7, False, True), (7, True, False)],
)
def test_uncompared_store_makes_room_only_with_lasting_damage(
    tmp_path, monkeypatch, failures, is_read_later, is_deleted
):
    store = archive(tmp_path, "a") / STORE_FILE
    store.write_bytes(b"unreadable" * 100)
    for _ in range(failures):
        UncomparedStore(store.parent).read()  # The server restarts between the reads.
    if is_read_later:
        store.unlink()
        Log(calls.put_item("MUG")).store(store)
        UncomparedStore(store.parent).read()
    monkeypatch.setattr(shutil, "disk_usage", lambda path: SimpleNamespace(free=0))
    kept_stores.make_room(tmp_path, 10)
    assert store.exists() != is_deleted


def test_crash_does_not_part_a_store_from_its_write_ahead_log(tmp_path, monkeypatch):
    files = [STORE_FILE, f"{STORE_FILE}-wal"]
    for name in files:
        (tmp_path / name).touch()
    syncs = Syncs(monkeypatch)

    def rename_and_crash(source, target):
        os.rename(source, target)
        raise SystemExit

    monkeypatch.setattr(Path, "rename", rename_and_crash)
    with pytest.raises(SystemExit):
        kept_stores.keep_uncompared(tmp_path / STORE_FILE)
    (folder,) = kept_stores.uncompared_stores(tmp_path)
    assert names_in(folder) == files
    assert syncs.has_name(folder / f"{STORE_FILE}-wal")


def test_write_ahead_log_moves_on_a_disk_without_hard_links(tmp_path, monkeypatch):
    (tmp_path / f"{STORE_FILE}-wal").touch()
    monkeypatch.setattr(os, "link", Mock(side_effect=PermissionError))
    kept_stores.keep_contradicted(tmp_path / STORE_FILE)
    assert names_in(tmp_path / "contradicted-1") == [f"{STORE_FILE}-wal"]


def test_read_error_does_not_pass_for_a_missing_store(tmp_path, monkeypatch):
    Log(calls.put_item("MUG")).store(tmp_path / STORE_FILE)
    kept = UncomparedStore(tmp_path)
    with monkeypatch.context() as patch:
        patch.setattr(os, "stat", Mock(side_effect=OSError(errno.EIO, "Input/output error")))
        kept.read()
    assert not kept.is_read


@pytest.mark.parametrize("damage", ["body = 7", "time_us = 'x'"])
def test_older_store_with_a_value_of_the_wrong_type_is_unreadable(tmp_path, damage):
    store = Log(calls.put_item("MUG"), protocol=3).store(tmp_path / STORE_FILE)
    tamper(
        store,
        "PRAGMA writable_schema = ON",
        "UPDATE sqlite_master SET sql = replace(sql, 'STRICT', '') WHERE name = 'ledger'",
    )
    tamper(store, f"UPDATE ledger SET {damage}")
    kept = UncomparedStore(tmp_path)
    kept.read()
    assert not kept.is_read


def engine_with(*skus):
    node = SimpleNamespace(is_suspect=False, has_store=True)
    return Mock(machine=Log(*map(calls.put_item, skus)).machine, node=node)


@pytest.fixture(scope="module")
def lost():
    """An archive whose commands created the items A and B."""
    return UncomparedStore(None, is_read=True, last=engine_with(*"AB").machine.last_record(2))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("skus", "verdict"),
    [
        ("A", Verdict.UNDECIDED),
        ("AB", Verdict.CONTAINED),
        ("ABC", Verdict.CONTAINED),
        ("AC", Verdict.CONTRADICTED),
        ("ACB", Verdict.CONTRADICTED),
    ],
)
def test_archive_is_judged_once_the_store_has_reached_its_seq(lost, skus, verdict):
    assert lost.compare_with(engine_with(*skus)) is verdict


def test_lost_command_is_noticed_in_a_quiet_shop(lost):
    cluster = Log(calls.put_item("A"))
    engine = Mock(machine=cluster.machine, node=engine_with().node)
    cluster.append()
    assert lost.compare_with(engine) is Verdict.UNDECIDED, "the next entry may have the same time"
    cluster.append()
    assert lost.compare_with(engine) is Verdict.CONTRADICTED


def test_archive_without_commands_is_contained_in_any_history():
    assert UncomparedStore(None, is_read=True).compare_with(engine_with()) is Verdict.CONTAINED


@pytest.mark.parametrize("doubt", [{"is_suspect": True}, {"has_store": False}])
def test_doubtful_store_judges_no_archive(lost, doubt):
    engine = engine_with(*"AB")
    vars(engine.node).update(doubt)
    assert lost.compare_with(engine) is Verdict.UNDECIDED


def test_damage_that_the_comparison_finds_starts_a_repair(lost):
    engine, damage = engine_with(*"AB"), StoreDamaged("a row is damaged")
    engine.machine.last_record = Mock(side_effect=damage)
    assert lost.compare_with(engine) is Verdict.UNDECIDED
    engine.repair.on_damage.assert_called_once_with(damage)
