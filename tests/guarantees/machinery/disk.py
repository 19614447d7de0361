"""A disk that keeps only what was synced when the power fails.

A file keeps the content that it had at its last sync, and a directory keeps the names that it had
at its last sync. This is the least that a real disk may keep.
"""

import os
import shutil
import sqlite3
import stat
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from distinv.runtime.storage_thread import Committer
from distinv.storage.api import Record

type Image = "dict[str, bytes | Image]"
"""The files and folders in a directory, by name."""

_SYNCHRONOUS_FULL = 2


class _Name(NamedTuple):
    inode: int
    is_directory: bool


class Disk:
    """Records the syncs of this process, in place of the operating system."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self.before_each_sync: Callable[[], object] = lambda: None
        self._contents: dict[int, bytes] = {}
        self._names: dict[int, dict[str, _Name]] = {}
        self._pins: dict[int, int] = {}
        self._databases: dict[str, sqlite3.Connection] = {}
        self._connect = sqlite3.connect
        patch.setattr(os, "fsync", self._sync)
        patch.setattr(os, "fdatasync", self._sync, raising=False)
        patch.setattr(sqlite3, "connect", self._connect_and_record)

    def close(self) -> None:
        for descriptor in self._pins.values():
            os.close(descriptor)

    def synced_content(self, file: Path) -> bytes:
        return self._contents.get(file.stat().st_ino, b"")

    def image(self, directory: Path) -> Image:
        """Return what a power failure at this moment would leave in a directory."""
        return self._image(directory.stat().st_ino)

    def restore(self, directory: Path, image: Image) -> None:
        """Replace the content of a directory, whose files must be closed, with an image."""
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir()
        for name, content in image.items():
            if isinstance(content, bytes):
                (directory / name).write_bytes(content)
                self._sync_path(directory / name)
            else:
                self.restore(directory / name, content)
        self._sync_path(directory)

    def count_syncs_of_sqlite(self, database: Path) -> None:
        """Treat an open database as synced if SQLite has been told to sync every commit.

        Python cannot observe the syncs that SQLite makes.
        """
        [synchronous] = self._databases[str(database)].execute("PRAGMA synchronous").fetchone()
        if synchronous >= _SYNCHRONOUS_FULL:
            self._sync_path(database)
            with suppress(FileNotFoundError):
                self._sync_path(Path(f"{database}-wal"))

    def _connect_and_record(self, path: Any, *arguments: Any, **options: Any) -> Any:
        connection = self._connect(path, *arguments, **options)
        # The connection that writes is the first one, and stays open.
        if not _is_open(self._databases.get(str(path))):
            self._databases[str(path)] = connection
        return connection

    def _sync_path(self, path: Path) -> None:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            self._sync(descriptor)
        finally:
            os.close(descriptor)

    def _sync(self, descriptor: int) -> None:
        self.before_each_sync()
        status = os.fstat(descriptor)
        self._pin(descriptor, status.st_ino)
        if stat.S_ISDIR(status.st_mode):
            with os.scandir(descriptor) as entries:
                names = {entry.name: _Name(entry.inode(), entry.is_dir()) for entry in entries}
            self._names[status.st_ino] = names
        else:
            self._contents[status.st_ino] = _read(descriptor, status.st_size)

    def _pin(self, descriptor: int, inode: int) -> None:
        """Keep a new file from getting the inode of a deleted one, and thereby its content."""
        if inode not in self._pins:
            self._pins[inode] = os.open(f"/proc/self/fd/{descriptor}", os.O_PATH)

    def _image(self, inode: int) -> Image:
        image: Image = {}
        for name, entry in self._names.get(inode, {}).items():
            if entry.is_directory:
                image[name] = self._image(entry.inode)
            else:
                image[name] = self._contents.get(entry.inode, b"")
        return image


class StalledCommitter:
    """Holds back a server's writes to its log, like a sync that does not return."""

    is_blocking = False

    def __init__(self, committer: Committer, done: Callable[[int], None]) -> None:
        self._committer = committer
        self._done = done
        self._writes: list[tuple[int, Sequence[Record]]] = []

    def submit(self, write_id: int, records: Sequence[Record]) -> bool:
        self._writes.append((write_id, records))
        return False

    def resume(self) -> Committer:
        """Complete the pending writes, and return the original committer."""
        for write_id, records in self._writes:
            if self._committer.submit(write_id, records):
                self._done(write_id)
        return self._committer

    def close(self) -> None:
        self._committer.close()


def _read(descriptor: int, size: int) -> bytes:
    # Closing a second descriptor would release SQLite's locks, so avoid opening one.
    try:
        return os.pread(descriptor, size, 0)
    except OSError:  # The file is open only for writing.
        return Path(f"/proc/self/fd/{descriptor}").read_bytes()


def _is_open(connection: sqlite3.Connection | None) -> bool:
    if connection is None:
        return False
    try:
        return connection.total_changes >= 0
    except sqlite3.ProgrammingError:
        return False
