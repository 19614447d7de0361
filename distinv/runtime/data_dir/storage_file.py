"""The `storage-name` file, which keeps a server from opening the data of another storage.

A restored directory has no such file, and neither has one that release 2.0 wrote. The file is saved
once a storage has opened the directory.
"""

import os
from pathlib import Path

import msgspec

from distinv.entry import ORIGIN
from distinv.errors import ConfigError
from distinv.runtime.data_dir.applied_file import applied_index
from distinv.runtime.data_dir.own_files import JOURNAL
from distinv.runtime.data_dir.small_files import read_checked_json, save_checked_json
from distinv.storage.tail import read_tail

STORAGE_FILE = "storage-name"


class StorageName(msgspec.Struct, frozen=True):
    name: str
    is_registered: bool
    """False for the Python name of a factory, which may change while the storage stays the same."""


def read_storage(data_dir: Path) -> StorageName | None:
    """Return the directory's storage, or None if the file is missing or damaged."""
    return read_checked_json(data_dir / STORAGE_FILE, StorageName)


def save_storage(data_dir: Path, storage: StorageName) -> None:
    """Replace the file if it names another storage or none. Raises StorageError."""
    if read_storage(data_dir) != storage:
        save_checked_json(data_dir / STORAGE_FILE, storage)


def describe_plugin(data_dir: Path) -> str:
    """Describe the storage plugin that holds the log, or return "" for the journal."""
    saved = read_storage(data_dir)
    if saved is None:
        if applied_index(data_dir) and not os.path.lexists(data_dir / JOURNAL):
            return "a storage plugin (unless its folder 'journal' was deleted)"
        return ""
    # A plugin may be built on the journal.
    if saved.name == JOURNAL or read_tail(data_dir / JOURNAL, ORIGIN).node is not None:
        return ""
    return f"the storage {saved.name!r}"


def wrong_storage(data_dir: Path, chosen: StorageName) -> ConfigError:
    """Return the error for a start with a storage that does not have the directory's log."""
    saved = read_storage(data_dir)
    if saved is None and read_tail(data_dir / JOURNAL, ORIGIN).node is None:
        return ConfigError(
            f"{data_dir} has data, but no log of the storage {chosen.name!r}. Start the server "
            "with the --storage that it used before. If it used the built-in journal, and that "
            f"was deleted, create the empty folder {data_dir / JOURNAL} and start without --storage"
        )
    saved = saved or StorageName(JOURNAL, is_registered=True)
    option = f"--storage {saved.name}" if saved.is_registered else "that factory as `storage=`"
    change = "use `distinv backup` and `distinv restore`"
    if not applied_index(data_dir):
        change = "use an empty directory, because this one has no stock yet"
    return ConfigError(
        f"{data_dir} belongs to the storage {saved.name!r}, not to {chosen.name!r}; start the "
        f"server with {option}. To change the storage, {change}"
    )
