"""Merge a write-ahead log that has unreadable sectors into a copy of its store.

SQLite would silently drop every commit after the first bad frame. But a frame is a whole page, and
later commits usually write the same page again. This module therefore copies all readable frames.
A page that stays outdated is damage like any other, which the checksums of the rows reveal.

See sqlite.org/fileformat2.html for the format.
"""

import struct
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

_HEADER = struct.Struct(">8xI4x8s8x")  # page size, salt
_FRAME_HEADER = struct.Struct(">II8s8x")  # page number, size of the store if a commit ends, salt
_DEFAULT_PAGE_BYTES = 4096


class _Frame(NamedTuple):
    page: int
    ends_commit: bool
    salt: bytes
    """A value that changes whenever SQLite starts to overwrite the log from its beginning."""
    content: bytes


def merge_readable_frames(wal: Path, unreadable: Sequence[range], store: Path) -> bool:
    """Write the committed pages of `wal` into `store`. Raises OSError.

    `unreadable` lists the byte ranges of `wal` that are lost. Return whether the last commit is
    certainly among those that were merged.
    """
    salt: bytes | None = None
    page_bytes = _DEFAULT_PAGE_BYTES
    has_header = not _overlaps(range(_HEADER.size), unreadable)
    if has_header:
        with wal.open("rb") as file:
            page_bytes, salt = _HEADER.unpack(file.read(_HEADER.size))
    pending: dict[int, bytes] = {}
    has_last_commit = True
    with store.open("r+b") as target:
        for frame in _frames(wal, page_bytes, unreadable):
            # The lost frame may belong to the last commit, unless a readable commit follows.
            if frame is None:
                has_last_commit = False
                continue
            # If the header is lost, the first readable frame supplies the salt.
            salt = salt or frame.salt
            if frame.salt != salt or not frame.page:
                break  # The rest is left over from before the last checkpoint.
            pending[frame.page] = frame.content
            # Pages wait for their commit, so that an unfinished transaction is never merged.
            if frame.ends_commit:
                for page, content in pending.items():
                    target.seek((page - 1) * page_bytes)
                    target.write(content)
                pending.clear()
                has_last_commit = True
    return has_header and has_last_commit


def _frames(wal: Path, page_bytes: int, unreadable: Sequence[range]) -> Iterator[_Frame | None]:
    """Yield each frame, or None in its place if a part of it is unreadable."""
    frame_bytes = _FRAME_HEADER.size + page_bytes
    with wal.open("rb") as file:
        start = file.seek(_HEADER.size)
        while len(data := file.read(frame_bytes)) == frame_bytes:
            if _overlaps(range(start, start + frame_bytes), unreadable):
                yield None
            else:
                page, store_pages, salt = _FRAME_HEADER.unpack_from(data)
                yield _Frame(page, store_pages > 0, salt, data[_FRAME_HEADER.size :])
            start += frame_bytes


def _overlaps(part: range, others: Sequence[range]) -> bool:
    return any(other.start < part.stop and part.start < other.stop for other in others)
