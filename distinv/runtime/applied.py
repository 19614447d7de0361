"""The file `applied` in a data directory: the last log entry that the server has applied.

The store's file lags behind by one open transaction, and the journal does not record what is
committed. So the server overwrites this file before it replies, and other processes can tell how
much of the journal belongs to its state, even if it hangs or was killed. The file is never synced:
after a power failure it may name an earlier entry, but never an uncommitted one.
"""

from __future__ import annotations

import os
import struct
import sys
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

from distinv._util.field_types import HASH_BYTES
from distinv.storage.failures import disk_failure

if sys.platform != "win32":
    import fcntl

APPLIED_FILE = "applied"
_FORMAT = struct.Struct(f">Q{HASH_BYTES}sI")
_TRIES = 3
"""A read can overlap a write; the checksum shows it."""


class Mark(NamedTuple):
    index: int  # type: ignore[assignment]  # as in Position
    hash: bytes


class AppliedFile:
    """The writer. It holds a shared lock, which tells readers that the file is up to date."""

    def __init__(self, data_dir: Path, mark: Mark) -> None:
        """Raises StorageError."""
        self._path = data_dir / APPLIED_FILE
        self._index = -1
        try:
            self._file = open(  # noqa: SIM115
                os.open(self._path, os.O_WRONLY | os.O_CREAT, 0o644), "wb", buffering=0
            )
        except OSError as error:
            raise disk_failure(self._path, error) from error
        try:
            self.advance(*mark)
        except BaseException:
            self.close()
            raise
        with suppress(OSError):  # without the lock, readers only become more cautious
            fcntl.flock(self._file, fcntl.LOCK_SH | fcntl.LOCK_NB)

    def advance(self, index: int, entry_hash: bytes) -> None:
        """Never goes back: a restarted server applies some entries again. Raises StorageError."""
        if index > self._index:
            try:
                os.pwrite(self._file.fileno(), _encode(index, entry_hash), 0)
            except OSError as error:
                raise disk_failure(self._path, error) from error
            self._index = index

    def close(self) -> None:
        self._file.close()


def read_mark(data_dir: Path) -> Mark | None:
    """None if the file is unreadable or missing. Earlier releases do not write it."""
    with suppress(OSError, struct.error):
        for _ in range(_TRIES):
            data = (data_dir / APPLIED_FILE).read_bytes()[: _FORMAT.size]
            mark = Mark(*_FORMAT.unpack(data)[:2])
            if data == _encode(*mark):
                return mark
    return None


def has_writer(data_dir: Path) -> bool:
    """Whether a server process keeps the file up to date."""
    if sys.platform == "win32":
        return False
    try:
        with (data_dir / APPLIED_FILE).open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def _encode(index: int, entry_hash: bytes) -> bytes:
    return _FORMAT.pack(index, entry_hash, crc32(entry_hash, crc32(index.to_bytes(8))))
