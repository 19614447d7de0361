"""Keep other programs from deleting or resetting the write-ahead log of an open store.

SQLite marks a database as open with two POSIX locks. A process loses them when it closes *any*
descriptor of the same file, as it does after `shutil.copy`. The next program that reads the store
then takes itself for the only user: it resets the `-shm` file, and deletes the log when it is done.

This module repeats both locks as open file description locks, which belong to one descriptor.
Only Linux has them. `StoreFile.check_in_place` detects a deleted log on every system.
"""

import os
import struct
import sys
from contextlib import suppress
from typing import NamedTuple

if sys.platform == "linux":
    import fcntl


class _Range(NamedTuple):
    start: int
    size_bytes: int


# Both ranges are part of SQLite's file format; see sqlite.org/walformat.html.
_SHARED_LOCK = _Range(0x4000_0002, 510)
"""A connection must lock this range of the database exclusively to delete the log."""
_IN_USE_LOCK = _Range(128, 1)
"""A connection must lock this range of the `-shm` file exclusively to reset that file."""
_FLOCK = struct.Struct("hhqqi4x")  # type, whence, start, length, process id


class WalGuard:
    """Shared locks on a store and its `-shm` file. The caller owns the two descriptors."""

    def __init__(self, store: int, shared_memory: int) -> None:
        self._process = os.getpid()
        self._locks = [(store, _SHARED_LOCK), (shared_memory, _IN_USE_LOCK)]
        for descriptor, locked in self._locks:
            _set_lock(descriptor, locked, is_held=True)

    def release(self) -> None:
        """Let the last connection merge and delete the log. Calling this again has no effect."""
        if os.getpid() != self._process:
            return  # A forked child shares the locks, and would release them for its parent.
        for descriptor, locked in self._locks:
            _set_lock(descriptor, locked, is_held=False)
        self._locks = []


def forbid_deleting_wal(store: int) -> None:
    """Keep every connection from deleting the log, until this descriptor of the store is closed."""
    _set_lock(store, _SHARED_LOCK, is_held=True)


def _set_lock(descriptor: int, locked: _Range, *, is_held: bool) -> None:
    if sys.platform == "linux" and hasattr(fcntl, "F_OFD_SETLK"):
        kind = fcntl.F_RDLCK if is_held else fcntl.F_UNLCK
        request = _FLOCK.pack(kind, os.SEEK_SET, locked.start, locked.size_bytes, 0)
        with suppress(OSError):  # The store also works on a file system that lacks these locks.
            fcntl.fcntl(descriptor, fcntl.F_OFD_SETLK, request)
