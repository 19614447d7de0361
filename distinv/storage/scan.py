"""A read-only scan that verifies every sector of a journal.

See `distinv.storage.format` for how a torn write is distinguished from corruption.

A crash during compaction can leave obsolete segments on disk. If the log cannot be rebuilt from the
oldest segment, the scan starts again from the next one. A final check makes sure that the skipped
segments held no entries that are still needed.
"""

from pathlib import Path
from typing import NamedTuple

from attrs import define, field

from distinv.entry import NO_HASH, Position
from distinv.errors import CorruptLog
from distinv.storage.api import Record
from distinv.storage.failures import corrupt, read_failure, unknown_format
from distinv.storage.files import Files
from distinv.storage.format import (
    FORMAT_VERSION,
    SECTOR_BYTES,
    DamagedError,
    OpeningRecord,
    SectorHead,
    Stored,
    StoredWrite,
    UnknownVersionError,
    check_file_head,
    decode_records,
    hash_of_write,
    next_written,
    read_sector_head,
    read_write,
    record_offset,
)
from distinv.storage.index import InconsistentRecordError, JournalState, position_of
from distinv.storage.reader import read_entries
from distinv.storage.segments import Written, segment_numbers, segment_path


class TornWrite(NamedTuple):
    segment: int
    sector: int
    number: int


@define
class Scan:
    """The result of a scan: the journal's state, and where to continue writing."""

    oldest: int = 0
    """Number of the oldest segment on disk, or 0 if there is none."""
    state: JournalState = field(factory=JournalState)
    last_number: int = 0
    """Number of the last complete write, or 0 if there is none."""
    last_hash: bytes = NO_HASH
    highest_number: int = 0
    """The highest write number, including torn writes, since numbers are never reused."""
    segment: int = 0
    """The segment in which to continue writing, or 0 if there is none."""
    sector: int = 1
    """The sector at which to continue writing.

    If the segment has an old format, this is the end of the segment, so nothing is appended to it.
    """
    is_opened: bool = False
    """Whether the current segment has a complete write."""
    unused: int = 0
    """Number of an empty segment at the end of the journal, or 0 if there is none.

    Segments in an older format do not count.
    """
    torn: TornWrite | None = None
    """The incomplete write at the end of the journal, or None if the last write is complete."""
    written: dict[int, Written] = field(factory=dict)
    """The written part of each segment that was read, by its number."""


def scan(files: Files, directory: Path) -> Scan:
    """Read and verify the journal in `directory`. Raises CorruptLog, StorageError."""
    numbers = segment_numbers(files, directory)
    if not numbers:
        return Scan()
    for expected, number in enumerate(numbers, numbers[0]):
        if number != expected:
            raise corrupt(segment_path(directory, expected), 0, "the file is missing")
    for first in numbers:
        try:
            found = _Scanner(files, directory, first).run(numbers[-1])
        except _WrongStartError:
            continue
        found.oldest = numbers[0]
        return found
    raise _beginning_missing(directory, numbers[0], "the beginning of the log")


def _beginning_missing(directory: Path, oldest: int, what: str) -> CorruptLog:
    path = segment_path(directory, max(1, oldest - 1))
    return corrupt(path, 0, f"the file is missing, so the journal lacks {what}")


class _WrongStartError(Exception):
    """The scan found an inconsistency, possibly because it started at the wrong segment."""


