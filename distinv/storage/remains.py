"""Read what is left of a damaged journal, and replace it with an intact one.

Damage leaves *gaps* in the chain of writes. The writes after a gap can make up for it, because
every record repeats the promised ballot, and an entry's hash covers the whole log before it. Only a
gap at the very end leaves the server's promise and the end of its log unknown.
"""

from pathlib import Path

from attrs import define, field

from distinv.entry import NO_BALLOT, NO_HASH, ORIGIN, Ballot, Entry, NodeId, Position, follows
from distinv.storage.api import (
    BaseRecord,
    BootstrapRecord,
    EntryRecord,
    IdentityRecord,
    Recovered,
    TruncateRecord,
)
from distinv.storage.failures import disk_failure, unknown_format
from distinv.storage.files import Files
from distinv.storage.format import (
    SECTOR_BYTES,
    DamagedError,
    OpeningRecord,
    Stored,
    StoredRecord,
    StoredWrite,
    UnknownVersionError,
    decode_records,
    encode_record,
    encode_write,
    hash_of_write,
    next_written,
    read_sector_head,
    read_write,
)
from distinv.storage.index import NO_BOOTSTRAP, position_of
from distinv.storage.sectors import Sectors, read_sectors
from distinv.storage.segments import (
    SEGMENT_BYTES_MAX,
    drop_segments,
    prepare_segment,
    segment_numbers,
    segment_path,
)

_WRITES_PER_SEGMENT_MAX = SEGMENT_BYTES_MAX // SECTOR_BYTES


@define
class Remains:
    """The facts that the intact writes of a journal prove."""

    node: NodeId | None = None
    cluster_name: str | None = None
    promised: Ballot = NO_BALLOT
    """The server's promise. A later one may be lost, unless `end` is known."""
    end: Position | None = ORIGIN
    """The end of the log, or None if the writes that set it may be lost."""
    birth: BootstrapRecord | None = NO_BOOTSTRAP
    """The bootstrap state, or None if it may be lost."""
    base: BaseRecord | None = None
    """The latest base that can be read."""
    entries: dict[int, Entry] = field(factory=dict)
    """The latest entry that can be read at each index. Some may have been truncated since."""
    has_damaged_writes: bool = False

    @property
    def is_intact(self) -> bool:
        """Whether every write is unchanged, so that any damage is in unused space."""
        start = position_of(self.base)
        return not self.has_damaged_writes and self.last_after(start) == self.end

    def last_after(self, start: Position) -> Position:
        """Return the last position that can be reached from `start` without a gap."""
        entries = self.entries_after(start)
        return entries[-1].position if entries else start

    def entries_after(self, start: Position) -> list[Entry]:
        """Return the entries that continue the log from `start` without a gap."""
        found: list[Entry] = []
        previous = start
        # Beyond the end, `entries` may still have some that were truncated.
        while previous != self.end:
            entry = self.entries.get(previous.index + 1)
            if entry is None or not follows(previous, (entry,)):
                break
            found.append(entry)
            previous = entry.position
        return found

    def note_gap(self) -> None:
        self.end = None
        self.birth = None
        self.has_damaged_writes = True

    def add(self, stored: Stored) -> None:
        self.promised = stored.promised
        record = stored.record
        if isinstance(record, OpeningRecord):
            self.node = None if record.node is None else NodeId(record.node)
            self.cluster_name = record.cluster_name
            self.birth = record.birth
            self.base = record.base
            self.end = record.before
        elif isinstance(record, IdentityRecord):
            self.node = NodeId(record.node)
            self.cluster_name = record.cluster_name
        elif isinstance(record, BootstrapRecord):
            self.birth = record
        elif isinstance(record, EntryRecord):
            self.entries[record.entry.index] = record.entry
            self.end = record.entry.position
        elif isinstance(record, TruncateRecord):
            self.end = None  # The entry that caused the truncation follows in the same write.
        elif isinstance(record, BaseRecord):
            self.base = record
            if self.end is not None and self.end.index < record.position.index:
                self.end = record.position  # A snapshot has replaced the log.


