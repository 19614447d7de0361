"""Read and copy files from a disk that may be failing, with errors that name the right file."""

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from distinv._util.disk.permissions import create_private
from distinv._util.long_work.progress import report
from distinv._util.platforms import positional_io

UNREADABLE = (errno.EIO, errno.EBADMSG)
"""The errors for a bad sector, or for a block that fails the file system's checksum."""
_CHUNK_BYTES = 1 << 20
_SECTOR_BYTES = 512


class Chunk(NamedTuple):
    offset: int
    size_bytes: int
    data: bytes | None
    """The content, or None if the disk cannot read it."""


@contextmanager
def naming(path: Path) -> Iterator[None]:
    """Add `path` to an OSError that names no file, as those of `read` and `write` do not."""
    try:
        yield
    except OSError as error:
        if error.filename is None and error.errno is not None:
            error.filename = str(path)
        raise


def read_chunks(path: Path) -> Iterator[Chunk]:
    """Yield a whole file in order, including its unreadable sectors. Raises OSError."""
    with naming(path), path.open("rb", buffering=0) as file:
        size_bytes = os.fstat(file.fileno()).st_size
        for start in range(0, size_bytes, _CHUNK_BYTES):
            end = min(start + _CHUNK_BYTES, size_bytes)
            chunk = _read(file.fileno(), start, end)
            if chunk.data is not None:
                yield chunk
                continue
            for offset in range(start, end, _SECTOR_BYTES):
                yield _read(file.fileno(), offset, min(offset + _SECTOR_BYTES, end))


def _read(descriptor: int, start: int, end: int) -> Chunk:
    data = b""
    try:
        # A read that reaches a bad sector returns the part before it, and only the next one fails.
        while start + len(data) < end:
            more = positional_io.pread(descriptor, end - start - len(data), start + len(data))
            if not more:
                break
            data += more
    except OSError as error:
        if error.errno not in UNREADABLE:
            raise
        return Chunk(start, end - start, None)
    return Chunk(start, len(data), data)


def copy_readable(source: Path, target: Path) -> list[range]:
    """Copy a file with zeros for its unreadable sectors, and return their byte ranges.

    A new `target` is private.
    """
    unreadable = []
    size_bytes = source.stat().st_size
    create_private(target)
    with naming(target), target.open("wb") as copy:
        for chunk in read_chunks(source):
            end = chunk.offset + chunk.size_bytes
            if chunk.data is None:
                unreadable.append(range(chunk.offset, end))
            copy.write(chunk.data or bytes(chunk.size_bytes))
            report("copying the store", end, size_bytes)
    return unreadable


def copy_file(source: Path, target: Path) -> None:
    """Copy a file. Unlike `shutil.copyfile`, raise an OSError that names only the failing file."""
    if copy_readable(source, target):
        raise OSError(errno.EIO, os.strerror(errno.EIO), str(source))
