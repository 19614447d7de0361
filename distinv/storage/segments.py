"""Naming, preallocation, scrubbing and removal of segment files."""

import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

from attrs import define

from distinv._util import platforms
from distinv.storage.files import Files, Unreadable
from distinv.storage.format import SECTOR_BYTES, encode_file_head

_NAME = re.compile(r"(\d{10})\.segment")
_UNFINISHED = "next.unfinished"
SEGMENT_BYTES_MAX = 1 << 32
"""Maximum size of a segment. The in-memory index stores file offsets in 32 bits."""


@define
class Segment:
    """A segment open for writing."""

    number: int
    path: Path
    descriptor: int
    size_bytes: int
    identity: tuple[int, int] | None
    """Identity of the open file; see `Files.identity`."""
    sector: int = 1
    """The sector at which the next write starts. Sector 0 holds the file head."""

    @property
    def sectors_left(self) -> int:
        return self.size_bytes // SECTOR_BYTES - self.sector

    @property
    def is_half_used(self) -> bool:
        return 2 * self.sector * SECTOR_BYTES >= self.size_bytes


class Written(NamedTuple):
    """The size and CRC-32 of a segment's written part, against which the scrub checks the file."""

    size_bytes: int
    checksum: int

    @classmethod
    def of(cls, content: bytes) -> Written:
        return cls(len(content), crc32(content))

    def extended(self, content: bytes) -> Written:
        return Written(self.size_bytes + len(content), crc32(content, self.checksum))


def is_unchanged(files: Files, path: Path, written: Written) -> bool:
    """Return whether the disk still has the written part of a segment. Raises OSError."""
    try:
        return Written.of(files.read_from_disk(path, written.size_bytes)) == written
    except FileNotFoundError, Unreadable:
        return False


def is_segment_file(name: str) -> bool:
    """Return whether a journal creates a file of this name."""
    return name == _UNFINISHED or _NAME.fullmatch(name) is not None


def segment_path(directory: Path, number: int) -> Path:
    return directory / f"{number:010d}.segment"


def segment_numbers(files: Files, directory: Path) -> list[int]:
    """Return the numbers of the segments in `directory`, oldest first."""
    matches = (_NAME.fullmatch(name) for name in files.names(directory))
    return sorted(int(match[1]) for match in matches if match)


def open_segment(files: Files, directory: Path, number: int, sector: int) -> Segment:
    """Open an existing segment to continue writing at `sector`."""
    path = segment_path(directory, number)
    descriptor = files.open(path, os.O_RDWR)
    size_bytes = os.fstat(descriptor).st_size
    return Segment(number, path, descriptor, size_bytes, files.identity(descriptor), sector)


def prepare_segment(
    files: Files, directory: Path, number: int, size_bytes: int, first_write: bytes = b""
) -> Segment:
    """Durably create a segment, replacing any unused one with the same number.

    The segment is filled with zeros after `first_write`.

    The file is renamed into place once it is complete, so every segment has its head and its full
    size. On failure, removes the partial file and raises OSError.
    """
    path, unfinished = segment_path(directory, number), directory / _UNFINISHED
    descriptor = files.open(unfinished, os.O_RDWR | os.O_CREAT | os.O_TRUNC)
    try:
        content = encode_file_head(number, size_bytes) + first_write
        files.write(descriptor, content, 0)
        files.write_zeros(descriptor, len(content), size_bytes)
        files.sync(descriptor)
        files.replace(unfinished, path)
        files.sync_directory(directory)
    except BaseException:
        files.close(descriptor)
        remove_unfinished(files, directory)
        raise
    identity = files.identity(descriptor if platforms.RENAME_KEEPS_IDENTITY else str(path))
    return Segment(number, path, descriptor, size_bytes, identity)


def drop_segments(files: Files, directory: Path, numbers: Iterable[int]) -> None:
    """Unlink these segments, oldest first, syncing the directory after each one.

    A crash therefore cannot leave a gap between the remaining segments. Raises OSError.
    """
    for number in numbers:
        files.remove(segment_path(directory, number))
        files.sync_directory(directory)


def remove_unfinished(files: Files, directory: Path) -> None:
    """Remove a partly created segment that a crash left over."""
    files.remove(directory / _UNFINISHED)
