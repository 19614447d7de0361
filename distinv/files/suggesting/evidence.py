"""Decide which of the ignored columns must stop an import that has no layout.

A column stops the import if it holds known words for a status, a direction or a location, or if
its heading names something that changes the result. Unknown words and numbers under an unknown
heading are not enough, because they differ from day to day. Such a column is merely unconfirmed.

This module summarizes the rows. The `*_doubts` modules hold the rules that judge the summaries.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from itertools import compress
from typing import Any

from attrs import Factory, define

from distinv.files.reading.cell_formats import folded, is_blank, is_total, number_of
from distinv.files.reading.columns import Columns
from distinv.files.reading.corrections import is_negative
from distinv.files.reading.row_reader import RowReader
from distinv.files.reading.table import Table
from distinv.files.suggesting import location_doubts, quantity_doubts, status_doubts
from distinv.files.suggesting.columns import competition
from distinv.files.suggesting.headings import matches
from distinv.files.suggesting.statuses import meaning_of
from distinv.files.suggesting.summaries import ColumnSummary, FileSummary
from distinv.files.suggesting.topics import Topic, topic_of
from distinv.files.words import flag_of, heading_of
from distinv.model import MAIN, Question

CHUNK_ROWS = 1_000
"""Number of rows that are summarized together, which is much faster than one at a time."""

_FOREIGN_CODE = re.compile(r"parent|supplier|vendor|manufact|old|alt|related|component|fnsku")
"""Matches a heading such as `Supplier SKU`, whose codes are not those of the line's item."""


@define
class _Chunk:
    """Rows with the same headings that have not been summarized yet."""

    cells: list[Sequence[Any]] = Factory(list)
    values: list[dict[str, Any]] = Factory(list)


class Evidence:
    """Collects the evidence during one reading of a file."""

    def __init__(self, table: Table) -> None:
        self._table = table
        branches = set(table.locations) - {MAIN}
        self._file = FileSummary(table.kind, table.wanted, table.locations, branches)
        self._unsellable = set(map(folded, table.unsellable))
        self._columns: dict[str, ColumnSummary] = {}
        self._chunks: dict[RowReader, _Chunk] = {}
        # An adjustment's reason is evidence too, and so is a key that a JSON object omits.
        self._needs_every_row = table.kind == "adjust" or table.is_json

    def add(self, reader: RowReader, cells: Sequence[Any], values: dict[str, Any]) -> None:
        """Add a row: all of its `cells`, and the `values` that the import reads from them."""
        if not reader.columns.unused and not self._needs_every_row:
            return
        if not _has_effect(values):
            return
        self._file.rows += 1
        if reader not in self._chunks:
            self._chunks[reader] = _Chunk()
        chunk = self._chunks[reader]
        chunk.cells.append(cells)
        chunk.values.append(values)
        # JSON has a chunk for each set of keys. They share the limit, to bound the memory.
        if len(chunk.cells) * len(self._chunks) >= CHUNK_ROWS:
            self._summarize_chunks()

    def questions(self) -> list[Question]:
        """Return a question for each column that must stop the import."""
        self._summarize_chunks()
        location_columns = []
        balances = []
        questions = []
        for column in self._columns.values():
            if location_doubts.may_hold_stock_of_location(column, self._file):
                location_columns.append(column)
            elif _may_matter(column) and (question := self._first_doubt(column)):
                questions.append(question)
            elif quantity_doubts.may_be_balance(column):
                balances.append(column)
        # One answer settles each of these groups.
        if balances:
            questions.insert(0, quantity_doubts.ask_for_balance(balances))
        if location_columns:
            questions.insert(0, location_doubts.ask_per_location(location_columns, self._file))
        return questions

    def summary(self, label: str) -> ColumnSummary | None:
        """Return the summary from which `questions` judged a column, or None if there is none."""
        return self._columns.get(label)

    def status_words(self, label: str) -> list[str] | None:
        """Return the words of an ignored column that holds the status of each line, or None.

        The saved layout lists these words, so that a new one in a later file raises a question.
        """
        column = self._columns.get(label)
        if column is None:  # No row had an effect, so the heading alone decides.
            column = ColumnSummary(label, topic_of(label), self._table.columns)
        if not column.has_few_values or not status_doubts.holds_line_status(column):
            return None
        return [value.strip() for value in column.signs_by_value if value.strip()]

    def _first_doubt(self, column: ColumnSummary) -> Question | None:
        """Return at most one question about a column, because it can have only one role."""
        file = self._file
        if _may_hold_skus(column):
            return competition("sku", [column.label, column.heading_for("sku")])
        if not file.wanted.amount:  # A list of items changes no stock.
            return None
        return (
            location_doubts.ask_if_location(column, file)
            or quantity_doubts.ask_if_packs(column, file)
            or quantity_doubts.ask_if_second_quantity(column, file)
            or status_doubts.ask_if_status(column, file)
        )

    def _summarize_chunks(self) -> None:
        """Summarize and drop the waiting rows, so that a large file is never held in memory."""
        for reader, chunk in self._chunks.items():
            self._summarize(reader, chunk)
        self._chunks.clear()

    def _summarize(self, reader: RowReader, chunk: _Chunk) -> None:
        """Add a chunk to the summaries, and let its prices show the file's decimal mark."""
        file = self._file
        amounts = [str(values.get(file.wanted.amount, "")) for values in chunk.values]
        signs = {amount: _sign_of(amount) for amount in set(amounts)}
        file.has_negatives |= -1 in signs.values()
        file.has_locations |= any("location" in values for values in chunk.values)
        adds_sellable = []
        if file.kind == "receive":
            for values, amount in zip(chunk.values, amounts, strict=True):
                adds_sellable.append(
                    signs[amount] > 0 and self._is_sellable(values, reader.columns)
                )
        for position in self._watched_positions(reader.columns):
            column = self._summary_of(reader, position)
            texts = [str(cells[position]) for cells in chunk.cells]
            column.rows += len(texts)
            column.locations |= file.branches.intersection(texts)
            _compare_with_amounts(column, texts, amounts, signs)
            if column.has_few_values:
                column.sellable_values.update(compress(texts, adds_sellable))
            if quantity_doubts.needs_closeness(column, file):
                _measure_closeness(column, texts, amounts)
            # A price in JSON has a decimal point in every country.
            if column.label in reader.layout.prices and not self._table.is_json:
                self._table.number_format.note_prices([cells[position] for cells in chunk.cells])

    def _is_sellable(self, values: dict[str, Any], columns: Columns) -> bool:
        """Return False for a row that goes to a location such as a quarantine.

        A mark such as "damaged" needs no question there, because those goods cannot be sold.
        """
        if not self._unsellable:
            return True
        locations = list(columns.by_location) or [str(values.get("location", MAIN))]
        return not self._unsellable.issuperset(map(folded, locations))

    def _watched_positions(self, columns: Columns) -> list[int]:
        """Return the columns to judge: the unused ones, and an adjustment's guessed texts."""
        positions = list(columns.unused)
        if self._file.kind == "adjust":  # A reason such as "sale" is a direction too.
            for role in ("reason", "note"):
                if role not in columns.mapped:
                    positions += columns.cells.get(role, ())
        return positions

    def _summary_of(self, reader: RowReader, position: int) -> ColumnSummary:
        """Return a column's summary, which JSON objects with different keys share by its label."""
        label = reader.columns.label(position)
        if label not in self._columns:
            topic: Topic = "other"  # A reason or a note is judged only by its words.
            if position in reader.columns.unused:
                topic = topic_of(reader.headings[position])
            self._columns[label] = ColumnSummary(label, topic, reader.columns)
        return self._columns[label]


