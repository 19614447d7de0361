"""The file that an export writes, with the options that all kinds of export share."""

import json
import os
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from pathlib import Path
from typing import Any

from distinv._util.messages import FOR_EXCEL, Message
from distinv.api.json_values import plain
from distinv.api.periods import describe_period
from distinv.errors import InvalidRequest, StorageError
from distinv.files.formats.cells import check_separator
from distinv.files.formats.workbook_loader import EXACT_IN_A_CELL
from distinv.files.formats.writing import (
    Numeral,
    first_altered,
    replacing,
    spreadsheet_rows,
    texts_in,
    wrapped_formulas,
    write_rows,
)
from distinv.model import ExportReport, Period

_BATCH_ROWS = 500
"""Number of rows that are written between two checks for cancellation."""


def _format_by_suffix(path: Path) -> str:
    name = path.name.lower()
    if name.endswith((".jsonl", ".ndjson")):
        return "jsonl"
    if name.endswith(".xlsx"):
        return "xlsx"
    return "csv"


def _check_options(format: str, separator: str | None, *, for_excel: bool) -> None:
    """Raise InvalidRequest if an option of an export is invalid, or does not suit the format."""
    if format not in ("csv", "jsonl", "xlsx"):
        raise InvalidRequest(
            Message("format must be csv, jsonl or xlsx, not {format!r:.60}", format=format)
        )
    check_separator(separator)
    if format == "jsonl" and (for_excel or separator is not None):
        raise InvalidRequest(
            Message("for_excel and separator cannot be used with jsonl; use csv instead")
        )


class ExportFile:
    """A path and a format. Nothing is written until all rows are known."""

    def __init__(
        self,
        path: str | os.PathLike[str],
        format: str | None,
        *,
        for_excel: bool,
        separator: str | None,
        check_cancelled: Callable[[], None],
    ) -> None:
        """Raises InvalidRequest if an argument is invalid."""
        if format is None:
            format = _format_by_suffix(Path(path))
        _check_options(format, separator, for_excel=for_excel)
        self.format = format
        self.for_excel = for_excel or format == "xlsx"
        self.period: Period | None = None
        """The period to state in the summary and the result."""
        self._check_cancelled = check_cancelled
        self._altered_cell: str | None = None
        self._separator = separator or ","
        self._path = Path(path)
        if not self._path.name:
            raise InvalidRequest(
                Message("the export path {path!r} must include a file name", path=os.fspath(path))
            )

    def write(
        self, what: str, rows: Iterator[Sequence[Any]], seq: int, digest: str = ""
    ) -> ExportReport:
        """Write the rows, which start with the headings, and a JSON summary next to them.

        Raises StorageError if writing fails, or InvalidRequest if the format cannot hold the data.
        """
        columns = next(rows)
        rows = self._checked(rows)
        title = None
        if what == "report" and self.period:
            title = describe_period(self.period)
        if self.for_excel:
            rows = spreadsheet_rows(columns, rows, is_csv=self.format == "csv")
        summary_path = self._path.with_name(f"{self._path.name}.json")
        try:
            with replacing(summary_path) as summary, replacing(self._path) as part:
                count = write_rows(
                    part,
                    self.format,
                    columns,
                    rows,
                    self._separator,
                    bom=self.for_excel,
                    title=title,
                )
                metadata = {"what": what, "rows": count, "seq": seq, "digest": digest}
                if self.period:
                    metadata["period"] = plain(self.period)
                summary.write_text(json.dumps(metadata) + "\n", "utf-8")
                # A crash between the two renames must not leave the old summary with new rows.
                summary_path.unlink(missing_ok=True)
        except OSError as error:
            raise StorageError(
                Message(
                    "cannot write {path} and {summary}: {cause}",
                    path=str(self._path),
                    summary=summary_path.name,
                    cause=error.strerror,
                )
            ) from None
        return ExportReport(
            os.fspath(self._path), count, seq, digest, period=self.period, warnings=self._warnings()
        )

    def _checked(self, rows: Iterator[Sequence[Any]]) -> Iterator[Sequence[Any]]:
        """Yield the rows until the export is cancelled."""
        is_plain_csv = self.format == "csv" and not self.for_excel
        while batch := list(islice(rows, _BATCH_ROWS)):
            self._check_cancelled()
            yield from self._without_formulas(batch) if is_plain_csv else batch

    def _without_formulas(self, rows: Sequence[Sequence[Any]]) -> Sequence[Sequence[Any]]:
        """Return the rows for plain CSV, and look for a cell to warn of."""
        texts = texts_in(rows)
        if self._altered_cell is None:
            self._altered_cell = first_altered(texts)
        wrapped = wrapped_formulas(texts)
        if not wrapped:
            return rows
        return [
            [wrapped.get(cell, cell) if type(cell) is str else cell for cell in row] for row in rows
        ]

    def _warnings(self) -> tuple[str, ...]:
        if self._altered_cell is None:
            return ()
        warning = Message(
            "a spreadsheet would change cells such as {cell!a:.40}; to open the file in one, "
            "export it with {option}",
            cell=self._altered_cell,
            option=FOR_EXCEL,
        )
        return (warning,)

    def in_units(self, quantity: int, scale: int) -> int | float | str:
        """Format a quantity in the item's unit, as `1.25`, or `1,25` if the separator is `;`."""
        if not scale:
            return quantity
        if self.format != "csv" and abs(quantity) < EXACT_IN_A_CELL:
            return float(quantity / 10**scale)  # Larger quantities would lose digits as floats.
        whole, part = divmod(abs(quantity), 10**scale)
        if not part:
            return int(quantity // 10**scale)
        decimals = f"{part:0{scale}}".rstrip("0")
        if len(decimals) == 3:
            decimals += "0"  # Otherwise 1.125 could be read as 1125.
        mark = "," if self._separator == ";" else "."
        sign = "-" if quantity < 0 else ""
        return Numeral(f"{sign}{whole}{mark}{decimals}")
