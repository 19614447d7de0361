"""CSV downloads in the form that a spreadsheet in the visitor's language opens correctly."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime
from decimal import Decimal

from starlette.responses import Response

from distinv._util.times import format_short_time
from distinv.files.export.writing import as_text
from distinv.files.parsing.workbook_loader import EXACT_IN_A_CELL
from distinv.web.page.language import Language
from distinv.web.temporary import StoredFile


def separator_of(language: Language) -> str:
    return ";" if language.decimal == "," else ","


def csv_line(cells: Iterable[str | Decimal | datetime | None], language: Language) -> bytes:
    line = separator_of(language).join([_cell(each, language.decimal) for each in cells])
    return f"{line}\r\n".encode()


def _cell(value: str | Decimal | datetime | None, decimal_mark: str) -> str:
    if isinstance(value, datetime):
        return format_short_time(value)  # A spreadsheet treats a time with an offset as text.
    if isinstance(value, Decimal):
        whole, _, decimals = f"{value:f}".partition(".")
        decimals = decimals.rstrip("0")
        is_exact = abs(int(whole + decimals)) < EXACT_IN_A_CELL
        if len(decimals) == 3:
            decimals += "0"  # Otherwise an import could read 1.125 as 1125.
        value = f"{whole}{decimal_mark}{decimals}" if decimals else whole
        if is_exact:
            return value
    return '"' + as_text(value).replace('"', '""') + '"' if value else ""


def attachment(stored: StoredFile, stem: str) -> Response:
    """Return a response that downloads a CSV file, with today's date in its name."""
    return stored.download(f"{stem}-{datetime.now():%Y-%m-%d}.csv", "text/csv")
