"""The journal's on-disk format, as pure functions that convert between records and bytes.

Terms, from the outermost structure inwards:

segment   A file `journal/<number>.segment`: the *file head* in the first sector, then writes, then
          zeros. It is zero-filled to its full size before first use, so that a commit changes no
          file metadata. Segments are numbered consecutively.
sector    512 bytes, the unit that a disk writes atomically. Every sector carries a checksum, its
          position within its write (`part`), the number of its write, and the number of the
          preceding complete write (`previous`). An all-zero sector was never written. **No sector
          is ever written twice.**
write     The consecutive sectors that one commit wrote. Write numbers are never reused. A *write
          head* (length, hash) precedes the records. The hash covers the previous write's hash, so
          the writes form a chain. A write never spans segments: if it does not fit, it starts the
          next segment, which is enlarged if necessary.
record    A *record head* (checksum, length, current promise) and a MessagePack body, which is
          either an opening or one of the records in `distinv.storage.api`.
opening   The first record of every segment. It repeats the base and all other state except the
          entries. Its field `before` is the end of the log when the segment was started. Once the
          base reaches `before`, the earlier segments hold nothing of value and can be deleted.

Version 2 added the base. Version 1 segments are read but never appended to: the next commit, which
may contain a base, starts a version 2 segment. A release that reads only version 1 rejects that
segment by its version number.

`distinv.storage.scan` distinguishes a torn write from corruption as follows. Let L be the last
complete write.

- A later sector whose `previous` is L belongs to a *torn* write. No other write builds on it, so it
  was never acknowledged, and it is dropped. Its sectors stay on disk. The next write follows them,
  with a new number and with L as its `previous`.
- A later sector with any other `previous` proves that a complete write has lost sectors, which is
  *corruption*.
- A nonzero sector with a bad checksum is also corruption, because a torn write can omit sectors but
  never damages them.

No journal can detect that the disk lost its very last write after reporting it as durable.
"""

import hashlib
import re
import struct
from collections.abc import Iterator
from typing import NamedTuple, TypeAlias
from zlib import crc32

import msgspec

from distinv._util.field_types import HASH_BYTES
from distinv.entry import Ballot, Entry, Position
from distinv.storage.api import BaseRecord, BootstrapRecord, EntryRecord, Record

FORMAT_VERSION = 2
_VERSIONS_READ = (1, 2)
SECTOR_BYTES = 512

_MAGIC = b"distinvJ"
_FILE_HEAD = struct.Struct(">8sII")  # magic, version, their checksum (same in every version)
_SEGMENT_HEAD = struct.Struct(">QQ")  # segment number, file size in bytes
_CHECKSUM = struct.Struct(">I")
_SECTOR_HEAD = struct.Struct(">IQQ")  # after the checksum: part, write number, previous number
_SECTOR = struct.Struct(">IIQQ")  # checksum and sector head together
_WRITE_HEAD = struct.Struct(f">Q{HASH_BYTES}s")  # total size of the records, hash
_RECORD_HEAD = struct.Struct(">IQQ")  # after the checksum: body size, promised term and node

SECTOR_HEAD_BYTES = _CHECKSUM.size + _SECTOR_HEAD.size
SECTOR_ROOM_BYTES = SECTOR_BYTES - SECTOR_HEAD_BYTES
WRITE_HEAD_BYTES = _WRITE_HEAD.size
RECORD_HEAD_BYTES = _CHECKSUM.size + _RECORD_HEAD.size

_ZEROS = bytes(SECTOR_BYTES)
_MANY_ZEROS = bytes(64 * SECTOR_BYTES)
_not_zero = re.compile(rb"[^\0]")


class OpeningRecord(msgspec.Struct, frozen=True, array_like=True, tag=100):
    """The first record of a segment, which repeats the journal's state at that point.

    The promised ballot is not a field here, because every record's header contains it.
    """

    previous_hash: bytes
    """Hash of the previous write."""
    before: Position
    """The end of the log when the segment was started."""
    node: int | None
    cluster_name: str | None
    birth: BootstrapRecord
    base: BaseRecord | None = None
    """The latest `BaseRecord`, if any. Always None in format version 1."""


StoredRecord: TypeAlias = Record | OpeningRecord

_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[StoredRecord] = msgspec.msgpack.Decoder(StoredRecord)


class DamagedError(Exception):
    """Corrupt data at `sector`, counted from the start of the segment or of the buffer read."""

    def __init__(self, sector: int, what: str) -> None:
        super().__init__(what)
        self.sector = sector


