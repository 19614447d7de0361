"""Writing files of rows: whole or not at all, and so that every text stays text."""

from __future__ import annotations

import csv
import json
import os
import re
from collections.abc import Iterable, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Literal, TextIO, TypeAlias

from distinv.errors import InvalidRequest
from distinv.inventory.files.words import MONTHS, NO, YES

WrittenFormat: TypeAlias = Literal["csv", "jsonl", "xlsx"]

EXACT_IN_A_CELL = 10**15
"""Spreadsheets keep fifteen digits of a number."""
_SHEET_ROWS_MAX = 1_048_575
_SMALL = re.compile(r"0|[1-9]\d{0,8}")
_MONTHS = frozenset(month[:3] for month in MONTHS)
_WORD = re.compile(r"[^\W\d_]+")


def as_text(text: str) -> str:
    """A text as a cell that stays this text in a spreadsheet: `="00417"`, if it would not else.

    A spreadsheet takes what it can for a formula, a number, a date or a truth value.
    """
    if not text or _SMALL.fullmatch(text):
        return text
    small = text.casefold()
    is_odd = small in YES | NO or (
        any(char.isdigit() for char in text)
        and all(word in ("e", "am", "pm") or word[:3] in _MONTHS for word in _WORD.findall(small))
    )
    if is_odd or text[0] in "=+-@'" or text != text.strip():
        return '="' + text.replace('"', '""') + '"'
    return text


def write_rows(
    path: Path,
    format: WrittenFormat,
    columns: Sequence[str],
    rows: Iterable[Sequence[Any]],
    *,
    separator: str = ",",
    mark: bool = False,
) -> int:
    """Write a whole file, or none: how many rows. The same rows always make the same bytes.

    `mark`: with a byte-order mark, by which spreadsheets know UTF-8. Raises OSError.
    """
    part = path.with_name(f".{path.name}.part")
    try:
        if format == "xlsx":
            count = _write_workbook(part, columns, rows)
        else:
            with part.open("w", encoding="utf-8-sig" if mark else "utf-8", newline="") as file:
                count = _write(file, format, columns, rows, separator)
        with part.open("r+b") as written:
            os.fsync(written.fileno())
        os.replace(part, path)
    finally:
        part.unlink(missing_ok=True)
    return count


def _write(
    file: TextIO,
    format: WrittenFormat,
    columns: Sequence[str],
    rows: Iterable[Sequence[Any]],
    separator: str,
) -> int:
    count = 0
    # Text is quoted whatever it holds: a lone carriage return would end a row for some readers.
    table = csv.writer(file, delimiter=separator, lineterminator="\n", quoting=csv.QUOTE_NONNUMERIC)
    if format == "csv":
        table.writerow(columns)
    for row in rows:
        count += 1
        if format == "csv":
            table.writerow([_cell(value) for value in row])
        else:
            named = {name: value for name, value in zip(columns, row) if value not in (None, "")}
            file.write(json.dumps(named, ensure_ascii=False) + "\n")
    return count


def _write_workbook(path: Path, columns: Sequence[str], rows: Iterable[Sequence[Any]]) -> int:
    """Raises InvalidRequest and OSError."""
    try:
        import xlsxwriter  # type: ignore[import-untyped,unused-ignore]
    except ImportError:
        raise InvalidRequest("To write xlsx: pip install 'distinv[excel]'. Or take csv.") from None
    count = 0
    try:
        with path.open("wb") as file, xlsxwriter.Workbook(file, {"constant_memory": True}) as book:
            book.set_properties({"created": datetime(2000, 1, 1)})  # equal rows, equal bytes
            sheet, text = book.add_worksheet(), book.add_format({"num_format": "@"})
            sheet.set_column(0, 1, 30)
            sheet.freeze_panes(1, 0)
            sheet.write_row(0, 0, columns, book.add_format({"bold": True}))
            for count, row in enumerate(rows, 1):
                if count > _SHEET_ROWS_MAX:
                    raise InvalidRequest(f"A sheet holds {_SHEET_ROWS_MAX:,} rows: take csv.")
                for column, value in enumerate(map(_cell, row)):
                    if isinstance(value, int | float) and value < EXACT_IN_A_CELL:
                        sheet.write_number(count, column, value)
                    elif isinstance(value, str) and value.startswith("<r>"):
                        # `write_string` would take it for the XML of a formatted text.
                        sheet.write_rich_string(count, column, "<", "r", value[2:], text)
                    elif value not in (None, ""):
                        sheet.write_string(count, column, str(value), text)
    except xlsxwriter.exceptions.FileCreateError as error:
        raise error.args[0] from None
    return count


def _cell(value: Any) -> Any:
    """A value as CSV has it, and `import` reads it."""
    return json.dumps(value, sort_keys=True) if isinstance(value, bool | dict) else value
