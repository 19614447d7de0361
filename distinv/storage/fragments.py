"""Split a segment that may be damaged into its complete writes and the remains of the others."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from attrs import frozen

from distinv._util.disk.durable import sync_path
from distinv._util.disk.failing_reads import read_chunks
from distinv.storage.api import EntryRecord
from distinv.storage.format import (
    RECORD_HEAD_BYTES,
    SECTOR_BYTES,
    SECTOR_HEAD_BYTES,
    DamagedError,
    SectorHead,
    StoredRecord,
    check_file_head,
    decode_record,
    decode_records,
    next_written,
    read_sector_head,
    read_write,
)
from distinv.storage.sectors import NEARBY_SECTORS, is_nearly_blank, restore_sector

_UNREADABLE = b"\xff"
"""The filler for unreadable sectors. Zeros would make them pass for sectors that are unused."""
_ENTRY_START = b"\x92\x03"
"""The first bytes of an encoded `EntryRecord`: an array of two values, and its tag."""


@frozen
class Fragment:
    """A complete write, or consecutive written sectors that do not form one."""

    path: Path
    sector: int = 0
    records: tuple[StoredRecord, ...] = ()
    """All records of a complete write, or the entries that have survived in damaged sectors."""
    number: int | None = None
    """Number of the write, if it is complete."""
    previous: int | None = None
    """Number of the complete write that came before, if a sector still names it."""
    is_damaged: bool = False
    """Whether records may be lost here. A torn write, which nobody relied on, is not damaged."""


def read_fragments(path: Path, number: int) -> list[Fragment]:
    """Read the segment with this number. Raises OSError or UnknownVersionError."""
    content = b"".join(chunk.data or _UNREADABLE * chunk.size_bytes for chunk in read_chunks(path))
    with suppress(OSError):  # The sync may fail on a read-only file system.
        sync_path(path)  # The server may not have synced its last write.
    whole_sectors = len(content) // SECTOR_BYTES
    data = content[: whole_sectors * SECTOR_BYTES]
    fragments = list(_split(path, data))
    # Sectors that form no complete write may do so once their flipped bits are corrected.
    if any(fragment.number is None for fragment in fragments):
        data = _corrected(data)
        fragments = list(_split(path, data))
    try:
        check_file_head(content, number)
    except DamagedError:
        # The head holds no records, but the same damage may have removed whole writes.
        # A file that still ends in unused sectors has lost no write to a cut.
        may_be_cut = whole_sectors < 2 or _is_written(data, whole_sectors - 1)
        is_zeroed = next_written(data, 0) is None
        if may_be_cut or is_zeroed:
            fragments.append(Fragment(path, whole_sectors, is_damaged=True))
    return fragments


def _split(path: Path, data: bytes) -> Iterator[Fragment]:
    sector = next_written(data, 1)
    while sector is not None:
        if (complete := _complete_write(path, data, sector)) is not None:
            fragment, end = complete
            yield fragment
        else:
            end = sector + 1
            while _is_written(data, end) and _complete_write(path, data, end) is None:
                end += 1
            yield _remains(path, data, range(sector, end))
        sector = next_written(data, end)


def _complete_write(path: Path, data: bytes, sector: int) -> tuple[Fragment, int] | None:
    """Return the write that starts at `sector` and the sector after it, if the write is intact."""
    with suppress(DamagedError):
        head = read_sector_head(data, sector)
        if head is None or head.part != 0:
            return None
        if (write := read_write(data, sector, head)) is not None:
            records = tuple(stored.record for stored in decode_records(write.body))
            fragment = Fragment(path, sector, records, head.number, head.previous)
            return fragment, sector + write.sectors
    return None


def _remains(path: Path, data: bytes, sectors: range) -> Fragment:
    heads: list[SectorHead] = []
    for sector in sectors:
        with suppress(DamagedError):
            if (head := read_sector_head(data, sector)) is not None:
                heads.append(head)
    first = sectors.start
    nearby = range(first - NEARBY_SECTORS, first)
    # Writes leave no gaps, so garbage after a long run of blank sectors was never a write. Near the
    # start of the segment, it may have been the first one.
    if not heads and nearby.start > 0 and not any(_is_written(data, each) for each in nearby):
        return Fragment(path, first)  # The damage is in unused space.
    previous = heads[-1].previous if heads else None
    if len(heads) == len(sectors):
        # Every sector has a valid checksum, so this looks like a torn write. If it was once
        # complete, a later write shows that by naming it as `previous`.
        return Fragment(path, first, previous=previous)
    entries = tuple(_surviving_entries(data, sectors))
    return Fragment(path, first, entries, previous=previous, is_damaged=True)


def _surviving_entries(data: bytes, sectors: range) -> Iterator[StoredRecord]:
    """Yield the entries in these sectors that still match their own checksums."""
    stream = b"".join(_sector(data, sector)[SECTOR_HEAD_BYTES:] for sector in sectors)
    offset = 0
    while (body := stream.find(_ENTRY_START, offset + RECORD_HEAD_BYTES)) >= 0:
        offset = body - RECORD_HEAD_BYTES
        try:
            _, record, size_bytes = decode_record(memoryview(stream)[offset:])
        except DamagedError:
            offset += 1
            continue
        if isinstance(record, EntryRecord):
            yield record
        offset += size_bytes


def _corrected(data: bytes) -> bytes:
    """Return the segment without the flipped bits that checksums locate, or that hit blanks."""
    corrected = bytearray(data)
    sector = next_written(data, 1)
    while sector is not None:
        content = _sector(data, sector)
        restored = bytes(SECTOR_BYTES) if is_nearly_blank(content) else restore_sector(content)
        start = sector * SECTOR_BYTES
        corrected[start : start + SECTOR_BYTES] = restored or content
        sector = next_written(data, sector + 1)
    return bytes(corrected)


def _is_written(data: bytes, sector: int) -> bool:
    return any(_sector(data, sector))


def _sector(data: bytes, sector: int) -> bytes:
    return data[sector * SECTOR_BYTES : (sector + 1) * SECTOR_BYTES]