def read_remains(files: Files, directory: Path) -> Remains:
    """Read the journal in `directory` without changing it. Raises StorageError."""
    reader = _Reader()
    path = directory
    try:
        numbers = segment_numbers(files, directory)
        for number in numbers:
            if number > numbers[0] and number - 1 not in numbers:
                # A whole segment is missing. Only a later write can show whether it had any writes.
                reader.may_lack_last_write = True
            path = segment_path(directory, number)
            reader.read_segment(read_sectors(files, path, number))
    except OSError as error:
        raise disk_failure(path, error) from error
    except UnknownVersionError as error:
        raise unknown_format(path, error.version) from error
    # Segment 1 is deleted only after a later one has a write, so some write must remain.
    has_lost_all_writes = bool(numbers) and numbers[0] > 1 and not reader.last_number
    if reader.may_lack_last_write or has_lost_all_writes:
        reader.remains.note_gap()
    return reader.remains


@define
class _Reader:
    remains: Remains = field(factory=Remains)
    last_number: int = 0
    """Number of the last intact write."""
    last_hash: bytes = NO_HASH
    may_lack_last_write: bool = False
    """Whether damage follows the last intact write. Only a later write can show what it hit."""

    def read_segment(self, sectors: Sectors) -> None:
        if sectors.has_corrections or sectors.lost:
            self.remains.has_damaged_writes = True
        last_intact = -1
        sector = next_written(sectors.data, 1)
        while sector is not None:
            write = self._read_write(sectors.data, sector)
            if write is None:
                sector = next_written(sectors.data, sector + 1)
            else:
                last_intact = sector
                sector = next_written(sectors.data, sector + write.sectors)
        if sectors.lost and sectors.lost[-1] > last_intact:
            self.may_lack_last_write = True

    def _read_write(self, data: bytes, sector: int) -> StoredWrite | None:
        """Add the write that starts at `sector` and return it, or return None if there is none."""
        head = read_sector_head(data, sector)
        assert head is not None, "the caller must skip sectors that are all zeros"
        try:
            write = read_write(data, sector, head) if head.part == 0 else None
            if write is None:
                # This is a torn write, unless it depends on one that is missing.
                if head.previous != self.last_number:
                    self.may_lack_last_write = True
                return None
            records = self._records_of(write)
        except DamagedError:
            self.may_lack_last_write = True
            self.remains.has_damaged_writes = True
            return None
        # After a compaction, the first remaining write names one that has been deleted. That is no
        # gap, because its opening repeats the state.
        is_oldest_segment = not self.last_number and isinstance(records[0].record, OpeningRecord)
        if head.previous != self.last_number and not is_oldest_segment:
            self.remains.note_gap()
        for stored in records:
            self.remains.add(stored)
        self.last_number = head.number
        self.last_hash = write.hash
        self.may_lack_last_write = False
        return write

    def _records_of(self, write: StoredWrite) -> list[Stored]:
        """Decode a write, or raise DamagedError if it does not belong here."""
        number, previous = write.head.number, write.head.previous
        if number <= self.last_number:
            raise DamagedError(0, "the write is in the wrong place")
        # The hash covers that of the previous write, so it cannot be checked right after a gap.
        if previous == self.last_number:
            expected = hash_of_write(self.last_hash, number, previous, write.body)
            if write.hash != expected:
                raise DamagedError(0, "the write breaks the hash chain")
        records = list(decode_records(write.body))
        if not records:
            raise DamagedError(0, "the write contains no records")
        return records


def rewrite(files: Files, directory: Path, contents: Recovered) -> None:
    """Replace all segments with one that holds `contents`. Raises StorageError.

    The new segment is complete before the old ones are removed, oldest first. If a crash leaves
    some of those, the journal still counts as damaged, and `read_remains` finds the same contents.
    """
    opening = OpeningRecord(
        NO_HASH,
        position_of(contents.base),
        contents.node,
        contents.cluster_name,
        contents.birth,
        contents.base,
    )
    records: list[StoredRecord] = [opening, *map(EntryRecord, contents.entries)]
    body = b"".join(encode_record(record, contents.promised) for record in records)
    try:
        old = segment_numbers(files, directory)
        segment = max(old, default=1) + 1
        # The write must follow every earlier one, including those whose numbers are lost.
        number = segment * _WRITES_PER_SEGMENT_MAX
        write, _ = encode_write(number, number - 1, NO_HASH, body)
        size_bytes = SECTOR_BYTES + len(write)
        files.close(prepare_segment(files, directory, segment, size_bytes, write).descriptor)
        drop_segments(files, directory, old)
    except OSError as error:
        raise disk_failure(directory, error) from error
