"""Write tabular files atomically, in a form that stops spreadsheets from reinterpreting text."""

import csv
import json
import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from distinv._util.disk.durable import FileDurability, replacement
from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.formats.cell_formats import INVISIBLE
from distinv.files.formats.workbook_loader import EXACT_IN_A_CELL, EXPORTED_AT
from distinv.files.words import MONTH_NAMES, NO, YES, vocabulary, words_for

_SHEET_ROWS_MAX = 1_048_575
_HEADER_CHARS_MAX = 255
_CELL_CHARS_MAX = 32_767
"""Maximum length of a spreadsheet cell, in UTF-16 code units."""
_ESCAPE = r"_x[0-9A-Fa-f]{4}|[\x00-\x08\x0b-\x1f\ufffe\uffff]"
_MISENCODED = re.compile(rf"_x[0-9A-Fa-f]{{4}}(?:{_ESCAPE})")
"""Matches text that xlsxwriter escapes incorrectly in a plain cell.

The text consists of an xlsx escape sequence, such as `_x000D_`, that overlaps with the next one.
Rich text needs a stricter check, because there xlsxwriter corrupts every escape sequence.
"""
_SMALL = re.compile(r"0|[1-9]\d{0,8}")
"""Matches the numbers that a spreadsheet shows exactly as they are written."""
_MONTHS = frozenset(month[:3] for month in words_for("fixed_sheet_month").exact)
_BOOLEANS = YES | NO
_WORD = re.compile(r"[^\W\d_]+")
_ENGLISH_MONTHS = ",".join(vocabulary()[month]["en"] for month in MONTH_NAMES)
_MONTH = f"(?:{_ENGLISH_MONTHS.replace(',', '|')})"
_FORMULA = re.compile(r"\s*+(?:[=+@]|-(?![\d.,]+\Z)).", re.DOTALL)
"""Matches the start of text that a spreadsheet would run. Some skip spaces before it."""
_ALTERED = re.compile(
    rf"""(?=\d) (?: 0\d+ | \d{{12,}} | \d+\.\d*0 | \d+(?:\.\d+)?e[+-]?\d\d?  # Numbers.
      | [0-3]?\d [-/] (?:[0-3]?\d | {_MONTH}) (?:[-/]\d{{2,4}})? )  # Dates.
    | (?=[jfmasond]) {_MONTH} -? \d\d?""",
    re.VERBOSE | re.IGNORECASE | re.DOTALL | re.ASCII,
)
"""Matches text that spreadsheets change. `as_text` also protects text that they only might."""
_JSON_TYPES = frozenset([bool, dict])
"""The types of the values that a cell holds as JSON."""


class Numeral(str):
    """A string that is written to a spreadsheet as a number rather than as text."""


def as_text(text: str) -> str:
    """Wrap `text` as in `="00417"` if a spreadsheet would otherwise reinterpret it.

    Spreadsheets convert anything that resembles a formula, number, date or boolean.
    """
    if not text or _SMALL.fullmatch(text):
        return text
    folded = text.casefold()
    has_special_start = text[0] in "=+-@'"
    is_padded = text != text.strip().strip(INVISIBLE)
    if has_special_start or is_padded or folded in _BOOLEANS or _resembles_number_or_date(folded):
        return _wrapped(text)
    return text


def _wrapped(text: str) -> str:
    return '="' + text.replace('"', '""') + '"'


def texts_in(rows: Iterable[Sequence[Any]]) -> list[str]:
    """Return the distinct texts of these rows. A `Numeral` is none."""
    return list(dict.fromkeys([cell for row in rows for cell in row if type(cell) is str]))


def first_altered(texts: Iterable[str]) -> str | None:
    """Return the first text that a spreadsheet would change on opening it in plain CSV."""
    return next(filter(_ALTERED.fullmatch, texts), None)


def wrapped_formulas(texts: Iterable[str]) -> dict[str, str]:
    """Return the harmless form of each text that a spreadsheet would run as a formula."""
    return {text: _wrapped(text) for text in filter(_FORMULA.match, texts)}


