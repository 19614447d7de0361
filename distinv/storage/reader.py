"""Read entries from their locations on disk.

Any thread may read, even during a commit, because commits never modify existing data. Each call
opens and closes its own files, so that deleting a segment frees its disk space.
"""

import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import overload

from attrs import frozen

from distinv.entry import Entry
from distinv.storage.failures import corrupt, read_failure
from distinv.storage.files import Files
from distinv.storage.format import (
    SECTOR_BYTES,
    DamagedError,
    decode_entry,
    extract,
    sectors_spanned,
)
from distinv.storage.index import DiskLocations
from distinv.storage.segments import segment_path

_GAP_BYTES = 64 << 10
"""Largest gap between two entries that are still fetched with a single read.

Reading this many extra bytes costs about as much as another system call and a seek.
"""


def read_entries(
    files: Files, directory: Path, first: int, locations: DiskLocations
) -> list[Entry]:
    """Read the entries at the given locations. The first one has index `first`.

    Raises CorruptLog if an entry is corrupt, and StorageError if it cannot be read.
    """
    entries: list[Entry] = []
    start = 0
    while start < len(locations):
        stop = _end_of_run(locations, start)
        entries += _read_run(files, directory, first + start, locations.part(start, stop))
        start = stop
    return entries


def _end_of_run(locations: DiskLocations, start: int) -> int:
    """Return the end of a run of nearby entries, which can be fetched with one read.

    The run is `locations[start:end]`.
    """
    at = start + 1
    while at < len(locations) and locations.segment(at) == locations.segment(start):
        end_of_previous = locations.file_offset(at - 1) + locations.size_bytes(at - 1)
        if locations.file_offset(at) > end_of_previous + _GAP_BYTES:
            break
        at += 1
    return at


def _read_run(files: Files, directory: Path, first: int, locations: DiskLocations) -> list[Entry]:
    path = segment_path(directory, locations.segment(0))
    final = len(locations) - 1
    start, _ = sectors_spanned(locations.file_offset(0), locations.size_bytes(0))
    _, stop = sectors_spanned(locations.file_offset(final), locations.size_bytes(final))
    origin = start * SECTOR_BYTES
    try:
        descriptor = files.open(path, os.O_RDONLY)
        try:
            data = files.read(descriptor, stop * SECTOR_BYTES - origin, origin)
        finally:
            files.close(descriptor)
    except OSError as error:
        raise read_failure(path, error) from error
    entries = []
    for at in range(len(locations)):
        file_offset = locations.file_offset(at)
        try:
            record = extract(data, file_offset - origin, locations.size_bytes(at))
            entries.append(decode_entry(record, first + at))
        except DamagedError as error:
            raise corrupt(path, file_offset, str(error)) from error
    return entries


@frozen(eq=False)
class StoredEntries(Sequence[Entry]):
    """A view of the log as it was at recovery. Entries are read from disk on demand.

    Later commits do not change the view, but compaction may delete its entries from disk. Any
    access may raise StorageError or CorruptLog.
    """

    _files: Files
    _directory: Path
    _first: int
    _locations: DiskLocations
    _step_bytes: int

    def __len__(self) -> int:
        return len(self._locations)

    @overload
    def __getitem__(self, at: int) -> Entry: ...
    @overload
    def __getitem__(self, at: slice) -> list[Entry]: ...
    def __getitem__(self, at: int | slice) -> Entry | list[Entry]:
        if isinstance(at, slice):
            start, stop, step = at.indices(len(self))
            if step == 1:
                return self._read(start, stop)
            return [self[position] for position in range(start, stop, step)]
        position = range(len(self))[at]
        return self._read(position, position + 1)[0]

    def __iter__(self) -> Iterator[Entry]:
        start = 0
        while start < len(self):
            stop = self._locations.within(start, len(self), self._step_bytes)
            yield from self._read(start, stop)
            start = stop

    def _read(self, start: int, stop: int) -> list[Entry]:
        locations = self._locations.part(start, stop)
        return read_entries(self._files, self._directory, self._first + start, locations)
