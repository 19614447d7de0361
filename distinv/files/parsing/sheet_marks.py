"""Find what calamine does not report about a sheet, by reading the workbook's own records.

Calamine returns an error, an uncalculated formula and the covered part of a merged cell as empty
cells. This module runs in the loader's process, within its limits. Rows and columns count from 0.
"""

from __future__ import annotations

import posixpath
import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from itertools import product
from struct import iter_unpack, unpack_from
from typing import IO, TypeAlias
from xml.parsers import expat
from zipfile import ZipFile

from distinv.files.parsing.marked_cells import UNSAVED_FORMULA, Unreadable, error_cell

_Attributes: TypeAlias = dict[str, str]

_ERROR_CODES = {0: "#NULL!", 7: "#DIV/0!", 15: "#VALUE!", 23: "#REF!", 29: "#NAME?", 36: "#NUM!"}
_TRUE = ("1", "true")


class Marks:
    """The special cells and rows of one sheet."""

    def __init__(self) -> None:
        self.unreadable: defaultdict[int, dict[int, Unreadable]] = defaultdict(dict)
        """Unreadable cells by row and column."""
        self.merged: defaultdict[int, list[Sequence[int]]] = defaultdict(list)
        """The last row, first column and last column of the merged cells that begin in each row."""
        self.hidden: list[range] = []
        """Rows that are hidden or filtered out."""

    def add_error(self, row: int, column: int, code: int) -> None:
        self.unreadable[row][column] = error_cell(_ERROR_CODES.get(code, "#N/A"))


def marks_reader(file: IO[bytes], sheets: Sequence[str]) -> Callable[[str], Marks]:
    """Return a function that finds the marks of a sheet. `sheets` lists all names in file order."""
    file.seek(0)
    if file.read(2) != b"PK":
        file.seek(0)
        stream = _workbook_stream(file.read())
        entries = [at for kind, at in _xls_records(stream, 0) if kind == 0x85]  # BoundSheet8
        starts = {name: unpack_from("<I", stream, at)[0] for name, at in zip(sheets, entries)}
        return lambda name: _xls_marks(stream, starts[name])
    archive = ZipFile(file)
    # Some programs write the names of parts with backslashes or in another case.
    names = {name.replace("\\", "/").lower(): name for name in archive.namelist()}

    def read(name: str) -> bytes:
        return archive.read(names[name.lower()])

    if "content.xml" in names:
        return _ods_marks(read("content.xml")).__getitem__
    book = "xl/workbook.xml" if "xl/workbook.xml" in names else "xl/workbook.bin"
    if book not in names:
        package = _elements(read("_rels/.rels"), "Relationship")
        book = next(at["Target"] for at in package if at["Type"].endswith("/officeDocument"))
    folder, base = posixpath.split(book.lstrip("/"))
    targets = {
        each["Id"]: posixpath.normpath(posixpath.join("/", folder, each["Target"]))[1:]
        for each in _elements(read(posixpath.join(folder, "_rels", f"{base}.rels")), "Relationship")
    }

    def part(relation: str) -> bytes:
        target = targets[relation]
        return read(target if target.lower() in names else target.removeprefix(f"{folder}/"))

    content = read(book.lstrip("/"))
    if base.endswith(".bin"):
        relations = dict(_xlsb_sheets(content))
        return lambda name: _xlsb_marks(part(relations[name]))
    relations = {each["name"]: each["id"] for each in _elements(content, "sheet")}
    is_stale = any(each.get("fullCalcOnLoad") in _TRUE for each in _elements(content, "calcPr"))
    return lambda name: _xlsx_marks(part(relations[name]), is_stale=is_stale)


# --- XML --------------------------------------------------------------------------------------


def _parse(
    xml: bytes,
    start: Callable[[str, _Attributes], None],
    end: Callable[[str], None] | None = None,
    text: Callable[[str], None] | None = None,
) -> None:
    def reject(*declaration: object) -> None:
        raise ValueError("it declares XML entities")

    parser = expat.ParserCreate()
    parser.buffer_text = True
    parser.EntityDeclHandler = reject
    parser.StartElementHandler, parser.EndElementHandler = start, end
    parser.CharacterDataHandler = text
    parser.Parse(xml.lstrip(), True)


def _local(name: str) -> str:
    return name.rpartition(":")[2]


def _elements(xml: bytes, name: str) -> list[_Attributes]:
    found = []

    def start(tag: str, attributes: _Attributes) -> None:
        if _local(tag) == name:
            found.append({_local(key): value for key, value in attributes.items()})

    _parse(xml, start)
    return found


# --- xlsx -------------------------------------------------------------------------------------

_MERGED = re.compile(rb"""mergeCell\s++ref=["']([$\w]++):([$\w]++)""")