@define
class _Scanner:
    files: Files
    directory: Path
    oldest: int
    """The first segment to read."""
    found: Scan = field(factory=Scan)
    segment: int = 0

    def run(self, newest: int) -> Scan:
        for number in range(self.oldest, newest + 1):
            path = segment_path(self.directory, number)
            self.segment = number
            try:
                data = self.files.read_durable(path)
                self.read_segment(data)
            except OSError as error:
                raise read_failure(path, error) from error
            except UnknownVersionError as error:
                raise unknown_format(path, error.version) from error
            except DamagedError as error:
                raise corrupt(path, error.sector * SECTOR_BYTES, str(error)) from error
        self.check_beginning()
        return self.found

    def check_beginning(self) -> None:
        """Raise CorruptLog if entries are missing at the start of the log and were not
        compacted.
        """
        state, found = self.found.state, self.found
        # Segment 1 is deleted only after a later one has a write, so some write must remain.
        if self.oldest > 1 and not found.last_number:
            what = "all of its records"
        elif not state.is_anchored:
            what = f"entries {position_of(state.base).index + 1}..{state.origin.index}"
        else:
            return
        raise _beginning_missing(self.directory, self.oldest, what)

    def read_segment(self, data: bytes) -> None:
        version = check_file_head(data, self.segment)
        sector = next_written(data, 1)
        found = self.found
        if sector is None:
            # The segment is preallocated and still empty. It can be used only if it has the current
            # format, and it becomes the place to write only if no earlier segment is.
            if version == FORMAT_VERSION:
                found.unused = self.segment
                found.segment = found.segment or self.segment
            return
        found.segment, found.is_opened, found.unused = self.segment, False, 0
        while sector is not None:
            found.sector = sector + self.read_at(data, sector)
            sector = next_written(data, found.sector)
        found.written[self.segment] = Written.of(data[: found.sector * SECTOR_BYTES])
        # A segment in an older format counts as full, so that the next commit starts a new one.
        if version != FORMAT_VERSION:
            found.sector = len(data) // SECTOR_BYTES

    def read_at(self, data: bytes, sector: int) -> int:
        """Process the write that starts at `sector`, and return the number of sectors consumed."""
        head = read_sector_head(data, sector)
        assert head is not None, "the caller must skip sectors that are all zeros"
        self.check_head(head, sector)
        write = read_write(data, sector, head) if head.part == 0 else None
        if write is None:
            self.found.torn = TornWrite(self.segment, sector - head.part, head.number)
            self.found.highest_number = head.number
            return 1
        self.take(write, sector)
        return write.sectors

    def check_head(self, head: SectorHead, sector: int) -> None:
        """Raise DamagedError if the sector's header is inconsistent with the writes read so far."""
        found = self.found
        if head.previous != found.last_number and not self.follows_what_was_dropped():
            raise DamagedError(
                sector,
                f"write {head.previous} is incomplete or missing, but write {head.number} "
                "depends on it",
            )
        # Write numbers only increase. A number may repeat only in the further sectors of a torn
        # write, which are read one at a time.
        known = found.torn == TornWrite(self.segment, sector - head.part, head.number)
        if head.number <= found.highest_number and not known:
            raise DamagedError(sector, f"this sector of write {head.number} is in the wrong place")

    def follows_what_was_dropped(self) -> bool:
        """Return whether earlier writes may be missing because old segments were deleted."""
        return self.oldest > 1 and not self.found.last_number

    def take(self, write: StoredWrite, sector: int) -> None:
        """Verify a complete write and apply its records."""
        found = self.found
        stored = self.records_of(write, sector)
        previous_hash = self.check_opening(stored[0], sector)
        number, previous = write.head.number, write.head.previous
        if hash_of_write(previous_hash, number, previous, write.body) != write.hash:
            raise DamagedError(sector, f"write {number} breaks the hash chain")
        self.apply(stored, sector)
        found.last_number, found.last_hash = number, write.hash
        found.highest_number = number
        found.is_opened, found.torn = True, None

    def records_of(self, write: StoredWrite, sector: int) -> list[Stored]:
        stored: list[Stored] = []
        try:
            stored.extend(decode_records(write.body))
        except DamagedError as error:
            offset = stored[-1].offset + stored[-1].size_bytes if stored else 0
            file_offset = record_offset(sector, offset)
            raise DamagedError(file_offset // SECTOR_BYTES, str(error)) from error
        if not stored:
            raise DamagedError(sector, "a write contains no records")
        return stored

    def check_opening(self, first: Stored, sector: int) -> bytes:
        """Validate the segment's opening record, and return the previous write's hash."""
        found, record = self.found, first.record
        if not isinstance(record, OpeningRecord):
            if found.is_opened:
                return found.last_hash
            raise DamagedError(sector, "the segment does not start with an opening record")
        is_first = not found.last_number
        if is_first:  # Trust it for now; `check_beginning` checks for missing entries later.
            found.state = JournalState.opened(record, first.promised)
        # A segment has one opening, which must repeat the state that the earlier segments have led
        # to. The first one that is read has no previous write to compare its hash with.
        fits = (
            not found.is_opened
            and first.promised == found.state.promised
            and record == found.state.opening(record.previous_hash)
            and (is_first or record.previous_hash == found.last_hash)
        )
        if not fits:
            raise self.inconsistency_error(
                sector,
                "the first record of this segment does not match the end of the previous segment",
            )
        found.state.begin(self.segment)
        return record.previous_hash

    def inconsistency_error(self, sector: int, what: str) -> Exception:
        """Return the exception to raise for a record that is intact but inconsistent."""
        if self.found.state.is_anchored:
            return DamagedError(sector, what)
        return _WrongStartError()

    def apply(self, stored: list[Stored], sector: int) -> None:
        state = self.found.state
        items, records = list[Stored](), list[Record]()
        for item in stored:
            if not isinstance(item.record, OpeningRecord):
                items.append(item)
                records.append(item.record)
        try:
            ends = state.plan(records, self.position_at)
        except InconsistentRecordError as error:
            raise self.inconsistency_error(
                sector, f"a record is inconsistent with the log: {error}"
            ) from error
        for item, record, end in zip(items, records, ends, strict=True):
            file_offset = record_offset(sector, item.offset)
            state.apply(record, end, self.segment, file_offset, item.size_bytes)
            if item.promised != state.promised:
                raise DamagedError(
                    sector,
                    "a record's header contains the wrong promised ballot",
                )

    def position_at(self, index: int) -> Position:
        locations = self.found.state.locations
        at = index - self.found.state.origin.index - 1
        part = locations.part(at, at + 1)
        return read_entries(self.files, self.directory, index, part)[0].position