class UnknownVersionError(Exception):
    """The file is intact, but has the unsupported format version `version`."""

    def __init__(self, version: int) -> None:
        super().__init__(version)
        self.version = version


class SectorHead(NamedTuple):
    part: int
    number: int
    previous: int


class StoredWrite(NamedTuple):
    """A complete write. The caller must still verify its hash against the chain."""

    head: SectorHead
    sectors: int
    hash: bytes
    body: bytes


class Stored(NamedTuple):
    """A decoded record, with its offset and total size in the body of its write."""

    promised: Ballot
    record: StoredRecord
    offset: int
    size_bytes: int


# --- file head --------------------------------------------------------------------------------


def encode_file_head(segment: int, size_bytes: int, version: int = FORMAT_VERSION) -> bytes:
    """Return the first sector of a segment file with this number and size."""
    start = _FILE_HEAD.pack(_MAGIC, version, crc32(_MAGIC + version.to_bytes(4, "big")))
    return (start + _SEGMENT_HEAD.pack(segment, size_bytes)).ljust(SECTOR_BYTES, b"\0")


def check_file_head(data: bytes, segment: int) -> int:
    """Validate the head of the segment file `data`, and return its format version.

    Raises UnknownVersionError, or DamagedError if the head or the file size is wrong.
    """
    for version in _VERSIONS_READ:
        if data[:SECTOR_BYTES] == encode_file_head(segment, len(data), version):
            return version
    if len(data) >= _FILE_HEAD.size:
        magic, version, checksum = _FILE_HEAD.unpack_from(data)
        is_valid = crc32(magic + version.to_bytes(4, "big")) == checksum
        # Only a valid checksum tells a later format from a flipped bit in the version. If the
        # version is known, the rest of the head must be wrong.
        if magic == _MAGIC and is_valid and version not in _VERSIONS_READ:
            raise UnknownVersionError(version)
    raise DamagedError(
        0, f"the file header has the wrong file size or segment number (expected segment {segment})"
    )


def stated_size(data: bytes) -> int:
    """Return the file size that a segment's head states, without validating the head."""
    _, size_bytes = _SEGMENT_HEAD.unpack_from(data, _FILE_HEAD.size)
    return int(size_bytes)


# --- records ----------------------------------------------------------------------------------


def encode_record(record: StoredRecord, promised: Ballot) -> bytes:
    """Encode a record, including its header.

    `promised` is the highest ballot that the server has promised once the record is applied.
    """
    body = _encoder.encode(record)
    head = _RECORD_HEAD.pack(len(body), promised.term, promised.node)
    return _CHECKSUM.pack(crc32(body, crc32(head))) + head + body


def decode_record(data: bytes | memoryview) -> tuple[Ballot, StoredRecord, int]:
    """Decode the first record in `data` into (promise, record, size). Raises DamagedError."""
    if len(data) < RECORD_HEAD_BYTES:
        raise DamagedError(0, "a record is truncated")
    (checksum,) = _CHECKSUM.unpack_from(data)
    length, term, node = _RECORD_HEAD.unpack_from(data, _CHECKSUM.size)
    size_bytes = RECORD_HEAD_BYTES + length
    if size_bytes > len(data):
        raise DamagedError(0, "a record is truncated")
    if crc32(data[_CHECKSUM.size : size_bytes]) != checksum:
        raise DamagedError(0, "a fully written record does not match its checksum")
    try:
        record = _decoder.decode(data[RECORD_HEAD_BYTES:size_bytes])
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise DamagedError(0, f"a record cannot be decoded ({error})") from error
    return Ballot(term, node), record, size_bytes


def decode_records(body: bytes) -> Iterator[Stored]:
    """Yield the records in the body of a write. Raises DamagedError."""
    view = memoryview(body)
    offset = 0
    while offset < len(body):
        promised, record, size_bytes = decode_record(view[offset:])
        yield Stored(promised, record, offset, size_bytes)
        offset += size_bytes


def decode_entry(data: bytes, index: int) -> Entry:
    """Decode a record that must contain the entry at `index`. Raises DamagedError."""
    _, record, size_bytes = decode_record(data)
    if size_bytes != len(data) or not isinstance(record, EntryRecord):
        raise DamagedError(0, "expected an entry record")
    if record.entry.index != index:
        raise DamagedError(0, f"expected entry {index}, but found entry {record.entry.index}")
    return record.entry


# --- writes -----------------------------------------------------------------------------------