def _may_have_marks(xml: bytes, *, is_stale: bool) -> bool:
    """Search for errors, hidden rows and missing results, which is faster than parsing."""
    no_result = rb"(?!<v>(?!0?<))" if is_stale else rb"(?!<v>[^<])"
    signs = (
        rb"""t=["']e["']""",
        rb"""hidden=["'][1t]""",
        rb"f(?<=[<:]f)(?:\s[^<>]*+(?<=/)|/)>" + no_result,
        rb"f>(?:(?<=</f>)|(?<=:f>))" + no_result,
    )
    return any(re.search(sign, xml) for sign in signs)


def _position(reference: str) -> tuple[int, int]:
    """Return the row and column of a reference such as `B7`."""
    letters = reference.rstrip("0123456789")
    column = 0
    for letter in letters.replace("$", "").upper()[:4]:
        column = 26 * column + ord(letter) - 64
    return int(reference[len(letters) :]) - 1, column - 1


def _xlsx_marks(xml: bytes, *, is_stale: bool) -> Marks:
    """`is_stale` is true if the workbook asks to be recalculated when it is opened."""
    marks = Marks()
    # A cell may lack a reference. `skipped` counts the cells since the last one that had one.
    row = skipped = -1
    reference = kind = ""
    is_formula = has_results = False
    value: str | None = None
    texts: list[str] = []
    zeros = []

    def start(tag: str, attributes: _Attributes) -> None:
        nonlocal row, skipped, reference, kind, is_formula, value
        tag = _local(tag)
        texts.clear()
        if tag == "c":
            kind, is_formula, value = attributes.get("t", ""), False, None
            reference = attributes.get("r", reference)
            skipped = 0 if "r" in attributes else skipped + 1
        elif tag == "f":
            is_formula = True
        elif tag == "row":
            row = int(attributes.get("r", row + 2)) - 1
            reference, skipped = f"A{row + 1}", -1
            if attributes.get("hidden") in _TRUE:
                marks.hidden.append(range(row, row + 1))

    def end(tag: str) -> None:
        nonlocal value, has_results
        tag = _local(tag)
        if tag in ("v", "t"):
            value = "".join(texts)
        elif tag == "c" and (is_formula or kind == "e"):
            at, column = _position(reference)
            if kind == "e":
                marks.unreadable[at][column + skipped] = error_cell(value or "#N/A")
            elif value is None or (not value and kind not in ("str", "inlineStr")):
                marks.unreadable[at][column + skipped] = UNSAVED_FORMULA
            elif value == "0":
                zeros.append((at, column + skipped))
            else:
                has_results = True

    for corners in _MERGED.findall(xml, max(0, xml.rfind(b"sheetData"))):
        (top, left), (bottom, right) = [_position(each.decode()) for each in corners]
        marks.merged[top].append((bottom, left, right))
    if _may_have_marks(xml, is_stale=is_stale):
        _parse(xml, start, end, texts.append)
    # Libraries such as XlsxWriter cannot calculate, and store 0 as the result of every formula.
    for at, column in zeros if is_stale and not has_results else ():
        marks.unreadable[at][column] = UNSAVED_FORMULA
    return marks


# --- ods --------------------------------------------------------------------------------------

_ODS_SIGNS = (rb'formula="[^"]*+"(?! office:value-type)', b'"error"', b"-spanned", b"visibility")
_ODS_CELLS = ("table:table-cell", "table:covered-table-cell")


def _ods_marks(xml: bytes) -> defaultdict[str, Marks]:
    sheets: defaultdict[str, Marks] = defaultdict(Marks)
    marks, rows, columns = Marks(), range(0), range(0)
    cell: _Attributes = {}
    texts: list[str] = []

    def start(tag: str, attributes: _Attributes) -> None:
        nonlocal marks, rows, columns, cell
        if tag in _ODS_CELLS:
            cell = attributes
            texts.clear()
            count = int(cell.get("table:number-columns-repeated", 1))
            columns = range(columns.stop, columns.stop + count)
        elif tag == "text:p":
            texts.append("")
        elif tag == "table:table-row":
            count = int(attributes.get("table:number-rows-repeated", 1))
            rows, columns = range(rows.stop, rows.stop + count), range(0)
            if attributes.get("table:visibility", "visible") != "visible":
                marks.hidden.append(rows)
        elif tag == "table:table":
            marks, rows = sheets[attributes.get("table:name", "")], range(0)

    def end(tag: str) -> None:
        if tag not in _ODS_CELLS:
            return
        height = int(cell.get("table:number-rows-spanned", 1))
        width = int(cell.get("table:number-columns-spanned", 1))
        for row, column in product(rows, columns) if height * width > 1 else ():
            marks.merged[row].append((row + height - 1, column, column + width - 1))
        if cell.get("calcext:value-type") == "error" or cell.get("office:value-type") == "error":
            mark = error_cell("".join(texts).strip() or "#N/A")
        # LibreOffice saves an empty result without a type, but with an empty paragraph.
        elif "table:formula" in cell and "office:value-type" not in cell and not texts:
            mark = UNSAVED_FORMULA
        else:
            return
        for row, column in product(rows, columns):
            marks.unreadable[row][column] = mark

    if any(re.search(sign, xml) for sign in _ODS_SIGNS):
        _parse(xml, start, end, texts.append)
    return sheets


