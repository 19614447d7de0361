"""Load a workbook within memory and time limits. `workbook` runs this module as a child process.

A few kilobytes of xlsx, xlsb, xls or ods can make calamine allocate terabytes, because it stores
each sheet as a dense rectangle and trusts the sizes that the file declares. When an allocation
fails, calamine aborts the process. Each format can trigger this differently, so the limits are
enforced by the operating system.
"""

from __future__ import annotations

import os
import pickle
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import date, datetime, time
from functools import lru_cache
from itertools import chain, islice
from typing import IO, Any, Literal, TypeAlias
from zipfile import BadZipFile, ZipFile

from distinv.errors import InvalidRequest
from distinv.files.parsing.marked_cells import ERRORS, Merged, Unreadable, long_number
from distinv.files.parsing.sheet_marks import Marks, marks_reader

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
TOO_LARGE = (
    "its content is far larger than the file size suggests. Delete stray cells and repeated "
    "rows below or beside the table (Ctrl+End finds the last cell), or save the table as CSV "
    "UTF-8"
)

_CELL_BYTES = 32
"""Bytes of memory that the calamine library uses per cell, including empty cells."""
_CHUNK_ROWS = 1_000

Record: TypeAlias = tuple[Literal["sheet", "rows", "choose", "error", "end"], Any]
"""A message from the loader process, as a (kind, value) pair. The kinds are:

- `sheet`: the name of the next sheet.
- `rows`: a pickled list of (line, cells, is distinv's export, is marked, is hidden).
- `choose`: the reason why the user must choose a sheet, and the names of the sheets.
- `error`: the reason why loading stopped.
- `end`: loading succeeded.
"""


def unpacked_bytes_max(file_bytes: int) -> int:
    return min(max(SMALL_BYTES, COMPRESSION_MAX * file_bytes), UNPACKED_BYTES_MAX)


def cpu_seconds(unpacked_bytes: int) -> int:
    """Return the CPU time limit, which is about ten times what an ordinary workbook needs."""
    return 5 + (unpacked_bytes >> 20)


def _memory_bytes(unpacked_bytes: int) -> int:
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
    except (KeyboardInterrupt, GeneratorExit):
        raise
    except InvalidRequest as error:
        yield "error", str(error)
    except MemoryError:
        yield "error", TOO_LARGE
    except BaseException as error:  # A Rust panic is not an Exception.
        advice = (
            "it is damaged, is password-protected, or has stray cells far from the table "
            f"({error!s:.200}). Open it in a spreadsheet program and save the table as CSV UTF-8"
        )
        yield "error", advice


def _load(file: IO[bytes], wanted: str | None, restrict: Callable[[int], None]) -> Iterator[Record]:
    from python_calamine import CalamineWorkbook, SheetTypeEnum, SheetVisibleEnum

    file_bytes = file.seek(0, os.SEEK_END)
    restrict(file_bytes)
    size, is_export = _inspect_archive(file)
    size = max(size, file_bytes)
    if size > unpacked_bytes_max(file_bytes):
        raise InvalidRequest(
            f"it unpacks to {size:,} bytes, which exceeds the limit of "
            f"{unpacked_bytes_max(file_bytes):,} bytes for a file of this size. Save the table "
            "as CSV UTF-8"
        )
    restrict(size)  # These limits also stop an archive that understates its size.
    file.seek(0)
    book = CalamineWorkbook.from_filelike(file)
    visible = [
        each.name
        for each in book.sheets_metadata
        if each.visible == SheetVisibleEnum.Visible and each.typ == SheetTypeEnum.WorkSheet
    ]
    if wanted is not None and wanted not in book.sheet_names:
        yield "choose", (f"has no sheet {wanted!r:.60}", book.sheet_names[:SHEETS_MAX])
        return
    if wanted is None and len(visible) > SHEETS_MAX:
        yield "choose", (f"has more than {SHEETS_MAX} sheets", visible[:SHEETS_MAX])
        return
    marks_of = marks_reader(file, book.sheet_names)
    output_bytes = (2 << 20) + 4 * size  # An ods file can repeat one row a million times.
    for name in dict.fromkeys(visible) if wanted is None else [wanted]:
        yield "sheet", name
        marks = marks_of(name)
        sheet = book.get_sheet_by_name(name)
        if sheet.end is None:
            continue
        height = sheet.end[0] + 1
        if height > SHEET_ROWS_MAX or height * sheet.width * _CELL_BYTES > _memory_bytes(size):
            raise InvalidRequest(TOO_LARGE)
        rows = _rows(sheet, marks, is_export=is_export)
        while chunk := list(islice(rows, _CHUNK_ROWS)):
            output_bytes -= len(data := pickle.dumps(chunk))
            if output_bytes < 0:
                raise InvalidRequest(TOO_LARGE)
            yield "rows", data


