"""A restore or a recovery is durable, skips numbers where it must, and refuses doubtful data."""

import errno
import shutil
from contextlib import closing
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace
from support.runtime.stopped_server_kit import SOLE, Log, Syncs, names_in

from distinv import ConfigError, InventoryStore, StorageError, StoreDamaged, calls
from distinv._util.long_work.progress import reporting_to
from distinv.entry import SnapshotHead
from distinv.inventory.database.contents import write_state
from distinv.inventory.database.schema import open_second
from distinv.runtime.maintenance.new_cluster import create_data_dir, name_for
from distinv.runtime.maintenance.ownership import keep_owner
from distinv.runtime.maintenance.recovery import copy_everything, inspect, recover
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.salvage import salvage
from distinv.runtime.maintenance.stores import state_of
from distinv.runtime.snapshots import HEAD_FILE, STORE_FILE


@pytest.fixture(scope="module")
def log():
    """A log of five entries."""
    return Log(*map(calls.put_item, "ABC"), protocol=2)


@pytest.fixture(scope="module")
def backup(log, tmp_path_factory):
    return log.store(tmp_path_factory.mktemp("restore") / "backup")


@pytest.mark.slow
def test_restore_is_durable_and_skips_the_numbers_of_the_old_cluster(backup, tmp_path, monkeypatch):
    syncs, phases = Syncs(monkeypatch), set()
    with reporting_to(lambda phase, *_: phases.add(phase)):
        info = restore(backup, tmp_path / "node")
    assert info.cluster_name == "shop"
    assert syncs.has_content(info.path)
    assert syncs.has_name(info.path)
    assert syncs.has_name(tmp_path / "node")
    assert ([skip.after_seq for skip in state_of(info.path).skipped_ranges], info.warning) == (
        [3],
        "",
    )
    assert {"writing to disk", "creating the cluster"} <= phases


@pytest.mark.slow
def test_numbers_continue_on_request_or_if_no_cluster_has_issued_any(backup, tmp_path):
    with InventoryStore(tmp_path / "store") as store:
        store.put_item("MUG")
    local = create_data_dir(tmp_path / "store", tmp_path / "new" / "local", "node", "shop")
    kept = restore(backup, tmp_path / "kept", keep_numbers=True)
    assert state_of(local.path).skipped_ranges == state_of(kept.path).skipped_ranges == ()


def test_outvoted_store_is_refused_before_anything_is_written(log, tmp_path):
    node = log.directory(tmp_path / "node")
    (node / "outvoted").touch()
    for tool in (
        lambda: name_for(node / STORE_FILE, None),
        lambda: inspect(node),
        lambda: recover(node),
        lambda: salvage(node, tmp_path / "new"),
        lambda: copy_everything(node, tmp_path / "copy"),
    ):
        with pytest.raises(StoreDamaged, match="cannot be used: a majority"):
            tool()
    assert names_in(tmp_path) == ["node"]


@pytest.mark.slow
def test_each_step_of_a_recovery_is_durable_before_the_next(log, tmp_path, monkeypatch):
    node = log.directory(tmp_path / "node", stored=4)
    syncs, rename, steps = Syncs(monkeypatch), Path.rename, []

    def checked_rename(source, target):
        if source.is_dir():
            assert syncs.has_name(steps[-1] if steps else source / "whole")
            steps.append(target)
        return rename(source, target)

    monkeypatch.setattr(Path, "rename", checked_rename)
    assert recover(node).seq == 3
    assert steps == [tmp_path / ".node.recovering", tmp_path / "node.before-recovery", node]
    assert syncs.has_name(node)


def test_folder_with_unknown_contents_does_not_pass_for_a_finished_recovery(tmp_path):
    for name in "node", "node.before-recovery", ".node.recovering/other":
        (tmp_path / name).mkdir(parents=True)
    with pytest.raises(ConfigError, match="has been recovered before"):
        recover(tmp_path / "node")


def test_store_may_be_ahead_of_the_journal_only_as_the_installed_snapshot(log, tmp_path):
    def note_snapshot(index):
        head = SnapshotHead(*msgspec.structs.astuple(log.base(index)), 1, bytes(16))
        (tmp_path / HEAD_FILE).write_bytes(msgspec.msgpack.encode(head))

    log.directory(tmp_path, journaled=0)
    note_snapshot(4)
    with pytest.raises(StorageError, match="store is at log entry 5, but the journal ends at 0"):
        inspect(tmp_path)
    note_snapshot(5)
    assert inspect(tmp_path).position == log.machine.position
    shutil.rmtree(tmp_path / "journal")
    (tmp_path / "journal").mkdir()
    with pytest.raises(StorageError, match="its journal is empty"):
        inspect(tmp_path)


def test_store_without_voters_gets_them_from_the_journal(log, tmp_path):
    store = log.directory(tmp_path / "node", stored=4) / STORE_FILE
    with closing(open_second(str(store))) as database:
        write_state(database, replace(database.state, voters=None, voters_index=0))
    copied = state_of(copy_everything(store.parent, tmp_path / "copy"))
    assert (copied.voters, copied.voters_index, copied.seq) == (SOLE, 1, 3)


def test_restore_refuses_its_target_before_it_reads_the_backup(tmp_path):
    unread = tmp_path / "file"
    unread.touch()
    (tmp_path / "node.before-recovery").mkdir()
    (tmp_path / ".node.recovering" / "whole").mkdir(parents=True)
    with pytest.raises(ConfigError, match="was interrupted"):
        restore(unread, tmp_path / "node")
    for target in unread, tmp_path:
        with pytest.raises(ConfigError, match="is not empty"):
            restore(unread, target)


@pytest.mark.slow
@pytest.mark.parametrize("is_taken", [True, False])
def test_failed_rename_blames_only_a_target_that_was_filled_meanwhile(
    backup, tmp_path, monkeypatch, is_taken
):
    rename = Path.rename

    def failing_rename(source, target):
        if not source.is_dir():
            return rename(source, target)
        (target / "other" if is_taken else target).mkdir(parents=True)
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(Path, "rename", failing_rename)
    with pytest.raises((ConfigError, StorageError)) as raised:
        restore(backup, tmp_path / "node")
    assert ("is not empty" in str(raised.value)) == is_taken


def test_changed_permissions_are_synced(tmp_path, monkeypatch):
    made = tmp_path / "made"
    made.mkdir()
    (made / "keyring").touch()
    syncs = Syncs(monkeypatch)
    keep_owner(tmp_path, made)
    assert syncs.has_content(made / "keyring")
    assert syncs.has_name(made / "keyring")
