"""Read the last entries of a journal without its lock, while its server may be writing.

Unlike `scan`, this verifies only the hash chain of the entries that it returns.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from attrs import frozen

from distinv._util.durable import sync_descriptor
from distinv.entry import Entry, Position, follows
from distinv.storage.api import EntryRecord, IdentityRecord, TruncateRecord
from distinv.storage.files import Files
from distinv.storage.format import (
    DamagedError,
    OpeningRecord,
    StoredRecord,
    UnknownVersionError,
    check_file_head,
    decode_records,
    next_written,
    read_sector_head,
    read_write,
)
from distinv.storage.segments import segment_numbers, segment_path


@frozen
class Tail:
    entries: tuple[Entry, ...]
    """Consecutive entries. The newest ones may not be committed yet."""
    node: int | None
    """Id of the server that owns the journal."""
    error: Exception | None
    """The error that occurred while reading, if any. Some entries may then be missing.

    The error need not mean corruption, because the server may be in the middle of a write.
    """


def read_tail(directory: Path, after: Position) -> Tail:
    """Return the readable entries that follow `after` in the journal in `directory`."""
    records: list[StoredRecord] = []
    error: Exception | None = None
    try:
        # Read the newest segment first: once a segment is in use, earlier ones no longer change.
        for number in reversed(segment_numbers(Files(), directory)):
            earlier: list[StoredRecord] = []
            try:
                earlier.extend(_records(segment_path(directory, number), number))
            except (DamagedError, UnknownVersionError) as damage:
                error = damage
            records[:0] = earlier
            first = earlier[0] if earlier else None
            if isinstance(first, OpeningRecord) and first.before.index <= after.index:
                break
    except OSError as os_error:
        error = os_error
    node, entries = None, list[Entry]()
    for record in records:
        if isinstance(record, OpeningRecord | IdentityRecord):
            node = record.node
        elif isinstance(record, TruncateRecord):
            del entries[max(0, record.index - after.index) :]
        elif isinstance(record, EntryRecord) and follows(
            entries[-1].position if entries else after, (record.entry,)
        ):
            entries.append(record.entry)
    return Tail(tuple(entries), node, error)


def _records(path: Path, number: int) -> Iterator[StoredRecord]:
    """Yield the records of a segment's complete writes."""
    with path.open("rb") as file:
        data = file.read()
        with suppress(OSError):  # The sync may fail on a read-only file system.
            sync_descriptor(file.fileno())  # The server may not have synced its last write.
    check_file_head(data, number)
    sector = next_written(data, 1)
    while sector is not None:
        head = read_sector_head(data, sector)
        write = read_write(data, sector, head) if head and head.part == 0 else None
        if write is not None:
            yield from (stored.record for stored in decode_records(write.body))
        sector = next_written(data, sector + (1 if write is None else write.sectors))
