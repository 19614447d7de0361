"""Decide which of the ignored columns stop an import with a question.

A column does so if its values could change what is booked. Under a recognized heading, such as
`Shipped`, weaker evidence is enough than under an unknown one.

This module summarizes the rows. The `*_doubts` modules hold the rules that judge the summaries.
"""

from collections import Counter
from collections.abc import Sequence
from itertools import compress
from typing import Any

from attrs import Factory, define

from distinv.files.formats.cell_formats import folded, is_blank, is_total, number_of
from distinv.files.reading.layouts import location_doubts, quantity_doubts, status_doubts
from distinv.files.reading.layouts.columns import competition, system_of
from distinv.files.reading.layouts.downloads import is_download_column
from distinv.files.reading.layouts.statuses import meaning_of
from distinv.files.reading.layouts.summaries import ColumnSummary, FileSummary, quantity_of
from distinv.files.reading.layouts.topics import Subject, subject_of
from distinv.files.reading.rows.columns import Columns
from distinv.files.reading.rows.corrections import is_negative
from distinv.files.reading.rows.known_headings import matches
from distinv.files.reading.rows.row_reader import RowReader
from distinv.files.reading.rows.table import Table
from distinv.files.words import flag_of, heading_of
from distinv.model import MAIN, Question

CHUNK_ROWS = 1_000
"""Number of rows that are summarized together, which is much faster than one at a time."""