def unwrapped_formula(cell: str) -> str:
    """Undo `wrapped_formulas` for one cell. Any other text stays as it is, even `="007"`."""
    if not cell.startswith('="'):
        return cell
    text = cell[2:-1].replace('""', '"')
    return text if _FORMULA.match(text) and _wrapped(text) == cell else cell


def _resembles_number_or_date(folded: str) -> bool:
    """Return whether lower-case text has digits, and only words as in `1e5`, `3 pm` or `mar-1`.

    A spreadsheet would convert such a SKU on opening the file, and its spelling would be lost.
    """
    if not any(char.isdigit() for char in folded):
        return False
    return all(word in ("e", "am", "pm") or word[:3] in _MONTHS for word in _WORD.findall(folded))


@contextmanager
def replacing(path: Path) -> Iterator[Path]:
    """Yield a temporary path, and rename that file to `path` unless the block raises an exception.

    Readers thus see either the old file or the whole new one. Raises OSError on failure.
    """
    if path.exists() and not path.is_file():
        # Renaming would replace a device or pipe.
        raise OSError(0, Message("it is not a regular file"))
    with replacement(path, FileDurability.WHERE_POSSIBLE) as part:
        yield part


def write_rows(
    path: Path,
    format: str,
    columns: Sequence[str],
    rows: Iterable[Sequence[Any]],
    separator: str = ",",
    *,
    bom: bool = False,
    title: str | None = None,
) -> int:
    """Write the rows and return their number. The same rows always produce the same bytes.

    `bom` adds a byte-order mark, which spreadsheets need to recognize UTF-8. Raises OSError if
    writing fails, or InvalidRequest if the format cannot hold the rows. Use `replacing` to avoid
    leaving a partial file. Only a workbook has room for a `title`.
    """
    if format == "xlsx":
        return _write_workbook(path, columns, rows, title)
    count = 0
    encoding = "utf-8-sig" if bom else "utf-8"
    # Only rejected JSON lines can contain lone surrogates. Stored text never does.
    with path.open("w", encoding=encoding, errors="backslashreplace", newline="") as file:
        # All text is quoted, because some readers would end a row at a bare carriage return.
        table = csv.writer(file, "unix", delimiter=separator, quoting=csv.QUOTE_NONNUMERIC)
        if format == "csv":
            table.writerow(columns)
        for row in rows:
            count += 1
            if format == "csv":
                is_plain = _JSON_TYPES.isdisjoint(map(type, row))
                table.writerow(row if is_plain else map(_cell, row))
            else:
                named = {name: cell for name, cell in zip(columns, row) if cell not in (None, "")}
                file.write(json.dumps(named, ensure_ascii=False) + "\n")
    return count


def spreadsheet_rows(
    columns: Sequence[str], rows: Iterable[Sequence[Any]], *, is_csv: bool
) -> Iterator[list[Any]]:
    """Convert rows, each starting with its SKU, to cells that a spreadsheet keeps unchanged.

    Raises InvalidRequest for a value that no cell can hold.
    """
    for row in rows:
        cells = [_spreadsheet_cell(value, is_csv=is_csv) for value in row]
        for column, cell in zip(columns, cells):
            if isinstance(cell, str) and (problem := _cell_problem(cell, is_csv=is_csv)):
                raise InvalidRequest(
                    Message(
                        "cannot export the {column} of {sku!r} for a spreadsheet: {problem}. "
                        "Export plain csv or jsonl instead.",
                        column=column,
                        sku=row[0],
                        problem=problem,
                    )
                )
        yield cells


def _spreadsheet_cell(value: Any, *, is_csv: bool) -> Any:
    """Return a value in a form that a spreadsheet neither rounds nor reinterprets.

    Numbers with too many digits become text. CSV has no cell types, so its text needs `as_text`.
    """
    if isinstance(value, dict):  # ASCII escapes would make the text up to six times as long.
        return json.dumps(value, sort_keys=True, ensure_ascii=False)
    if isinstance(value, int) and abs(value) >= EXACT_IN_A_CELL:
        value = str(value)
    if isinstance(value, Numeral) and int(re.sub("[-.,]", "", value)) < EXACT_IN_A_CELL:
        return value
    return as_text(value) if is_csv and isinstance(value, str) else value


