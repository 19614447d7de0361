"""The `applied` file in a data directory, which names the last log entry that the server applied.

The store file lags by one open transaction, and the journal does not record the commit index. The
server therefore overwrites this file before it replies, so that other processes can tell how much
of the journal is part of its state, even if it hangs or was killed. The file is never synced. After
a power failure it may name an earlier entry, but never an uncommitted one.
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
"""Number of read attempts. A read can overlap a write, which the checksum detects."""


class Mark(NamedTuple):
    index: int  # type: ignore[assignment]  # as in Position
    hash: bytes


class AppliedFile:
    """Writer of the `applied` file. Its shared lock tells readers that the file is current."""

    def __init__(self, data_dir: Path, mark: Mark) -> None:
        """Open the file and write `mark`. Raises StorageError."""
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
        with suppress(OSError):  # Without the lock, readers are merely more cautious.
            fcntl.flock(self._file, fcntl.LOCK_SH | fcntl.LOCK_NB)

    def advance(self, index: int, entry_hash: bytes) -> None:
        """Record an applied entry. Raises StorageError.

        The index never decreases, although a restarted server applies some entries again.
        """
        if index > self._index:
            try:
                os.pwrite(self._file.fileno(), _encode(index, entry_hash), 0)
            except OSError as error:
                raise disk_failure(self._path, error) from error
            self._index = index

    def close(self) -> None:
        self._file.close()


def read_mark(data_dir: Path) -> Mark | None:
    """Return the last applied entry's index and hash, or None if the file is unreadable or missing.

    Earlier releases do not write the file.
    """
    with suppress(OSError, struct.error):
        for _ in range(_TRIES):
            data = (data_dir / APPLIED_FILE).read_bytes()[: _FORMAT.size]
            mark = Mark(*_FORMAT.unpack(data)[:2])
            if data == _encode(*mark):
                return mark
    return None


def has_writer(data_dir: Path) -> bool:
    """Return whether a server process is keeping the file up to date."""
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