@define
class _Chunk:
    """Rows with the same headings that have not been summarized yet."""

    numbers: list[int] = Factory(list)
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
        # The reason of a change is evidence too, and so is a key that a JSON object omits.
        has_texts = bool(table.heading_for("reason") or table.heading_for("note"))
        self._needs_every_row = (table.wanted.subject == "changes" and has_texts) or table.is_json

    def add(self, reader: RowReader, cells: Sequence[Any], values: dict[str, Any]) -> None:
        """Add a row: all of its `cells`, and the `values` that the import reads from them."""
        if not reader.columns.unused and not self._needs_every_row:
            return
        is_subheading = len(values) == 1 and sum(cell != "" for cell in cells) == 1
        if is_subheading or not _has_effect(values):
            return
        self._file.rows += 1
        if reader not in self._chunks:
            self._chunks[reader] = _Chunk()
        chunk = self._chunks[reader]
        chunk.numbers.append(self._file.rows)
        chunk.cells.append(cells)
        chunk.values.append(values)
        # JSON has a chunk for each set of keys. They share the limit, to bound the memory.
        if len(chunk.cells) * len(self._chunks) >= CHUNK_ROWS:
            self._summarize_chunks()

    def questions(self) -> list[Question]:
        """Return at most one question for each column, since it can have only one role."""
        self._summarize_chunks()
        file = self._file
        questions = []
        columns = [column for column in self._columns.values() if _may_matter(column)]
        for column in columns:
            if question := quantity_doubts.ask_if_loose_units(column, columns, file):
                return [question]  # The answer also settles the pack size.
        location_columns = []
        about_refunds = []
        about_numbers = []
        for column in columns:
            if location_doubts.holds_stock_of_location(column, file):
                location_columns.append(column)
            elif question := self._contradiction(column):
                questions.append(question)
            elif not self._is_unexplained(column):
                continue
            elif quantity_doubts.holds_refunded_money(column, file):
                about_refunds.append(quantity_doubts.ask_about_refunded_money(column))
            elif question := self._suspicion(column):
                questions.append(question)
            elif question := quantity_doubts.ask_if_other_numbers(column, file):
                about_numbers.append(question)
        if location_columns:  # One answer settles them all.
            questions.insert(0, location_doubts.ask_per_location(location_columns, file))
        if questions:
            return questions  # Their answers may explain the remaining numbers.
        if about_numbers:
            used = self._columns[about_numbers[0].subject].quantity_heading
            return [quantity_doubts.merged(about_numbers, used)]
        return [question for question in about_refunds if question]

    def summary(self, label: str) -> ColumnSummary | None:
        """Return the summary from which a column was judged, or None if there is none."""
        return self._columns.get(label)

    def status_words(self, label: str) -> list[str] | None:
        """Return the words of an ignored column that holds the status of each line, or None.

        The saved layout lists these words, so that a new one in a later file raises a question.
        """
        column = self._columns.get(label)
        if column is None:  # No row had an effect, so the heading alone decides.
            column = ColumnSummary(label, subject_of(label), self._table.columns)
        if not column.has_few_values or not status_doubts.holds_line_status(column):
            return None
        return [value.strip() for value in column.signs_by_value if value.strip()]

    def _contradiction(self, column: ColumnSummary) -> Question | None:
        """Ask about a column whose heading is recognized, if its values would change the result."""
        file = self._file
        if _may_hold_skus(column):
            return competition("sku", [column.label, column.heading_for("sku")])
        if not file.wanted.amount:  # A list of items changes no stock.
            return None
        if quantity_doubts.holds_refunded_money(column, file):
            return None
        question = (
            location_doubts.ask_if_location(column, file)
            or quantity_doubts.ask_if_packs(column, file)
            or quantity_doubts.ask_if_second_quantity(column, file)
        )
        if question is None and status_doubts.is_headed_as_status(column):
            return status_doubts.ask_if_status(column, file)
        return question

    def _is_unexplained(self, column: ColumnSummary) -> bool:
        """Return False for a column that a known format or a role as a text accounts for."""
        if not self._file.wanted.amount or column.is_from_system or self._table.has_export_headings:
            return False
        headings = column.columns.headings
        if column.may_hold_quantities and is_download_column(column.label, headings):
            return False
        if self._file.wanted.subject == "stock" and _is_sales_report(headings):
            return False
        return not column.is_read_as_text

    def _suspicion(self, column: ColumnSummary) -> Question | None:
        """Ask about a column whose values would matter under the right heading."""
        file = self._file
        question = location_doubts.ask_if_unknown_location(column, file)
        return question or status_doubts.ask_if_status(column, file)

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
        sample = self._sample_of(chunk, reader.columns)
        file.first_quantities |= _numbers_in(sample, amounts)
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
            column.first_numbers |= _numbers_in(sample, texts)
            # A price in JSON has a decimal point in every country.
            if column.label in reader.layout.prices and not self._table.is_json:
                self._table.number_format.note_prices([cells[position] for cells in chunk.cells])

    def _sample_of(self, chunk: _Chunk, columns: Columns) -> dict[int, int]:
        """Return the index of each row to sample: the first ones, and those with packs."""
        packs = [at for at in columns.unused if subject_of(columns.headings[at]) == "packs"]
        if len(self._file.first_quantities) >= 2 * CHUNK_ROWS:
            packs = []
        sample = {}
        for index, (row, cells) in enumerate(zip(chunk.numbers, chunk.cells, strict=True)):
            if row <= CHUNK_ROWS or (packs and number_of(str(cells[packs[0]]))):
                sample[row] = index
        return sample

    def _is_sellable(self, values: dict[str, Any], columns: Columns) -> bool:
        """Return False for a row that goes to a location such as a quarantine.

        A mark such as "damaged" needs no question there, because those goods cannot be sold.
        """
        if not self._unsellable:
            return True
        locations = list(columns.by_location) or [str(values.get("location", MAIN))]
        return not self._unsellable.issuperset(map(folded, locations))

    def _watched_positions(self, columns: Columns) -> list[int]:
        """Return the columns to judge: the unused ones, and the guessed texts of changes."""
        positions = list(columns.unused)
        if self._file.wanted.subject == "changes":  # "Sale" and "to follow" are directions too.
            for role in ("reason", "note"):
                if role not in columns.mapped:
                    positions += columns.cells.get(role, ())
        return positions

    def _summary_of(self, reader: RowReader, position: int) -> ColumnSummary:
        """Return a column's summary, which JSON objects with different keys share by its label."""
        label = reader.columns.label(position)
        if label not in self._columns:
            subject: Subject = "label"  # A reason or a note is judged only by its words.
            if position in reader.columns.unused:
                subject = subject_of(reader.headings[position])
            self._columns[label] = ColumnSummary(label, subject, reader.columns)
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
    """Record the sign of the quantity beside each value, and count the numbers that differ.

    Both avoid needless questions: "out" is harmless beside negative quantities, and so is a column
    that only repeats the quantity.
    """
    if not column.has_few_values and not column.may_hold_quantities:
        return  # More rows would add nothing to the summary.
    for (text, amount), rows in Counter(zip(texts, amounts, strict=True)).items():
        if column.has_few_values:
            column.signs_by_value.setdefault(text, set()).add(signs[amount])
        number = quantity_of(text)
        if number is None or number == (quantity_of(amount) or 0):
            continue
        if not column.differing_rows:
            column.first_difference = text, amount
        column.differing_rows += rows


def _numbers_in(sample: dict[int, int], texts: Sequence[str]) -> dict[int, float]:
    """Return the number that a column has in each sampled row, if it has one."""
    numbers = {row: quantity_of(texts[index]) for row, index in sample.items()}
    return {row: number for row, number in numbers.items() if number is not None}


def _may_matter(column: ColumnSummary) -> bool:
    """Return False for a column that is empty, or known to be harmless in its shop system."""
    system = column.columns.system
    if system is not None and heading_of(column.label) in system.ignored:
        return False
    if "+" in column.label:  # Under the heading `+/-`, a dash is not a blank.
        return True
    return not all(map(is_blank, column.signs_by_value))


def _is_sales_report(headings: Sequence[str]) -> bool:
    """Return whether a file is a known report, whose other numbers are sales and not stock."""
    system = system_of(headings)
    return system is not None and system.subject == "orders"


def _may_hold_skus(column: ColumnSummary) -> bool:
    """Return whether a heading names the SKU, while the SKUs come from a vaguer heading.

    If `Item` is read while `Shop SKU` is ignored, the stock may be booked under the wrong codes.
    """
    if column.subject != "sku" or column.is_decided("sku"):
        return False
    return not matches("sku", column.heading_for("sku"), groups=1)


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
