"""Accept a backup only if it continues the last one, so that older backups may be deleted.

Invariant: a file gets the requested name only after it has been accepted. Neither a rejection nor a
crash can therefore leave a file that the next run would take for the last accepted backup.
"""

import shlex
from collections.abc import Callable
from pathlib import Path

from attrs import evolve, frozen

from distinv.errors import StorageError
from distinv.inventory.database.contents import StoreState, read_state
from distinv.inventory.database.copying import check_new, give_name
from distinv.runtime.maintenance.stores import (
    BackupInfo,
    read_with,
    reporting_os_errors,
    state_of,
)


@frozen
class BackupVerdict:
    backup: BackupInfo
    rejection: str = ""
    """Why the backup was not accepted and what to do about it, or "" if it was accepted."""


def back_up_after(
    last: Path | None, path: Path, write: Callable[[Path], BackupInfo]
) -> BackupVerdict:
    """Let `write` create a backup, and name it `path` if it continues the backup `last`.

    `last` is None for a first backup. A rejected file is kept with the suffix `.doubtful`, because
    it may be the only copy of the latest commands. Raises ConfigError or StorageError.
    """
    with reporting_os_errors(path):
        check_new(path)
    backup = write(path.with_name(f"{path.name}.doubtful"))
    if rejection := _rejection(backup, last, path):
        return BackupVerdict(backup, rejection)
    with reporting_os_errors(path):
        give_name(backup.path, path)
        backup.path.unlink(missing_ok=True)
    return BackupVerdict(evolve(backup, path=path))


def _rejection(backup: BackupInfo, last: Path | None, path: Path) -> str:
    # An accepted backup lets the older ones be deleted, so even a note counts. It may say that the
    # source is a stopped server whose cluster kept running.
    if backup.warning or backup.note:
        return "it has a warning. Remove the cause, and take another backup"
    if last is None:
        return ""
    try:
        before = state_of(last)
    except StorageError as error:
        return (
            f"it cannot be compared with the last backup ({error}). Check the path and permissions "
            f"of {last}. If that file is damaged, move it away and follow the backup before it"
        )
    difference = _describe_break(before, read_with(backup.path, read_state))
    if not difference:
        return ""
    command = shlex.join(["mv", str(backup.path), str(path)])
    return (
        f"it does not continue {last}, because {difference}. The source is another shop, or has "
        "lost data. If you restored or recovered it deliberately, accept the new history by making "
        f"this file the last backup: {command}"
    )


def _describe_break(before: StoreState, after: StoreState) -> str:
    if _cluster_id(after) != _cluster_id(before):
        return f"the cluster id has changed from {_cluster_id(before)} to {_cluster_id(after)}"
    if after.seq < before.seq:
        return f"the seq has fallen from {before.seq} to {after.seq}"
    return ""


def _cluster_id(state: StoreState) -> str:
    """Return the id as `distinv status` prints it. An `InventoryStore` has none."""
    if state.voters is None:
        return "none"
    return f"{state.voters.cluster_id:016x}"
