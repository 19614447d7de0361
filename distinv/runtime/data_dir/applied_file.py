"""The `applied` file in a data directory, which names the last log entry that the server applied.

Other processes cannot get this information elsewhere. The store file lacks the changes of the open
transaction, and the journal does not record which entries are committed. The server updates the
`applied` file before it replies to clients, so the file is accurate even if the server hangs or is
killed.

The file is never synced. After a power failure it may name an earlier entry, but never an
uncommitted entry.
"""

import os
import struct
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

from distinv._util import platforms
from distinv._util.disk.descriptors import Descriptor
from distinv._util.disk.permissions import PRIVATE
from distinv._util.field_types import HASH_BYTES
from distinv._util.platforms import positional_io
from distinv.storage.failures import disk_failure

APPLIED_FILE = "applied"
_FORMAT = struct.Struct(f">Q{HASH_BYTES}sI")
_TRIES = 3
"""Maximum number of attempts to read the file.

A read is retried if a concurrent write makes the checksum fail.
"""


class AppliedMark(NamedTuple):
    index: int  # type: ignore[assignment]  # as in Position
    hash: bytes


class AppliedFile:
    """Writes the `applied` file.

    The writer holds a shared lock on the file, so readers can tell that a server is updating it.
    """

    def __init__(self, data_dir: Path, mark: AppliedMark) -> None:
        """Open the file, and record `mark` as the last applied entry. Raises StorageError."""
        self._path = data_dir / APPLIED_FILE
        self._index = -1
        try:
            self._file = Descriptor(self._path, os.O_WRONLY | os.O_CREAT, PRIVATE)
        except OSError as error:
            raise disk_failure(self._path, error) from error
        try:
            self.advance(*mark)
        except BaseException:
            self.close()
            raise
        with suppress(OSError):  # Without the lock, readers are merely more cautious.
            self._file.lock(shared=True)

    @property
    def index(self) -> int:
        """Index of the last applied entry."""
        return self._index

    def advance(self, index: int, entry_hash: bytes) -> None:
        """Record that an entry has been applied. Raises StorageError.

        The recorded index never decreases, even when a restarted server applies earlier entries
        again.
        """
        if index > self._index:
            try:
                positional_io.pwrite(self._file.number, _encode(index, entry_hash), 0)
            except OSError as error:
                raise disk_failure(self._path, error) from error
            self._index = index

    def close(self) -> None:
        self._file.close()


def read_mark(data_dir: Path) -> AppliedMark | None:
    """Return the last applied entry's index and hash, or None if the file is unreadable or missing.

    Earlier releases do not write the file.
    """
    with suppress(OSError, struct.error):
        for _ in range(_TRIES):
            data = (data_dir / APPLIED_FILE).read_bytes()[: _FORMAT.size]
            mark = AppliedMark(*_FORMAT.unpack(data)[:2])
            if data == _encode(*mark):
                return mark
    return None


def applied_index(data_dir: Path) -> int:
    """Return the index of an entry that the server has applied, or 0 if none is known."""
    mark = read_mark(data_dir)
    return 0 if mark is None else mark.index


def has_writer(data_dir: Path) -> bool:
    """Return whether a server process is keeping the file up to date."""
    try:
        with (data_dir / APPLIED_FILE).open("rb") as file:
            platforms.lock_file(file.fileno())
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def _encode(index: int, entry_hash: bytes) -> bytes:
    return _FORMAT.pack(index, entry_hash, crc32(entry_hash, crc32(index.to_bytes(8))))
