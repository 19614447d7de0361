"""CSV downloads in the form that a spreadsheet in the visitor's language opens correctly."""

from collections.abc import Iterable
from datetime import UTC, date, datetime
from decimal import Decimal
from functools import lru_cache

from starlette.responses import Response

from distinv._util.times import format_short_time
from distinv.files.formats.workbook_loader import EXACT_IN_A_CELL
from distinv.files.formats.writing import as_text
from distinv.web.page.frame.language import Language
from distinv.web.temporary import StoredFile

_CACHED_TEXTS = 20_000
_CACHED_TIMES = 100

_Cell = str | Decimal | date | None


def separator_of(language: Language) -> str:
    return ";" if language.decimal == "," else ","


class CsvEncoder:
    """Encodes the lines of one file, in which most texts and times repeat a recent one."""

    def __init__(self, language: Language) -> None:
        self._separator = separator_of(language)
        self._decimal_mark = language.decimal
        self._text = lru_cache(_CACHED_TEXTS)(_quoted)
        # A spreadsheet treats a time with an offset as text.
        self._time = lru_cache(_CACHED_TIMES)(format_short_time)

    def line(self, cells: Iterable[_Cell]) -> bytes:
        line = self._separator.join([self._cell(each) for each in cells])
        return f"{line}\r\n".encode()

    def _cell(self, value: _Cell) -> str:
        if isinstance(value, datetime):
            # In a zone whose clocks go back, the two readings of 02:30 would be equal cache keys.
            return self._time(value.astimezone(UTC))
        if isinstance(value, date):
            return value.isoformat()
        if isinstance(value, Decimal):
            return _number(value, self._decimal_mark)
        return self._text(value) if value else ""


def _number(value: Decimal, decimal_mark: str) -> str:
    whole, _, decimals = f"{value:f}".partition(".")
    decimals = decimals.rstrip("0")
    is_exact = abs(int(whole + decimals)) < EXACT_IN_A_CELL
    if len(decimals) == 3:
        decimals += "0"  # Otherwise an import could read 1.125 as 1125.
    text = f"{whole}{decimal_mark}{decimals}" if decimals else whole
    return text if is_exact else _quoted(text)


def _quoted(text: str) -> str:
    return '"' + as_text(text).replace('"', '""') + '"'


def attachment(stored: StoredFile, stem: str) -> Response:
    """Return a response that downloads a CSV file, with today's date in its name."""
    return stored.download(f"{stem}-{datetime.now():%Y-%m-%d}.csv", "text/csv")
