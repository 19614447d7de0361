"""File descriptors and locks that end with their owner, and that forked children do not keep.

A lock belongs to all copies of its descriptor. A plain descriptor would therefore keep a file
locked for as long as any forked worker lives. A copy of a server's socket would likewise keep its
port open, and so hide the server's end from its peers.
"""

import os
import socket
from contextlib import suppress
from pathlib import Path
from weakref import WeakSet, WeakValueDictionary

from distinv._util import platforms
from distinv._util.concurrency.forks import process_key
from distinv._util.platforms import positional_io

_CLOSED = -1
_PID_BYTES_MAX = 32

_descriptors: WeakSet[Descriptor] = WeakSet()
_sockets: WeakSet[socket.socket] = WeakSet()
_lockers: WeakValueDictionary[tuple[int, int], Descriptor] = WeakValueDictionary()
"""The descriptor that locked a file last, by the file's device and inode."""


class Descriptor:
    """An open file, which is also closed when it is dropped, and in a forked child."""

    number = _CLOSED
    _locked_by: int | None = None
    """The `process_key` of the process that took the lock."""

    def __init__(self, path: Path | str, flags: int, mode: int = 0o600) -> None:
        """Open the file, or raise OSError."""
        _descriptors.add(self)
        self.number = platforms.open_file(path, flags, mode)

    def __del__(self) -> None:
        self.close()

    def close(self) -> None:
        """Release the lock and the file. Calling this again has no effect."""
        number = self.number
        if number == _CLOSED:
            return
        if self.holds_lock:
            platforms.unlock_copies(number)  # A new child may not have closed its copy yet.
        self._locked_by = None
        self.number = _CLOSED
        os.close(number)

    @property
    def holds_lock(self) -> bool:
        return self._locked_by == process_key()

    def lock(self, *, shared: bool = False) -> None:
        """Lock the file until it is closed. For the errors, see `platforms.lock_file`."""
        platforms.lock_file(self.number, shared=shared)
        self._locked_by = process_key()
        _lockers[self._identity()] = self

    def record_holder(self) -> None:
        """Replace the file's content with the id of this process. Raises OSError."""
        os.ftruncate(self.number, 0)
        positional_io.pwrite(self.number, b"%d\n" % os.getpid(), 0)

    def is_locked_by_this_process(self) -> bool:
        """Return whether any descriptor of this process has locked the file.

        The recorded id cannot tell, because a process in another container may have the same one.
        """
        locker = _lockers.get(self._identity())
        return locker is not None and locker.holds_lock

    def describe_holder(self) -> str:
        """Name the process that has locked the file, as in "(pid 7), in this process"."""
        if self.is_locked_by_this_process():
            return f"(pid {os.getpid()}), in this process"
        try:
            pid = int(positional_io.pread(self.number, _PID_BYTES_MAX, 0))
        except OSError, ValueError:
            return "(pid unknown)"
        if pid == os.getppid():
            return f"(pid {pid}), in the parent of this process"
        return f"(pid {pid})"

    def _identity(self) -> tuple[int, int]:
        status = os.fstat(self.number)
        return status.st_dev, status.st_ino


def close_in_forked_child(opened: socket.socket) -> None:
    """Make every child that is forked from now on close its copy of the socket."""
    _sockets.add(opened)


def _close_inherited() -> None:
    for descriptor in list(_descriptors):
        with suppress(OSError):
            descriptor.close()
    for opened in list(_sockets):
        with suppress(OSError):
            os.close(opened.detach())  # While uvloop watches a socket, `close` has no effect.


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_inherited)
