"""Load a workbook within memory and time limits. `workbook` runs this module as a child process.

A few kilobytes of xlsx, xlsb, xls or ods can make calamine allocate terabytes, because it stores
each sheet as a dense rectangle and trusts the sizes that the file declares. When an allocation
fails, calamine aborts the process. Each format can trigger this differently, so the limits are
enforced by the operating system.
"""

import inspect
import os
import pickle
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import date, datetime, time
from functools import lru_cache
from itertools import chain, islice
from typing import IO, Any, Literal, NamedTuple, TypeAlias
from zipfile import BadZipFile, ZipFile

from distinv._util.messages import Message, text_of
from distinv.errors import InvalidRequest
from distinv.files.formats.marked_cells import ERRORS, Merged
from distinv.files.formats.sheet_marks.marks import Marks
from distinv.files.formats.sheet_marks.reader import marks_reader
from distinv.files.formats.sheet_marks.unreadable_cells import UnreadableCell, long_number

UNPACKED_BYTES_MAX = 1 << 30
"""Maximum unpacked size of a workbook. This is about three times the largest possible export."""
COMPRESSION_MAX = 200
"""Maximum compression ratio. Real workbooks have a ratio of 5 to 50, zip bombs about 1,000."""
SMALL_BYTES = 8 << 20
"""Workbooks that unpack to this size or less are exempt from the compression ratio limit."""
MEMORY_BYTES_MAX = 2 << 30
SHEET_ROWS_MAX = 1 << 20
SHEETS_MAX = 256
EXACT_IN_A_CELL = 10**15
"""Smallest integer that a spreadsheet may round, since it keeps only 15 significant digits."""
EXPORTED_AT = datetime(2000, 1, 1)
"""Fixed modification time for exported workbooks.

A workbook with any other time has been saved by another program.
"""
TOO_LARGE = Message(
    "its content is far larger than the file size suggests. Delete stray cells and repeated "
    "rows below or beside the table (Ctrl+End finds the last cell), or save the table as CSV "
    "UTF-8"
)

_CELL_BYTES = 32
"""Bytes of memory that the calamine library uses per cell, including empty cells."""
_CHUNK_ROWS = 1_000

type SheetRow = tuple[int, list[Any], bool, bool, bool]
"""The fields `line, cells, is_export, is_marked, is_hidden`. A plain tuple unpickles fastest."""
Record: TypeAlias = tuple[Literal["sheet", "rows", "choose", "error", "end"], Any]
"""A message from the loader process, as a (kind, value) pair. The kinds are:

- `sheet`: the name of the next sheet.
- `rows`: a pickled list of `SheetRow`.
- `choose`: the reason why the user must choose a sheet, and the names of the sheets.
- `error`: the reason why loading stopped.
- `end`: loading succeeded.
"""


def unpacked_bytes_max(file_bytes: int) -> int:
    """Return the size to which a file may unpack before it is taken for a zip bomb."""
    return min(max(SMALL_BYTES, COMPRESSION_MAX * file_bytes), UNPACKED_BYTES_MAX)


def cpu_seconds(unpacked_bytes: int) -> int:
    """Return the CPU time limit, which is about ten times what an ordinary workbook needs."""
    return 5 + (unpacked_bytes >> 20)


def _memory_bytes(unpacked_bytes: int) -> int:
    """Return the memory limit, which grows with the workbook so that real ones fit."""
    return min((256 << 20) + 16 * unpacked_bytes, MEMORY_BYTES_MAX)


def load_untrusted(
    file: IO[bytes], wanted: str | None, restrict: Callable[[int], None] = lambda size: None
) -> Iterator[Record]:
    """Yield the records for the visible sheets, or only for the `wanted` sheet.

    `restrict` is called with the size of the workbook, so that it can set resource limits.
    """
    try:
        yield from _load(file, wanted, restrict)
        yield "end", None
    except KeyboardInterrupt, GeneratorExit:
        raise
    except InvalidRequest as error:
        yield "error", text_of(error)
    except MemoryError:
        yield "error", TOO_LARGE
    except BaseException as error:  # A Rust panic is not an Exception.
        advice = Message(
            "it is damaged, is password-protected, or has stray cells far from the table "
            "({cause:.200}). Open it in a spreadsheet program and save the table as CSV UTF-8",
            cause=text_of(error),
        )
        yield "error", advice


