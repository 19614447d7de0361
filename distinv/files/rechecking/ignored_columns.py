"""Judge the columns that a layout ignores, by the rules for an import without a layout.

The origin of each `ignore` decides what follows from a doubt:

- A decision is never doubted.
- A guess raises the question that an import without a layout would raise.
- An entry of unknown origin may be the answer to that very question. See `unknown_origins`.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import Any

from attrs import evolve

from distinv._util.messages import Message
from distinv.files.reading.columns import Columns, positions_of
from distinv.files.reading.row_reader import RowReader
from distinv.files.reading.table import READERS_MAX, Table
from distinv.files.rechecking.unknown_origins import has_mostly_locations, is_likely_accident
from distinv.files.suggesting.columns import system_of
from distinv.files.suggesting.evidence import Evidence
from distinv.files.suggesting.summaries import ColumnSummary
from distinv.files.suggesting.systems import System
from distinv.files.suggesting.topics import topic_of
from distinv.files.words import heading_of
from distinv.layout import IGNORE, Layout
from distinv.model import Question


def undecided(columns: Columns, layout: Layout, *, with_unknown: bool = False) -> Columns:
    """Return a copy of the columns in which the layout's guesses are open to doubt again.

    A column that is ignored by a guess is `unused`, and a guessed role is not `mapped`.
    `with_unknown` also reopens entries of unknown origin: the choice of the quantity, and the
    ignored columns other than prices.
    """
    system = system_of(columns.headings) if layout.grouped else None
    accounted_for = _accounted_for(layout, system)
    listed = positions_of(layout.columns, columns.headings)
    nameless = {
        position for position, heading in enumerate(columns.headings) if not heading.strip()
    }
    unused = list(nameless.difference(listed.values()))
    mapped = set()
    for label, position in listed.items():
        role = layout.columns[label]
        entry = f"columns.{label}"
        if layout.is_guess(entry):
            is_open = role in (IGNORE, "lot")  # A `Bin` may turn out to hold locations.
        else:
            is_doubted = with_unknown and not layout.is_decision(entry)
            is_open = is_doubted and role == IGNORE and topic_of(label) != "money"
            if not is_doubted or role != columns.wanted.amount:
                mapped.add(role.partition("@")[0])
        if is_open and heading_of(label) not in accounted_for:
            unused.append(position)
    return evolve(
        columns, cells=dict(columns.cells), unused=sorted(unused), mapped=mapped, system=system
    )


def _accounted_for(layout: Layout, system: System | None) -> set[str]:
    """Return the normalized headings that need no doubt: a skip rule or the system covers them."""
    headings = {heading_of(label) for rule in layout.skip for label in rule.headings}
    if system is not None:
        headings.update(*system.columns.values())
    return headings


class IgnoredColumns:
    """Watches the ignored columns during one reading of a file."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._evidence = Evidence(table)
        self._doubting_reader = lru_cache(READERS_MAX)(_doubting_reader)

    def add(self, reader: RowReader, cells: Sequence[Any], values: dict[str, Any]) -> None:
        """Collect a row's ignored `cells`, which `questions` weighs against the `values` read."""
        self._evidence.add(self._doubting_reader(reader), cells, values)

    def questions(self) -> list[Question]:
        """Return the doubts that must stop the import, and add the others to the table's notes."""
        table = self._table
        questions = []
        for question in self._evidence.questions():
            if self._must_ask(question):
                questions.append(question)
                continue
            note: str = Message("{doubt}, but the layout ignores it", doubt=question.text)
            if question.kind == "competing_columns":
                note = question.text  # This names two columns, of which the layout reads one.
            if note not in table.notes:
                table.notes.append(note)
        return questions

    def _must_ask(self, question: Question) -> bool:
        """Return whether a doubt about a column stops the import, instead of becoming a note."""
        layout = self._table.layout
        offered: dict[str, str] = question.answers[0].options.get("columns", {})
        # A question between two columns has their role as its subject, and offers the unread first.
        heading = next(iter(offered)) if question.kind == "competing_columns" else question.subject
        label = _label_in(layout, heading)
        column = self._evidence.summary(heading)
        if label is not None and layout.is_guess(f"columns.{label}"):
            if column and label in layout.free_text and offered.get(heading) == "location":
                return not _is_namesake_of_location(column, self._table)
            return True
        if self._table.has_handwritten_layout:
            return False
        if label is None:  # Layouts without origins do not list an answer about a nameless column.
            return any(entry.startswith("columns.") for entry in layout.guessed)
        if column is None:
            return False
        return is_likely_accident(column, offered.get(heading, ""), self._table)


def _doubting_reader(reader: RowReader) -> RowReader:
    """Return a reader for the same headings, which shows `Evidence` the columns to judge."""
    return RowReader(undecided(reader.columns, reader.layout, with_unknown=True), reader.layout)


def _label_in(layout: Layout, heading: str) -> str | None:
    """Return the layout's spelling of a heading, or None. Origins are recorded only under that."""
    return next(iter(positions_of(layout.columns, [heading])), None)


def _is_namesake_of_location(column: ColumnSummary, table: Table) -> bool:
    """Return whether a value only shares a branch's name, as a customer's `City` may.

    The column held other words in the first file. Under an unknown heading, those may have been
    another name for the default location, so the import must ask.
    """
    if not column.has_few_values:
        return True
    if has_mostly_locations(column, table):
        return column.is_descriptive and column.rows == 1
    # Orders describe their customers under all sorts of headings.
    return column.is_descriptive or table.kind == "orders"