def sectors_of(body_bytes: int) -> int:
    """Return the number of sectors needed for a write with `body_bytes` of records."""
    return -(-(WRITE_HEAD_BYTES + body_bytes) // SECTOR_ROOM_BYTES)


def hash_of_write(previous_hash: bytes, number: int, previous: int, body: bytes) -> bytes:
    """Return a write's hash (BLAKE2b, 16 bytes), chained to the hash of the previous write."""
    digest = hashlib.blake2b(previous_hash, digest_size=HASH_BYTES)
    digest.update(_SECTOR_HEAD.pack(0, number, previous))
    digest.update(body)
    return digest.digest()


def encode_write(
    number: int, previous: int, previous_hash: bytes, body: bytes
) -> tuple[bytes, bytes]:
    """Return the encoded sectors of write `number`, and its hash."""
    digest = hash_of_write(previous_hash, number, previous, body)
    count = sectors_of(len(body))
    stream = (_WRITE_HEAD.pack(len(body), digest) + body).ljust(count * SECTOR_ROOM_BYTES, b"\0")
    chunks: list[bytes] = []
    for part in range(count):
        start = part * SECTOR_ROOM_BYTES
        content = _SECTOR_HEAD.pack(part, number, previous)
        content += stream[start : start + SECTOR_ROOM_BYTES]
        chunks += (_CHECKSUM.pack(crc32(content)), content)
    return b"".join(chunks), digest


def record_offset(start_sector: int, offset: int) -> int:
    """Convert an offset in the body of the write at `start_sector` to a file offset."""
    sectors, rest = divmod(WRITE_HEAD_BYTES + offset, SECTOR_ROOM_BYTES)
    return (start_sector + sectors) * SECTOR_BYTES + SECTOR_HEAD_BYTES + rest


def sectors_spanned(file_offset: int, size_bytes: int) -> tuple[int, int]:
    """Return the sectors that hold `size_bytes` of record data starting at `file_offset`.

    The result is (first sector, last sector + 1).
    """
    first, rest = divmod(file_offset, SECTOR_BYTES)
    return first, first - (-(rest - SECTOR_HEAD_BYTES + size_bytes) // SECTOR_ROOM_BYTES)


def extract(data: bytes, file_offset: int, size_bytes: int) -> bytes:
    """Return `size_bytes` of record data starting at `file_offset`, without the sector headers."""
    at, rest = file_offset, size_bytes
    chunks = []
    while rest > 0:
        chunk = data[at : at + min(rest, SECTOR_BYTES - at % SECTOR_BYTES)]
        if not chunk:
            raise DamagedError(at // SECTOR_BYTES, "the file ends in the middle of a record")
        chunks.append(chunk)
        rest -= len(chunk)
        at += len(chunk) + SECTOR_HEAD_BYTES
    return b"".join(chunks)


# --- sectors ----------------------------------------------------------------------------------


def read_sector_head(data: bytes, sector: int) -> SectorHead | None:
    """Return a sector's head, or None if it was never written. Raises DamagedError."""
    at = sector * SECTOR_BYTES
    checksum, part, number, previous = _SECTOR.unpack_from(data, at)
    if crc32(data[at + _CHECKSUM.size : at + SECTOR_BYTES]) == checksum:
        return SectorHead(part, number, previous)
    if data.startswith(_ZEROS, at):
        return None
    raise DamagedError(sector, "a fully written sector does not match its checksum")


def next_written(data: bytes | bytearray, sector: int) -> int | None:
    """Return the first nonzero sector at or after `sector`, or None."""
    at = sector * SECTOR_BYTES
    while data.startswith(_MANY_ZEROS, at):
        at += len(_MANY_ZEROS)
    found = _not_zero.search(data, at)
    return None if found is None else found.start() // SECTOR_BYTES


def read_write(data: bytes, sector: int, head: SectorHead) -> StoredWrite | None:
    """Read the write that starts at `sector`, or return None if some of its sectors are missing.

    Raises DamagedError if the write is corrupt or extends beyond the segment.
    """
    start = sector * SECTOR_BYTES + SECTOR_HEAD_BYTES
    length, digest = _WRITE_HEAD.unpack_from(data, start)
    count = sectors_of(length)
    if sector + count > len(data) // SECTOR_BYTES:
        raise DamagedError(sector, "a write extends beyond the end of its segment")
    complete = True
    # The loop continues after a missing sector, because a bad checksum in a later one makes the
    # write corrupt and not merely torn.
    for part in range(1, count):
        found = read_sector_head(data, sector + part)
        complete = found == (part, head.number, head.previous) and complete
    if not complete:
        return None
    body = extract(data, start, WRITE_HEAD_BYTES + length)[WRITE_HEAD_BYTES:]
    return StoredWrite(head, count, digest, body)
