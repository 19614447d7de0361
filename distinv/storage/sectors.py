"""Read a segment that may be damaged, and separate its usable sectors from the lost ones."""

import os
from functools import cache
from pathlib import Path
from zlib import crc32

from attrs import frozen

from distinv.storage.files import Files, Unreadable
from distinv.storage.format import (
    FORMAT_VERSION,
    SECTOR_BYTES,
    DamagedError,
    check_file_head,
    encode_file_head,
    next_written,
    stated_size,
)

_BLOCK_BYTES = 4_096
"""The unit in which a file system reports read errors."""
_CHECKSUM_BYTES = 4
_STRAY_BITS = 8
"""A sector with no more set bits was never written: its checksum alone would have about 16."""
NEARBY_SECTORS = 16
"""Writes leave no gaps, so damage this far beyond the last one is in unused space.

The distance covers two blocks, because the same fault may have zeroed the writes in between.
"""
_BLANK = bytes(SECTOR_BYTES)
_UNREADABLE = b"\xff"


@frozen
class Sectors:
    data: bytes
    """The segment, with zeros in place of every sector that cannot be trusted."""
    lost: tuple[int, ...]
    """The untrusted sectors that may have belonged to a complete write, in ascending order."""
    has_corrections: bool
    """Whether a written sector or the file head had damage that costs nothing."""


def read_sectors(files: Files, path: Path, number: int) -> Sectors:
    """Read the segment with this number, correcting single bits and blanking other damage.

    Raises OSError or UnknownVersionError.
    """
    content = _read_around_errors(files, path)
    whole_sectors = content[: len(content) - len(content) % SECTOR_BYTES]
    data = bytearray(whole_sectors.ljust(SECTOR_BYTES))  # Even an empty file needs a head sector.
    lost: list[int] = []
    has_corrections = False
    try:
        check_file_head(content, number)
    except DamagedError:
        has_corrections = True
        expected_head = encode_file_head(number, len(content), FORMAT_VERSION)
        wrong_bits = _differing_bits(content[:SECTOR_BYTES], expected_head)
        is_destroyed = wrong_bits > _STRAY_BITS
        if is_destroyed:
            lost.append(0)  # The damage may extend over the first writes, as zeros.
        # One flipped bit can explain a wrong size, but only a blank end rules out a cut.
        is_flip = wrong_bits == 1 and not any(content[-SECTOR_BYTES:])
        if is_destroyed or (stated_size(content) > len(content) and not is_flip):
            data += _UNREADABLE * SECTOR_BYTES  # The file may have lost its end.
    last_written = 0
    sector = next_written(data, 1)
    while sector is not None:
        place = slice(sector * SECTOR_BYTES, (sector + 1) * SECTOR_BYTES)
        found = bytes(data[place])
        restored = restore_sector(found)
        data[place] = restored or _BLANK
        if restored is not None:
            if restored != found:
                has_corrections = True
            last_written = sector
        elif sector <= last_written + NEARBY_SECTORS and not is_nearly_blank(found):
            # This sector may have been written. Damage far beyond the last write, or a few stray
            # bits in a blank sector, cannot have cost a record.
            lost.append(sector)
            last_written = sector
        sector = next_written(data, sector + 1)
    return Sectors(bytes(data), tuple(lost), has_corrections)


def _read_around_errors(files: Files, path: Path) -> bytes:
    """Read a whole file, with garbage in place of the blocks that the disk cannot read."""
    try:
        return files.read_durable(path)
    except Unreadable:
        pass
    descriptor = files.open(path, os.O_RDONLY)
    try:
        size_bytes = os.fstat(descriptor).st_size
        offsets = range(0, size_bytes, _BLOCK_BYTES)
        return b"".join(_read_block(files, descriptor, offset) for offset in offsets)[:size_bytes]
    finally:
        files.close(descriptor)


def _read_block(files: Files, descriptor: int, offset: int) -> bytes:
    try:
        return files.read(descriptor, _BLOCK_BYTES, offset)
    except Unreadable:
        return _UNREADABLE * _BLOCK_BYTES


def is_nearly_blank(sector: bytes) -> bool:
    return _differing_bits(sector, _BLANK) <= _STRAY_BITS


def _differing_bits(one: bytes, other: bytes) -> int:
    return (int.from_bytes(one) ^ int.from_bytes(other)).bit_count()


# --- correcting one bit -----------------------------------------------------------------------
# A CRC is linear, so the difference between the stored and the computed checksum (the syndrome)
# depends only on which bits have flipped. Each single bit of a sector has a syndrome of its own.
# Heavier damage shows one of those once in a million times, and the write's hash then rejects it.


def restore_sector(sector: bytes) -> bytes | None:
    """Return the sector as it was written, or None if more than one bit has changed."""
    syndrome = _syndrome(sector)
    if not syndrome:
        return sector
    bit = _bit_by_syndrome().get(syndrome)
    return None if bit is None else _flipped(sector, bit)


def _syndrome(sector: bytes) -> int:
    return int.from_bytes(sector[:_CHECKSUM_BYTES]) ^ crc32(sector[_CHECKSUM_BYTES:])


def _flipped(sector: bytes, bit: int) -> bytes:
    return (int.from_bytes(sector) ^ (1 << bit)).to_bytes(SECTOR_BYTES)


@cache
def _bit_by_syndrome() -> dict[int, int]:
    of_blank = _syndrome(_BLANK)
    return {_syndrome(_flipped(_BLANK, bit)) ^ of_blank: bit for bit in range(8 * SECTOR_BYTES)}
