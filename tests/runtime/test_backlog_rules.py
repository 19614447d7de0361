"""Which of a journal's entries count as committed, and what the user is told about the others."""

from contextlib import closing

import pytest
from msgspec.structs import replace
from support.runtime.stopped_server_kit import SOLE, THREE, Log

from distinv import ConfigError, InventoryStore, StorageError, calls
from distinv.inventory.database.contents import EMPTY_STATE
from distinv.runtime.data_dir.applied_file import AppliedFile, AppliedMark
from distinv.runtime.maintenance import backlog
from distinv.runtime.maintenance.backlog import UnappliedEntries, read_backlog
from distinv.runtime.maintenance.backup import back_up, back_up_store
from distinv.runtime.maintenance.stores import state_of
from distinv.runtime.snapshots import STORE_FILE


@pytest.fixture(scope="module")
def log():
    """A sole voter's log of six entries."""
    return Log(*map(calls.put_item, "ABCD"))


def indexes(entries):
    return [entry.index for entry in entries]


class Clock:
    """Stands in for the module `time`."""

    def __init__(self, monkeypatch, on_sleep=lambda: None):
        self.now_s, self._on_sleep = 0, on_sleep
        monkeypatch.setattr(backlog, "time", self)

    def monotonic(self):
        return self.now_s

    def sleep(self, _):
        self.now_s += 0.5
        self._on_sleep()


@pytest.mark.slow
def test_running_server_is_awaited_only_until_it_has_flushed(log, tmp_path, monkeypatch):
    log.directory(tmp_path, stored=3, journaled=0)
    clock = Clock(monkeypatch, lambda: log.store(tmp_path / STORE_FILE, 5))
    with closing(AppliedFile(tmp_path, log.mark(5))):
        assert read_backlog(tmp_path) == UnappliedEntries()
    assert clock.now_s == 0.5


@pytest.mark.slow
def test_hanging_server_is_awaited_for_two_seconds(log, tmp_path, monkeypatch):
    log.directory(tmp_path, stored=3)
    clock = Clock(monkeypatch)
    with closing(AppliedFile(tmp_path, log.mark(5))):
        assert read_backlog(tmp_path) == UnappliedEntries(tuple(log.entries[3:5]))
    assert clock.now_s == 2


def test_stopped_server_with_a_complete_store_has_no_backlog(log, tmp_path):
    assert read_backlog(log.directory(tmp_path, applied=6)) == UnappliedEntries()


def test_entries_that_the_store_got_before_it_was_copied_are_skipped(log, tmp_path):
    copy = log.store(tmp_path / "copy", 4)
    with pytest.raises(StorageError, match="replaced while it was being copied"):
        UnappliedEntries(tuple(log.entries[5:])).apply_to(copy)
    UnappliedEntries(tuple(log.entries[2:])).apply_to(copy)
    assert state_of(copy).position == log.machine.position


def test_journal_that_lost_an_applied_entry_gives_the_entries_before_it(log, tmp_path):
    found = read_backlog(log.directory(tmp_path, stored=3, journaled=5, applied=6))
    assert (indexes(found.entries), found.is_cut_short) == ([4, 5], True)
    assert "ends at log entry 3, but the server has applied up to entry 6" in found.warning
    assert "Entries from 6 on are omitted" in found.warning


@pytest.mark.slow
def test_journal_with_another_history_than_the_applied_one_gives_nothing(log, tmp_path):
    log.directory(tmp_path, stored=3)
    AppliedFile(tmp_path, AppliedMark(6, bytes(16))).close()
    found = read_backlog(tmp_path)
    assert (found.entries, found.is_cut_short) == ((), True)
    assert "Entries from 4 on are omitted" in found.warning


@pytest.mark.slow
def test_damage_after_the_applied_entries_is_reported(log, tmp_path):
    log.directory(tmp_path, stored=3, applied=4)
    log.damage(tmp_path, 6)
    found = read_backlog(tmp_path)
    assert (indexes(found.entries), found.is_cut_short) == ([4, 5], True)
    assert "the latest commands may be missing" in found.warning


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "after", "applied", "committed"),
    [(THREE, SOLE, 2, []), (THREE, SOLE, 3, [3, 4]), (SOLE, THREE, 2, [])],
)
def test_change_of_voters_decides_about_later_entries(tmp_path, before, after, applied, committed):
    log = Log(voters=before)
    log.set_voters(after)
    log.send(calls.put_item("MUG"))
    found = read_backlog(log.directory(tmp_path, stored=2, applied=applied))
    assert indexes(found.entries) == committed
    assert indexes(found.entries + found.undecided) == [3, 4]


def test_store_that_does_not_record_its_voters_may_have_had_others(log, tmp_path):
    index, ballot, entry_hash = log.entries[3].position
    state = replace(EMPTY_STATE, index=index, ballot=ballot, hash=entry_hash)
    found = read_backlog(log.directory(tmp_path, stored=4), state)
    assert (found.entries, indexes(found.undecided)) == ((), [5, 6])


@pytest.mark.slow
def test_only_a_store_with_the_name_and_the_journal_of_a_server_is_refused(tmp_path):
    for name in STORE_FILE, "shop.db":
        with InventoryStore(tmp_path / name) as store:
            store.put_item("MUG")
    assert back_up_store(tmp_path / STORE_FILE, tmp_path / "first").seq == 1
    (tmp_path / "journal").mkdir()
    assert back_up_store(tmp_path / "shop.db", tmp_path / "second").seq == 1
    with pytest.raises(ConfigError, match="belongs to a server"):
        back_up_store(tmp_path / STORE_FILE, tmp_path / "third")


def test_backup_names_an_interrupted_recovery(tmp_path):
    (tmp_path / "node.before-recovery").mkdir()
    (tmp_path / ".node.recovering" / "whole").mkdir(parents=True)
    with pytest.raises(ConfigError, match="was interrupted or is still running"):
        back_up(tmp_path / "node", tmp_path / "backup")