def _load(file: IO[bytes], wanted: str | None, restrict: Callable[[int], None]) -> Iterator[Record]:
    """Check the workbook's size, open it, and yield its sheets or else ask for a choice."""
    from python_calamine import CalamineWorkbook

    file_bytes = file.seek(0, os.SEEK_END)
    restrict(file_bytes)  # Even listing the archive's parts must be limited.
    declared_bytes, is_export = _inspect_archive(file)
    size = max(declared_bytes, file_bytes)
    if size > unpacked_bytes_max(file_bytes):
        raise InvalidRequest(
            Message(
                "it unpacks to {size:,} bytes, which exceeds the limit of {limit:,} bytes for a "
                "file of this size. Save the table as CSV UTF-8",
                size=size,
                limit=unpacked_bytes_max(file_bytes),
            )
        )
    restrict(size)  # These limits also stop an archive that understates its size.
    file.seek(0)
    book = CalamineWorkbook.from_filelike(file)
    names = _visible_sheets(book) if wanted is None else [wanted]
    if wanted is not None and wanted not in book.sheet_names:
        cause = Message("the spreadsheet has no sheet {sheet!r:.60}", sheet=wanted)
        yield "choose", (cause, book.sheet_names[:SHEETS_MAX])
    elif len(names) > SHEETS_MAX:
        cause = Message("the spreadsheet has more than {limit} sheets", limit=SHEETS_MAX)
        yield "choose", (cause, names[:SHEETS_MAX])
    else:
        yield from _sheet_records(file, book, names, size, is_export=is_export)


def _visible_sheets(book: Any) -> list[str]:
    """Return the names of the tables that the user sees, without hidden sheets and charts.

    Hidden sheets tend to hold lookup lists or old figures, so they are read only by name.
    """
    from python_calamine import SheetTypeEnum, SheetVisibleEnum

    return [
        sheet.name
        for sheet in book.sheets_metadata
        if sheet.visible == SheetVisibleEnum.Visible and sheet.typ == SheetTypeEnum.WorkSheet
    ]


def _sheet_records(
    file: IO[bytes], book: Any, names: list[str], unpacked_bytes: int, *, is_export: bool
) -> Iterator[Record]:
    """Yield the name and the rows of each sheet. Raises InvalidRequest if they are too large.

    The output is limited too, because the parent process keeps it in memory, and a small ods file
    can repeat one row a million times.
    """
    marks_of = marks_reader(file, book.sheet_names)
    output_bytes_left = (2 << 20) + 4 * unpacked_bytes
    for name in dict.fromkeys(names):
        yield "sheet", name
        marks = marks_of(name)
        sheet = _open_sheet(book, name)
        if sheet.end is None:  # The sheet is empty.
            continue
        last_row, _ = sheet.end
        height = last_row + 1
        sheet_bytes = height * sheet.width * _CELL_BYTES
        if height > SHEET_ROWS_MAX or sheet_bytes > _memory_bytes(unpacked_bytes):
            raise InvalidRequest(TOO_LARGE)
        rows = _rows(sheet, marks, is_export=is_export)
        while chunk := list(islice(rows, _CHUNK_ROWS)):
            data = pickle.dumps(chunk)
            output_bytes_left -= len(data)
            if output_bytes_left < 0:
                raise InvalidRequest(TOO_LARGE)
            yield "rows", data


def _open_sheet(book: Any, name: str) -> Any:
    """Load a sheet without its merged cells, which `marks_reader` provides.

    Newer versions of calamine warn unless they get this option, and older ones lack it.
    """
    if "load_merged_cells" in inspect.signature(book.get_sheet_by_name).parameters:
        return book.get_sheet_by_name(name, load_merged_cells=False)
    return book.get_sheet_by_name(name)


def _inspect_archive(file: IO[bytes]) -> tuple[int, bool]:
    """Return the workbook's unpacked size, and whether it is an unmodified distinv export.

    The size exposes a zip bomb before it is unpacked. The cells of an export are taken literally.
    """
    try:
        archive = ZipFile(file)
    except BadZipFile:  # The xls format is not compressed.
        return 0, False
    properties = b""
    with archive:
        with suppress(KeyError), archive.open("docProps/core.xml") as part:
            properties = part.read(4_096)
        size = sum(entry.file_size for entry in archive.infolist())
    export_stamp = f">{EXPORTED_AT.isoformat()}Z</dcterms:modified>".encode()
    return size, export_stamp in properties


def _rows(sheet: Any, marks: Marks, *, is_export: bool) -> Iterator[SheetRow]:
    """Yield the rows that are not empty, with their marks applied."""
    _, first_column = sheet.start
    marker = _RowMarker(marks, first_column)
    shared = lru_cache(8 * _CHUNK_ROWS)(str)  # Pickle stores a shared string only once.
    for row, values in chain(enumerate(sheet.iter_rows()), _rows_below(sheet, marks)):
        if row not in marks.unreadable and values.count("") == len(values):
            continue
        cells = [shared(value) if type(value) is str else _cell(value) for value in values]
        marker.add_leading_zeros(row, cells)
        marker.mark_unreadable(row, cells)
        is_merged = marker.mark_merged(row, cells)
        is_marked = is_merged or UnreadableCell in map(type, cells) or not ERRORS.isdisjoint(cells)
        yield row + 1, cells, is_export, is_marked, marker.is_hidden(row)


def _rows_below(sheet: Any, marks: Marks) -> Iterator[tuple[int, list[str]]]:
    """Yield blanks for the last rows, which calamine omits if all their cells are unreadable."""
    last_row, _ = sheet.end
    for row in sorted(marks.unreadable):
        if row > last_row:
            yield row, [""] * sheet.width