def _inspect_archive(file: IO[bytes]) -> tuple[int, bool]:
    """Return the workbook's unpacked size, and whether it is an unmodified distinv export."""
    try:
        archive = ZipFile(file)
    except BadZipFile:  # The xls format is not compressed.
        return 0, False
    properties = b""
    with archive:
        with suppress(KeyError), archive.open("docProps/core.xml") as part:
            properties = part.read(4_096)
        size = sum(each.file_size for each in archive.infolist())
    return size, f">{EXPORTED_AT.isoformat()}Z</dcterms:modified>".encode() in properties


def _rows(sheet: Any, marks: Marks, *, is_export: bool) -> Iterator[tuple[Any, ...]]:
    """Yield the rows that are not empty, with their marks applied."""
    first, width = sheet.start[1], sheet.width
    # Calamine's range ends before the rows that hold only uncalculated formulas.
    below = ((at, [""] * width) for at in sorted(marks.unreadable) if at > sheet.end[0])
    hidden = sorted(marks.hidden, key=lambda rows: -rows.start)
    shared = lru_cache(8 * _CHUNK_ROWS)(str)  # Pickle stores a shared string only once.
    merged: list[tuple[int, int, int, Any]] = []
    for at, row in chain(enumerate(sheet.iter_rows()), below):
        if at not in marks.unreadable and row.count("") == len(row):
            continue
        cells = [shared(v) if type(v) is str else _cell(v) for v in row]
        for column, cell in marks.unreadable.get(at, {}).items():
            if 0 <= column - first < width:
                cells[column - first] = cell
        # A covered cell may still hold an earlier value, which the user cannot see.
        merged = [each for each in merged if each[0] >= at]
        for _, left, _, value in merged:
            cells[left] = Merged(value, is_beside=False)
        for bottom, left, right in marks.merged.get(at, ()):
            if 0 <= left - first < width and (value := cells[left - first]) != "":
                merged.append((bottom, left - first, min(right - first + 1, width), value))
        for _, left, stop, value in merged:
            cells[left + 1 : stop] = [Merged(value, is_beside=True)] * (stop - left - 1)
        is_marked = bool(merged) or Unreadable in map(type, cells) or not ERRORS.isdisjoint(cells)
        while hidden and hidden[-1].stop <= at:
            hidden.pop()
        yield at + 1, cells, is_export, is_marked, bool(hidden) and at in hidden[-1]


def _cell(value: Any) -> Any:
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
    import resource

    kinds = resource.RLIMIT_AS, resource.RLIMIT_CPU, resource.RLIMIT_CORE
    inherited = [resource.getrlimit(kind) for kind in kinds]
    used_bytes = 0
    with suppress(OSError), open("/proc/self/statm") as statm:
        used_bytes = int(statm.read().split()[0]) * resource.getpagesize()

    def restrict(size: int) -> None:
        limits = used_bytes + _memory_bytes(size), cpu_seconds(size), 0
        for kind, limit, (soft, hard) in zip(kinds, limits, inherited):
            allowed = limit if soft == resource.RLIM_INFINITY else min(limit, soft)
            with suppress(ValueError, OSError):  # macOS rejects address space limits.
                resource.setrlimit(kind, (allowed, hard))

    return restrict
