"""Find the errors, merged cells and hidden rows in an xlsb workbook.

Calamine, which reads the values, does not report these. Rows and columns count from 0.
"""

from collections.abc import Iterator, Mapping
from struct import unpack_from

from distinv.files.formats.sheet_marks.marks import Marks, MergedArea, digits_by_style

# Record types, with their names in the specification MS-XLSB.
_ROW = 0  # BrtRowHdr
_ERROR = 3  # BrtCellError
_FORMULA_ERROR = 11  # BrtFmlaError
_NUMBERS = (2, 5, 9)  # BrtCellRk, BrtCellReal and BrtFmlaNum
_FORMAT = 44  # BrtFmt
_STYLE = 47  # BrtXF
_SHEET = 156  # BrtBundleSh
_MERGED_CELL = 176  # BrtMergeCell
_CELL_STYLES = 617  # BrtBeginCellXFs

_ROW_IS_HIDDEN = 0x10


def relationships(book: bytes) -> dict[str, str]:
    """Return the id by which to find each sheet's part in the archive, by the sheet's name."""
    found = {}
    for kind, offset in _records(book):
        if kind == _SHEET:
            # The two strings follow the sheet's visibility and number, of 4 bytes each.
            relationship, name_offset = _string(book, offset + 8)
            name, _ = _string(book, name_offset)
            found[name] = relationship
    return found


def padded_styles(data: bytes) -> dict[int, int]:
    """Return `digits_by_style` for the styles part."""
    formats = {}
    styles: list[int] = []
    for kind, offset in _records(data):
        if kind == _FORMAT:
            (format_id,) = unpack_from("<H", data, offset)
            formats[format_id], _ = _string(data, offset + 2)
        elif kind == _CELL_STYLES:
            styles.clear()  # The earlier ones are templates, to which no cell refers.
        elif kind == _STYLE:
            styles += unpack_from("<2xH", data, offset)
    return digits_by_style(styles, formats)


def sheet_marks(data: bytes, padded: Mapping[int, int]) -> Marks:
    """Return the marks of a sheet. A cell belongs to the row whose record came last."""
    marks = Marks()
    row = 0
    for kind, offset in _records(data):
        if kind == _ROW:
            row, flags = unpack_from("<I7xB", data, offset)
            if flags & _ROW_IS_HIDDEN:
                marks.hide(row)
        elif kind in (_ERROR, _FORMULA_ERROR):
            column, code = unpack_from("<I4xB", data, offset)
            marks.add_error(row, column, code)
        elif kind in _NUMBERS and padded:
            column, style = unpack_from("<IH", data, offset)
            if style in padded:
                marks.digits[row][column] = padded[style]
        elif kind == _MERGED_CELL:
            marks.add_merged(MergedArea(*unpack_from("<4I", data, offset)))
    return marks


def _records(data: bytes) -> Iterator[tuple[int, int]]:
    """Yield the type of each record and the offset of its content.

    A record starts with its type, in 1 or 2 bytes, and its size, in 1 to 4 bytes. Each byte holds
    7 bits, lowest first, and its high bit says whether another byte follows.
    """
    offset = 0
    while offset + 1 < len(data):
        kind = data[offset]
        offset += 1
        if kind & 0x80:
            kind = (kind & 0x7F) | (data[offset] << 7)
            offset += 1
        size = 0
        for shift in (0, 7, 14, 21):
            byte = data[offset]
            offset += 1
            size |= (byte & 0x7F) << shift
            if not byte & 0x80:
                break
        yield kind, offset
        offset += size


def _string(data: bytes, offset: int) -> tuple[str, int]:
    """Return the length-prefixed UTF-16 string at `offset`, and the offset after it."""
    (length,) = unpack_from("<i", data, offset)
    start = offset + 4
    end = start + 2 * max(0, length)  # A missing string has the length -1.
    return data[start:end].decode("utf-16-le", "replace"), end
