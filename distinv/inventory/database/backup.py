"""Back up a store that has no journal, whether or not a process has it open."""

from collections.abc import Callable
from pathlib import Path

from distinv.errors import StoreDamaged
from distinv.inventory.database.contents import Database, read_state
from distinv.inventory.database.copying import publish, staging
from distinv.inventory.database.file_errors import reporting_os_errors
from distinv.inventory.database.inspection import find_damage, read_with
from distinv.inventory.state.digest import stock_digest
from distinv.model import Digest


def write_backup(store: Path, copy_to: Callable[[Path], None], path: Path) -> Digest:
    """Let `copy_to` copy `store`, check the copy, and publish it as `path`.

    Raises ConfigError if `path` cannot be created, or StorageError.
    """
    with reporting_os_errors(path), staging(path) as copy:
        copy_to(copy)
        if (problem := find_damage(copy, store)) is not None:
            raise StoreDamaged(
                f"{store} is damaged and cannot be backed up ({problem}). Keep the files, and run "
                "`distinv salvage` or restore a backup"
            )
        digest = read_with(copy, _digest)
        publish(copy, path)
    return digest


def _digest(database: Database) -> Digest:
    return Digest(read_state(database).seq, stock_digest(database))
