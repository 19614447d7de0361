"""The file operations that the journal uses, gathered here so that tests can inject faults.

The methods raise only OSError. They never retry, because a failed sync must stay failed.
"""

import errno
import os
from contextlib import suppress
from pathlib import Path

from distinv._util import platforms
from distinv._util.disk.durable import sync_descriptor, sync_path
from distinv._util.disk.permissions import PRIVATE_DIRECTORY
from distinv._util.platforms import positional_io

_ZEROS = bytes(64 << 10)
"""Linux caches a file in units as large as its writes, and a large unit slows down each sync."""


class Unreadable(OSError):
    """The disk cannot read a part of a file. Unlike a failed write, this is just damage."""


class Files:
    """The real file system."""

    def make_directory(self, path: Path) -> None:
        """Durably create the private directory `path` and any missing parents."""
        self.make_parents(path)
        self._make(path, PRIVATE_DIRECTORY)

    def make_parents(self, path: Path) -> None:
        """Durably create the missing parents of `path`. Other users may need them too."""
        if not path.parent.exists():
            self.make_parents(path.parent)
            self._make(path.parent, 0o777)

    def _make(self, path: Path, mode: int) -> None:
        path.mkdir(mode, exist_ok=True)
        self.sync_directory(path)
        with suppress(PermissionError):  # If we cannot open the parent, we did not create it.
            self.sync_directory(path.parent)

    def open(self, path: Path, flags: int) -> int:
        return platforms.open_file(path, flags, 0o600)

    def close(self, descriptor: int) -> None:
        os.close(descriptor)

    def write(self, descriptor: int, data: bytes, offset: int) -> None:
        """Write all of `data` at `offset`."""
        written = positional_io.pwrite(descriptor, data, offset)
        while written < len(data):
            written += positional_io.pwrite(descriptor, data[written:], offset + written)

    def write_zeros(self, descriptor: int, offset: int, end: int) -> None:
        """Fill `offset..end` with zeros, so that the disk blocks are really allocated."""
        while offset < end:
            size = min(len(_ZEROS), end - offset)
            self.write(descriptor, _ZEROS[:size], offset)
            offset += size

    def read(self, descriptor: int, size_bytes: int, offset: int) -> bytes:
        """Read `size_bytes` at `offset`. Returns fewer only at the end of the file."""
        chunks = []
        while size_bytes > 0:
            try:
                chunk = positional_io.pread(descriptor, size_bytes, offset)
            except OSError as error:
                if error.errno == errno.EIO:
                    raise Unreadable(error.errno, error.strerror) from error
                raise
            if not chunk:
                break
            chunks.append(chunk)
            offset += len(chunk)
            size_bytes -= len(chunk)
        return b"".join(chunks)

    def sync_data(self, descriptor: int) -> None:
        """Make the file's content durable. Its size must already be durable."""
        sync_descriptor(descriptor, data_only=True)

    def sync(self, descriptor: int) -> None:
        """Make the file's content and size durable."""
        sync_descriptor(descriptor)

    def sync_directory(self, path: Path) -> None:
        """Make a directory's entries durable."""
        sync_path(path)

    def read_durable(self, path: Path) -> bytes:
        """Read a whole file from the disk rather than from the page cache.

        First sync any data that a killed process left in the cache, so that it is safe to rely on.
        Then drop the cache, because after a failed sync it may hold data that never reached the
        disk (Rebello et al., ATC 2020).
        """
        descriptor = self.open(path, platforms.SYNC_ACCESS)
        try:
            self.sync(descriptor)
            if hasattr(os, "posix_fadvise"):
                os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
            return self.read(descriptor, os.fstat(descriptor).st_size, 0)
        finally:
            self.close(descriptor)

    def read_from_disk(self, path: Path, size_bytes: int) -> bytes:
        """Read the start of a file, which must be synced, bypassing the page cache if possible."""
        descriptor = self.open(path, os.O_RDONLY)
        try:
            if hasattr(os, "posix_fadvise"):
                os.posix_fadvise(descriptor, 0, size_bytes, os.POSIX_FADV_DONTNEED)
            return self.read(descriptor, size_bytes, 0)
        finally:
            self.close(descriptor)

    def identity(self, file: str | int) -> tuple[int, int] | None:
        """Return the inode and device of a path or descriptor, or None if there is no such file."""
        try:
            found = os.stat(file)
        except FileNotFoundError, NotADirectoryError:
            return None
        return found.st_ino, found.st_dev

    def replace(self, source: Path, target: Path) -> None:
        platforms.replace(source, target)

    def remove(self, path: Path) -> None:
        """Remove a file if it exists."""
        path.unlink(missing_ok=True)

    def names(self, path: Path) -> list[str]:
        return sorted(os.listdir(path))