def _sign_of(amount: str) -> int:
    """Return -1, 0 or 1. A quantity that is blank or unreadable counts as positive.

    The sign shows whether a word matters: "sale" beside -3 is harmless, but beside 3 it adds stock.
    """
    if is_negative(amount):
        return -1
    return 0 if number_of(amount) == 0 else 1


def _compare_with_amounts(
    column: ColumnSummary, texts: Sequence[str], amounts: Sequence[str], signs: dict[str, int]
) -> None:
    """Record the sign of the quantity beside each value, and whether a number differs from it.

    Both avoid needless questions: "out" is harmless beside negative quantities, and so is a column
    that only repeats the quantity.
    """
    if not column.has_few_values and (column.differs or not column.numbers):
        return  # More rows would add nothing to the summary.
    distinct_pairs = dict.fromkeys(zip(texts, amounts, strict=True))
    for text, amount in distinct_pairs:
        if column.has_few_values:
            column.signs_by_value.setdefault(text, set()).add(signs[amount])
        number = number_of(text)
        if number is not None and number != (number_of(amount) or 0):
            column.differs = True


def _measure_closeness(column: ColumnSummary, texts: Sequence[str], amounts: Sequence[str]) -> None:
    """Compare each number with the quantity beside it. Equal pairs are parsed only once.

    Numbers that stay near the quantity may be its correction, unlike prices or ids.
    """
    for (text, amount), rows in Counter(zip(texts, amounts, strict=True)).items():
        number = number_of(text)
        if number is not None:
            column.closeness.add(number, number_of(amount) or 0, rows)


def _may_matter(column: ColumnSummary) -> bool:
    """Return False for a column that is empty, or known to be harmless in its shop system."""
    system = column.columns.system
    if system is not None and heading_of(column.label) in system.ignored:
        return False
    if "+" in column.label:  # Under the heading `+/-`, a dash is not a blank.
        return True
    return not all(map(is_blank, column.signs_by_value))


def _may_hold_skus(column: ColumnSummary) -> bool:
    """Return whether a heading mentions a SKU, while the SKUs come from a vaguer heading.

    If `Item` is read while `Shop SKU` is ignored, the stock may be booked under the wrong codes.
    """
    name = heading_of(column.label)
    if "sku" not in name or _FOREIGN_CODE.search(name):
        return False
    if column.is_decided("sku") or matches("sku", column.heading_for("sku"), groups=1):
        return False
    return column.topic in ("", "other")  # `SKU price` holds no codes.


def _has_effect(values: dict[str, Any]) -> bool:
    """Return whether a row may change the stock. The other rows are no evidence."""
    if "sku" not in values:  # A line with only a reference may hold the status of an order.
        return "reference" in values and "quantity" not in values
    if "cancelled" in values:
        for cell in values["cancelled"].values():
            if flag_of(cell) is not False and not is_blank(cell):  # It is a yes or a date.
                return False
    if "status" in values:
        for cell in values["status"].values():
            if meaning_of(str(cell)) in ("cancelled", "skip"):
                return False
    return not is_total(str(values["sku"]))