def _cell_problem(text: str, *, is_csv: bool) -> str:
    """Return why a cell would truncate or corrupt this text, or "" if the text is safe."""
    if len(text.encode("utf-16-le")) > 2 * _CELL_CHARS_MAX:
        return Message(
            "the text exceeds the limit of {limit:,} characters per cell", limit=_CELL_CHARS_MAX
        )
    if is_csv:
        return ""
    if _MISENCODED.search(text) or (_is_xml(text) and re.search(_ESCAPE, text)):
        return Message(
            "the text contains control characters or _xHHHH_ sequences, which xlsx would alter"
        )
    return ""


def _is_xml(text: str) -> bool:
    """Return whether `write_string` would mistake the text for rich-text XML."""
    return text.startswith("<r>") and text.endswith("</r>")


def _write_workbook(
    path: Path, columns: Sequence[str], rows: Iterable[Sequence[Any]], title: str | None
) -> int:
    """Write the rows as an xlsx workbook and return their number."""
    try:
        import xlsxwriter  # type: ignore[import-untyped,unused-ignore]
    except ImportError:
        raise InvalidRequest(
            Message(
                "writing xlsx requires pip install 'distinv[excel]'; install it, or export as csv"
            )
        ) from None
    options = {"constant_memory": True, "use_zip64": True}
    try:
        with path.open("wb") as file, xlsxwriter.Workbook(file, options) as book:
            properties: dict[str, object] = {"created": EXPORTED_AT}  # For reproducible output.
            if title:
                properties["title"] = title
            book.set_properties(properties)
            return _write_sheet(book, columns, rows, title)
    except xlsxwriter.exceptions.FileCreateError as error:
        raise error.args[0] from None  # Callers expect the OSError that xlsxwriter has wrapped.


def _write_sheet(
    book: Any, columns: Sequence[str], rows: Iterable[Sequence[Any]], title: str | None
) -> int:
    """Add a sheet, and return its number of rows. Raises InvalidRequest rather than lose data."""
    sheet = book.add_worksheet()
    if title:  # A further row or sheet would disturb the programs that read the workbook.
        sheet.set_header(f"&L{title}"[:_HEADER_CHARS_MAX])  # openpyxl requires the alignment.
    text_format = book.add_format({"num_format": "@"})  # Codes stay text even if they are edited.
    sheet.set_column(0, 1, width=30)  # These are the SKU and the name.
    sheet.freeze_panes(1, 0)
    sheet.write_row(0, 0, columns, book.add_format({"bold": True}))
    count = 0
    for count, row in enumerate(rows, 1):
        if count > _SHEET_ROWS_MAX:
            raise InvalidRequest(
                Message(
                    "the export exceeds the limit of {limit:,} rows per sheet; "
                    "export as csv instead",
                    limit=_SHEET_ROWS_MAX,
                )
            )
        for column, value in enumerate(map(_cell, row)):
            if not _write_cell(sheet, count, column, value, text_format):
                raise InvalidRequest(
                    Message(
                        "the {column} of {sku!r} does not fit in a cell; export as csv instead",
                        column=columns[column],
                        sku=row[0],
                    )
                )
    return count


def _write_cell(sheet: Any, row: int, column: int, value: Any, text_format: Any) -> bool:
    """Write a cell, and return whether it fitted. xlsxwriter truncates instead of raising."""
    if value in (None, ""):
        return True
    if isinstance(value, int | float):
        error_code = sheet.write_number(row, column, value)
    elif _is_xml(value):  # In fragments, the text is escaped instead of being copied as markup.
        error_code = sheet.write_rich_string(row, column, "<", "r", value[2:], text_format)
    else:
        error_code = sheet.write_string(row, column, value, text_format)
    return not error_code


def _cell(value: Any) -> Any:
    """Encode booleans and dicts as JSON, which is how an import expects them in a cell."""
    return json.dumps(value, sort_keys=True) if type(value) in _JSON_TYPES else value