# --- xlsb -------------------------------------------------------------------------------------


def _xlsb_records(data: bytes) -> Iterator[tuple[int, int]]:
    """Yield the type of each record and the offset of its content."""
    at = 0
    while at + 1 < len(data):
        kind = data[at]
        if kind > 127:
            at += 1
            kind = kind & 127 | data[at] << 7
        size = 0
        for shift in (0, 7, 14, 21):
            at += 1
            size |= (data[at] & 127) << shift
            if data[at] < 128:
                break
        yield kind, at + 1
        at += 1 + size


def _xlsb_sheets(data: bytes) -> Iterator[tuple[str, str]]:
    """Yield the name of each sheet and the id of its relationship."""

    def text(at: int) -> tuple[str, int]:
        end = at + 4 + 2 * max(0, unpack_from("<i", data, at)[0])
        return data[at + 4 : end].decode("utf-16-le", "replace"), end

    for kind, at in _xlsb_records(data):
        if kind == 156:  # BrtBundleSh
            relation, at = text(at + 8)
            yield text(at)[0], relation


def _xlsb_marks(data: bytes) -> Marks:
    marks, row = Marks(), 0
    for kind, at in _xlsb_records(data):
        if kind == 0:  # BrtRowHdr
            row, flags = unpack_from("<I7xB", data, at)
            if flags & 0x10:
                marks.hidden.append(range(row, row + 1))
        elif kind in (3, 11):  # BrtCellError and BrtFmlaError
            marks.add_error(row, *unpack_from("<I4xB", data, at))
        elif kind == 176:  # BrtMergeCell
            top, *extent = unpack_from("<4I", data, at)
            marks.merged[top].append(extent)
    return marks


# --- xls --------------------------------------------------------------------------------------


def _workbook_stream(file: bytes) -> bytes:
    """Extract the stream that holds the records from a compound file."""
    shift, directory, small_table, more = unpack_from("<30xH16xI8xI4xI", file)
    size = 1 << shift

    def numbers(data: bytes) -> list[int]:
        return [number for (number,) in iter_unpack("<I", data)]

    def sector(number: int) -> bytes:
        return file[(number + 1) * size : (number + 2) * size]

    def chain(number: int, table: list[int], read: Callable[[int], bytes] = sector) -> bytes:
        parts: dict[int, bytes] = {}
        while number < len(table) and number not in parts:
            parts[number], number = read(number), table[number]
        return b"".join(parts.values())

    table_sectors = numbers(file[76:512])
    while sector(more) and len(table_sectors) * size < len(file):
        *listed, more = numbers(sector(more))
        table_sectors += listed
    table = numbers(b"".join(map(sector, table_sectors)))
    entries = list(iter_unpack("<64sH50xII4x", chain(directory, table)))
    streams = {name[: max(0, length - 2)].lower(): rest for name, length, *rest in entries}
    first, length = streams.get("workbook".encode("utf-16-le")) or streams[b"b\0o\0o\0k\0"]
    if length >= 4_096:
        return chain(first, table)
    small = chain(entries[0][2], table)
    return chain(
        first, numbers(chain(small_table, table)), lambda at: small[64 * at : 64 * at + 64]
    )


def _xls_records(data: bytes, at: int) -> Iterator[tuple[int, int]]:
    """Yield the type and content offset of each record of the part that starts at `at`."""
    depth = 0
    while at + 4 <= len(data):
        kind, size = unpack_from("<HH", data, at)
        depth += (kind == 0x809) - (kind == 0x0A)  # A chart is a part within a sheet.
        if depth <= 0:
            return
        if depth == 1:
            yield kind, at + 4
        at += 4 + size


def _xls_marks(data: bytes, start: int) -> Marks:
    marks = Marks()
    for kind, at in _xls_records(data, start):
        if kind == 0x205 and data[at + 7]:  # BoolErr
            marks.add_error(*unpack_from("<HH2xB", data, at))
        elif kind == 0x06 and data[at + 12 : at + 14] == b"\xff\xff" and data[at + 6] == 2:
            marks.add_error(*unpack_from("<HH4xB", data, at))  # Formula
        elif kind == 0x208 and data[at + 12] & 0x20:  # Row
            (row,) = unpack_from("<H", data, at)
            marks.hidden.append(range(row, row + 1))
        elif kind == 0xE5:  # MergeCells
            (count,) = unpack_from("<H", data, at)
            for top, *extent in iter_unpack("<4H", data[at + 2 : at + 2 + 8 * count]):
                marks.merged[top].append(extent)
    return marks
