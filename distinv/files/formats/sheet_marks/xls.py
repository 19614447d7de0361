"""Find the errors, merged cells and hidden rows in an xls workbook.

Calamine, which reads the values, does not report these. Rows and columns count from 0.
"""

from collections.abc import Iterator, Mapping
from struct import iter_unpack, unpack_from
from typing import NamedTuple

from distinv.files.formats.sheet_marks.marks import Marks, MergedArea, digits_by_style

# Record types, with their names in the specification MS-XLS.
_FORMULA = 0x06
_END_OF_PART = 0x0A  # EOF
_SHEET = 0x85  # BoundSheet8
_ADJACENT_NUMBERS = 0xBD  # MulRk
_STYLE = 0xE0  # XF
_MERGED_CELLS = 0xE5  # MergeCells
_BOOLEAN_OR_ERROR = 0x205  # BoolErr
_ROW = 0x208
_NUMBERS = (0x203, 0x27E, _FORMULA)  # Number and RK
_FORMAT = 0x41E
_START_OF_PART = 0x809  # BOF

_ROW_IS_HIDDEN = 0x20
_RESULT_IS_NO_NUMBER = b"\xff\xff"
_RESULT_IS_ERROR = 2

_MINI_SECTOR_BYTES = 64
_MINI_STREAM_LIMIT_BYTES = 4_096


def workbook_stream(file: bytes) -> bytes:
    """Extract the records of a workbook from their container. Excel 95 uses the name "Book"."""
    container = _CompoundFile(file)
    entries = {entry.name.lower(): entry for entry in container.entries}
    return container.read(entries.get("workbook") or entries["book"])


def sheet_offsets(stream: bytes) -> Iterator[int]:
    """Yield the offset at which each sheet's records start, in the order of the sheets."""
    for kind, offset in _records(stream, 0):
        if kind == _SHEET:
            yield unpack_from("<I", stream, offset)[0]


def padded_styles(stream: bytes) -> dict[int, int]:
    """Return `digits_by_style` for the workbook. The formats of Excel 95 are not understood."""
    formats = {}
    styles: list[int] = []
    for kind, offset in _records(stream, 0):
        if kind == _FORMAT:
            format_id, length, is_wide = unpack_from("<HH?", stream, offset)
            code = stream[offset + 5 : offset + 5 + 2 * length]
            formats[format_id] = code.decode("utf-16-le" if is_wide else "ascii", "replace")[
                :length
            ]
        elif kind == _STYLE:
            styles += unpack_from("<2xH", stream, offset)
    return digits_by_style(styles, formats)


def sheet_marks(stream: bytes, start: int, padded: Mapping[int, int]) -> Marks:
    """Return the marks of the sheet whose records begin at `start`."""
    marks = Marks()
    for kind, offset in _records(stream, start):
        if kind == _BOOLEAN_OR_ERROR:
            row, column, code, is_error = unpack_from("<HH2xBB", stream, offset)
            if is_error:
                marks.add_error(row, column, code)
        elif kind == _FORMULA:
            row, column, result_type, code, marker = unpack_from("<HH2xBxB3x2s", stream, offset)
            if marker == _RESULT_IS_NO_NUMBER and result_type == _RESULT_IS_ERROR:
                marks.add_error(row, column, code)
        elif kind == _ROW:
            row, flags = unpack_from("<H10xB", stream, offset)
            if flags & _ROW_IS_HIDDEN:
                marks.hide(row)
        elif kind == _MERGED_CELLS:
            (count,) = unpack_from("<H", stream, offset)
            areas = stream[offset + 2 : offset + 2 + 8 * count]
            for edges in iter_unpack("<4H", areas):
                marks.add_merged(MergedArea(*edges))
    if padded:
        for row, column, style in _number_cells(stream, start):
            if style in padded:
                marks.digits[row][column] = padded[style]
    return marks