class _OpenMerge(NamedTuple):
    """A merged cell that reaches the current row, where it covers `cells[start:stop]`."""

    last_row: int
    start: int
    stop: int
    value: Any


class _RowMarker:
    """Applies the marks of a sheet to its rows, which must be passed from top to bottom."""

    def __init__(self, marks: Marks, first_column: int) -> None:
        self._marks = marks
        self._first_column = first_column
        """Calamine's rows start at the first column that is used, but marks count from column A."""
        self._merges: list[_OpenMerge] = []
        self._hidden = sorted(marks.hidden, key=lambda rows: -rows.start)
        """The ranges of hidden rows that have not been passed, with the next one last."""

    def add_leading_zeros(self, row: int, cells: list[Any]) -> None:
        """Replace a whole number that the sheet shows with leading zeros by that text."""
        for column, digits in self._marks.digits.get(row, {}).items():
            index = column - self._first_column
            number = cells[index] if 0 <= index < len(cells) else None
            if type(number) is int and 0 <= number < 10 ** (digits - 1):
                cells[index] = str(number).zfill(digits)

    def mark_unreadable(self, row: int, cells: list[Any]) -> None:
        """Put errors and uncalculated formulas in the cells that calamine has left empty."""
        for column, mark in self._marks.unreadable.get(row, {}).items():
            index = column - self._first_column
            if 0 <= index < len(cells):
                cells[index] = mark

    def mark_merged(self, row: int, cells: list[Any]) -> bool:
        """Replace the cells that a merged cell covers, and return whether the row has a merge.

        A covered cell may still hold an earlier value, which the user cannot see.
        """
        self._merges = [merge for merge in self._merges if merge.last_row >= row]
        for merge in self._merges:  # These began in a row above.
            cells[merge.start] = Merged(merge.value, is_beside=False)
        for area in self._marks.merged.get(row, ()):
            start = area.first_column - self._first_column
            stop = min(area.last_column - self._first_column + 1, len(cells))
            if 0 <= start < len(cells) and cells[start] != "":
                self._merges.append(_OpenMerge(area.last_row, start, stop, cells[start]))
        for merge in self._merges:
            beside = Merged(merge.value, is_beside=True)
            cells[merge.start + 1 : merge.stop] = [beside] * (merge.stop - merge.start - 1)
        return bool(self._merges)

    def is_hidden(self, row: int) -> bool:
        """Return whether a row is hidden or filtered out, and forget the ranges above it."""
        while self._hidden and self._hidden[-1].stop <= row:
            self._hidden.pop()
        return bool(self._hidden) and row in self._hidden[-1]


def _cell(value: Any) -> Any:
    """Convert a number or a date to what the user typed, so that the SKU 417 is not `417.0`."""
    if type(value) is float or type(value) is int:
        if abs(value) >= EXACT_IN_A_CELL:
            return long_number(value)
        return value if value % 1 else int(value)  # Spreadsheets store all numbers as floats.
    if isinstance(value, datetime) and value.time() != time.min:
        return value.isoformat(" ")
    return value.strftime("%Y-%m-%d") if isinstance(value, date) else value


def main(wanted: str | None) -> None:
    """Read a workbook from standard input, and write pickled records to standard output."""
    import python_calamine  # noqa: F401  (counted as part of the initial address space)

    restrict = (lambda size: None) if sys.platform == "win32" else _resource_limiter()
    for record in load_untrusted(sys.stdin.buffer, wanted, restrict):
        pickle.dump(record, sys.stdout.buffer)
        # If this process aborts, the parent can still report which sheet was being read.
        sys.stdout.buffer.flush()


def _resource_limiter() -> Callable[[int], None]:
    """Return a function that limits this process's memory and CPU time by a workbook's size.

    A later call may raise the limits again, but never above those that the process inherited.
    """
    import resource

    kinds = resource.RLIMIT_AS, resource.RLIMIT_CPU, resource.RLIMIT_CORE
    inherited = {kind: resource.getrlimit(kind) for kind in kinds}
    interpreter_bytes = 0
    with suppress(OSError), open("/proc/self/statm") as statm:
        pages = int(statm.read().split()[0])
        interpreter_bytes = pages * resource.getpagesize()

    def restrict(size: int) -> None:
        limits = {
            resource.RLIMIT_AS: interpreter_bytes + _memory_bytes(size),
            resource.RLIMIT_CPU: cpu_seconds(size),
            resource.RLIMIT_CORE: 0,  # An abort is expected, and must leave no core dump.
        }
        for kind, limit in limits.items():
            soft, hard = inherited[kind]
            allowed = limit if soft == resource.RLIM_INFINITY else min(limit, soft)
            with suppress(ValueError, OSError):  # macOS rejects address space limits.
                resource.setrlimit(kind, (allowed, hard))

    return restrict
