"""Back up a data directory or a store's file. `download` backs up a cluster over the network."""

from functools import partial
from pathlib import Path

from attrs import evolve

from distinv._util.disk.paths import real_path
from distinv.errors import ConfigError, StorageError
from distinv.inventory.database.backup import write_backup
from distinv.inventory.database.contents import read_state
from distinv.runtime.maintenance.backlog import read_backlog
from distinv.runtime.maintenance.copies import (
    copy_in_use,
    publish,
    staging,
)
from distinv.runtime.maintenance.doubts import Freshness, warn_if_empty, with_warning
from distinv.runtime.maintenance.new_cluster import resolved
from distinv.runtime.maintenance.recovery import check_not_interrupted
from distinv.runtime.maintenance.stores import (
    BackupInfo,
    check_file,
    read_with,
    reporting_os_errors,
    store_in,
    summarize,
)
from distinv.runtime.snapshots import STORE_FILE


def back_up(data_dir: Path, path: Path) -> BackupInfo:
    """Copy a server's store to the file `path`. The server may be running.

    The backup contains everything that the server had applied at the time of the call, and nothing
    uncommitted. If acknowledged commands may be missing, the result's `warning` says why. The
    backup is checked before it gets its final name.

    Memory use depends on the catalog and the open reservations, but not on the history. Temporary
    copies go into a `.distinv-scratch-…` directory next to `path`. Other runs remove such
    directories unless they are locked, so do not mount a shared NFS target with `nolock`.

    Raises:
        ConfigError: `path` exists, or `data_dir` contains no store.
        StorageError: The store is empty or damaged, or the copy failed.
    """
    with reporting_os_errors(path):
        check_not_interrupted(data_dir)
        store = store_in(data_dir)
        if Path(real_path(path.parent)).is_relative_to(resolved(data_dir)):
            raise ConfigError(
                f"{path} is inside the server's data directory; choose a path outside it"
            )
        freshness = Freshness.of(data_dir)
        backlog = read_backlog(data_dir)
        # A new server's store has no voters until its first flush. If the backlog cannot supply
        # them either, there is nothing to back up yet.
        if not backlog.entries and read_with(store, read_state).voters is None:
            raise StorageError(f"{store} is still empty; try again in a moment")
        with staging(path) as copy:
            copy_in_use(store, copy)
            try:
                backlog.apply_to(copy)
            finally:  # If applying failed, the likely cause is damage, so report that.
                check_file(copy, store, "cannot be backed up")
            info = warn_if_empty(with_warning(summarize(copy), backlog.warning))
            publish(copy, path)
    return evolve(freshness.warn_if_old(info), path=path)


def back_up_store(store: Path, path: Path) -> BackupInfo:
    """Copy the file of an `InventoryStore` to the file `path`. A process may have the store open.

    Raises:
        ConfigError: `path` exists, or `store` is missing or belongs to a server.
        StorageError: The store is damaged, or the copy failed.
    """
    with reporting_os_errors(store):
        if store.is_dir():
            raise ConfigError(f"{store} is a directory; for a server's data, use --data {store}")
        if not store.exists():
            raise ConfigError(f"the store {store} does not exist")
        if store.name == STORE_FILE and store.with_name("journal").is_dir():
            raise ConfigError(
                f"{store} belongs to a server, whose latest commands may be only in its journal; "
                f"use --data {store.parent}"
            )
    write_backup(store, partial(copy_in_use, store), path)
    return warn_if_empty(summarize(path))