def _number_cells(stream: bytes, start: int) -> Iterator[tuple[int, ...]]:
    """Yield the row, the column and the style of each number in a sheet."""
    for kind, offset in _records(stream, start):
        if kind in _NUMBERS:
            yield unpack_from("<3H", stream, offset)
        elif kind == _ADJACENT_NUMBERS:
            size, row, first_column = unpack_from("<3H", stream, offset - 2)
            cells = iter_unpack("<H4x", stream[offset + 4 : offset + size - 2])
            for column, (style,) in enumerate(cells, first_column):
                yield row, column, style


def _records(stream: bytes, offset: int) -> Iterator[tuple[int, int]]:
    """Yield the type and content offset of each record of the part that starts at `offset`.

    Nested parts, such as a chart within a sheet, are skipped.
    """
    depth = 0
    while offset + 4 <= len(stream):
        kind, size = unpack_from("<HH", stream, offset)
        if kind == _START_OF_PART:
            depth += 1
        elif kind == _END_OF_PART:
            depth -= 1
        if depth <= 0:
            return
        if depth == 1:
            yield kind, offset + 4
        offset += 4 + size


class _Entry(NamedTuple):
    """A stream in the directory of a compound file."""

    name: str
    first_sector: int
    size: int


class _CompoundFile:
    """The container of an xls workbook (MS-CFB), which is a small file system.

    Each stream is a chain of sectors, and an allocation table gives the successor of each sector.
    """

    def __init__(self, file: bytes) -> None:
        self._file = file
        shift, directory_start, mini_table_start, index_start = unpack_from("<30xH16xI8xI4xI", file)
        self._sector_bytes: int = 1 << shift
        self._mini_table_start: int = mini_table_start
        self._table = self._allocation_table(index_start)
        self.entries: list[_Entry] = []
        directory = self._stream(directory_start)
        for padded_name, name_bytes, first_sector, size in iter_unpack("<64sH50xII4x", directory):
            name = padded_name[: max(0, name_bytes - 2)]  # The length includes a terminator.
            self.entries.append(_Entry(name.decode("utf-16-le", "replace"), first_sector, size))

    def read(self, entry: _Entry) -> bytes:
        """Return the content of a stream, padded to whole sectors."""
        if entry.size >= _MINI_STREAM_LIMIT_BYTES:
            return self._stream(entry.first_sector)
        # Small streams share the root entry's stream, which has small sectors and its own table.
        root = self._stream(self.entries[0].first_sector)
        mini_table = _numbers(self._stream(self._mini_table_start))
        starts = [number * _MINI_SECTOR_BYTES for number in _chain(entry.first_sector, mini_table)]
        return b"".join([root[start : start + _MINI_SECTOR_BYTES] for start in starts])

    def _allocation_table(self, index_sector: int) -> list[int]:
        """Assemble the table from the sectors over which it is spread.

        The header lists the first of them. A large file lists the rest in index sectors, each of
        which ends with the number of the next.
        """
        table_sectors = _numbers(self._file[76:512])
        sectors_in_file = len(self._file) / self._sector_bytes  # This bound ends a cyclic index.
        while self._sector(index_sector) and len(table_sectors) < sectors_in_file:
            *listed, index_sector = _numbers(self._sector(index_sector))
            table_sectors += listed
        return _numbers(b"".join(map(self._sector, table_sectors)))

    def _sector(self, number: int) -> bytes:
        """Return a sector. The numbers for "unused" and "end" lie past the file, and give b""."""
        start = (number + 1) * self._sector_bytes  # The header comes before sector 0.
        return self._file[start : start + self._sector_bytes]

    def _stream(self, first_sector: int) -> bytes:
        return b"".join(map(self._sector, _chain(first_sector, self._table)))


def _chain(sector: int, table: list[int]) -> Iterator[int]:
    """Yield a sector's number and those of its successors. A damaged table may have a cycle."""
    seen = set()
    while sector < len(table) and sector not in seen:
        seen.add(sector)
        yield sector
        sector = table[sector]


def _numbers(data: bytes) -> list[int]:
    """Decode a list of sector numbers."""
    return [number for (number,) in iter_unpack("<I", data)]
