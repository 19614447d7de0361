"""Create a new cluster from a store, with a new id, a single voter and the store's inventory.

Surviving servers of the old cluster never mix with the new one; both sides log an error if they
meet. New servers join it as usual.
"""

import errno
import os
import time
from contextlib import closing
from datetime import datetime
from pathlib import Path

from attrs import evolve

from distinv._util.disk.paths import real_path
from distinv._util.disk.permissions import PRIVATE_DIRECTORY
from distinv._util.entropy import random_id
from distinv._util.long_work.progress import report
from distinv.config import Limits, text_name
from distinv.entry import ClusterId, NodeId, Position, Voter, VoterSet
from distinv.errors import ConfigError, StorageError, StoreDamaged
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.contents import read_state
from distinv.inventory.database.file import sync_directory, sync_file
from distinv.inventory.database.read_only import side_file
from distinv.runtime.data_dir.affiliation_file import save_affiliation
from distinv.runtime.maintenance.copies import (
    copy_at_rest,
    copy_in_use,
)
from distinv.runtime.maintenance.rewind import check_until, rewind
from distinv.runtime.maintenance.stores import (
    BackupInfo,
    check_not_outvoted,
    first_problem,
    read_with,
    state_of,
    summarize,
)
from distinv.runtime.snapshots import STORE_FILE
from distinv.server.peers.affiliation import Affiliation
from distinv.storage.api import BaseRecord, IdentityRecord, PromiseRecord, Record, StorageContext
from distinv.storage.journal import journal_storage
from distinv.wire.versions import Since

_NO_LIMITS = (
    "release 0.1 did not record its limits, so the new cluster has the default ones. If you had "
    'changed any, do not start it; see "From 0.1" in docs/reference/upgrade-steps.md'
)


def resolved(data_dir: Path) -> Path:
    """Resolve `data_dir` to an absolute path. Raises ConfigError for the root directory or a
    symlink loop.
    """
    try:
        data_dir.stat()
    except OSError as error:  # `Path.resolve` does not report a loop.
        if error.errno == errno.ELOOP:
            raise ConfigError(f"{data_dir} is a symbolic link loop") from None
    data_dir = Path(real_path(data_dir))
    if not data_dir.name:
        raise ConfigError(f"{data_dir} cannot be a data directory; use a subdirectory")
    return data_dir


def not_mounted(data_dir: Path) -> Path:
    """Return `data_dir`, or raise ConfigError if it is a mount point."""
    if os.path.ismount(data_dir):
        raise ConfigError(
            f"{data_dir} is a mount point and cannot be replaced; use a subdirectory, and first "
            "copy any existing server files into it"
        )
    return data_dir


def create_data_dir(
    store: Path,
    data_dir: Path,
    server_name: str,
    cluster_name: str | None = None,
    *,
    keep_numbers: bool = False,
    until: int | datetime | None = None,
) -> BackupInfo:
    """Create a data directory that contains a copy of `store` and a matching journal.

    The contents are synced to disk, but the parent directory is not.
    """
    name = name_for(store, cluster_name)
    node = random_id()
    voters = VoterSet(name, ClusterId(random_id()), (Voter(node, server_name),))
    data_dir.mkdir(PRIVATE_DIRECTORY, parents=True)
    target = data_dir / STORE_FILE
    info = copy_for_cluster(store, target, voters, keep_numbers=keep_numbers, until=until)
    with closing(journal_storage(StorageContext(data_dir))) as storage:
        storage.recover()
        storage.commit(first_records(node, voters, info.position, info.time_us))
    save_affiliation(data_dir, Affiliation(voters.cluster_id, (node,)))
    sync_directory(data_dir)
    return info


def first_records(node: NodeId, voters: VoterSet, position: Position, time_us: int) -> list[Record]:
    """Return the initial journal records for the first server of a restored cluster."""
    return [
        IdentityRecord(node, voters.cluster_name),
        PromiseRecord(position.ballot),
        BaseRecord(position, time_us, position.index, position.ballot, voters),
    ]


def name_for(store: Path, cluster_name: str | None) -> str:
    """Return the name for a cluster restored from `store`. Raises StorageError or ConfigError."""
    check_not_outvoted(store)
    state = state_of(store)
    if not state.position.index:
        raise StorageError(f"{store} is empty, so there is nothing to restore")
    if cluster_name is not None:
        return text_name("the cluster name", cluster_name, Limits())
    if state.voters is None:
        raise ConfigError(
            f"{store} does not belong to a cluster; specify a cluster name with --cluster"
        )
    return state.voters.cluster_name


def copy_for_cluster(
    store: Path,
    target: Path,
    voters: VoterSet,
    *,
    keep_numbers: bool = False,
    until: int | datetime | None = None,
) -> BackupInfo:
    """Copy and check a store, and assign it to a new cluster. See `restore`."""
    if until is not None:
        if keep_numbers:
            raise ConfigError(
                "--until cannot be combined with --keep-numbers, because the seqs and ids of the "
                "dropped commands would be issued again"
            )
        check_until(read_with(store, read_state), until)
    # A store with a write-ahead log may be open in another process.
    copy = copy_in_use if side_file(store, "-wal").exists() else copy_at_rest
    copy(store, target)
    report("writing to disk")
    sync_file(target)
    problem = read_with(target, first_problem)
    if problem is not None:
        raise StoreDamaged(f"{store} is damaged: {problem}")
    dropped = None
    if until is not None:
        dropped = rewind(target, until)
        # The copy has just passed this check, so a new problem comes from the rewind.
        problem = read_with(target, first_problem)
        if problem is not None:
            raise StorageError(f"{store} cannot be restored to that point: {problem}")
    report("creating the cluster")
    original = read_with(target, read_state).voters
    original_name = "" if original is None else original.cluster_name
    warning = ""
    with closing(StateMachine(str(target))) as machine:
        # Clients may know numbers of dropped commands, or from the old cluster after the backup.
        is_from_cluster = machine.voters is not None
        if dropped is not None or (is_from_cluster and not keep_numbers):
            if machine.seq and machine.cluster_settings.protocol < Since.CLUSTER_SETTINGS:
                warning = _NO_LIMITS
            machine.skip_numbers(time.time_ns() // 1_000)
        machine.begin_cluster(voters)
    return evolve(summarize(target), dropped=dropped, warning=warning, original_name=original_name)
