"""Judge the columns that a layout ignores, by the rules for an import without a layout.

The origin of each `ignore` decides what follows from a doubt:

- A decision is never doubted.
- A guess raises the question that an import without a layout would raise.
- An entry of unknown origin may be the answer to that very question, so the doubt becomes a note.
  It is still asked once if the lines would get the wrong sign, pack size or location.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import Any

from attrs import evolve

from distinv._util.messages import Message
from distinv.files.reading.cell_formats import folded
from distinv.files.reading.columns import Columns, positions_of
from distinv.files.reading.row_reader import RowReader
from distinv.files.reading.table import READERS_MAX, Table
from distinv.files.suggesting.columns import system_of
from distinv.files.suggesting.evidence import Evidence
from distinv.files.suggesting.headings import direction_of, matches
from distinv.files.suggesting.statuses import meaning_of
from distinv.files.suggesting.summaries import ColumnSummary
from distinv.files.suggesting.systems import System
from distinv.files.suggesting.topics import topic_of
from distinv.files.words import heading_of
from distinv.layout import IGNORE, Layout
from distinv.model import Question

_SIGN_ROLES = frozenset(("direction", "subtract", "status", "cancelled", "returned_quantity"))
"""The roles by which a layout can tell that a line moves stock the other way."""


def undecided(columns: Columns, layout: Layout, *, with_unknown: bool = False) -> Columns:
    """Return a copy of the columns in which the layout's guesses are open to doubt again.

    A column that is ignored by a guess is `unused`, and a guessed role is not `mapped`.
    `with_unknown` also reopens entries of unknown origin: the choice of the quantity, and the
    ignored columns whose headings are not harmless.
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
            is_open = is_doubted and role == IGNORE and topic_of(label) not in ("other", "money")
            if not is_doubted or role != columns.wanted.amount:
                mapped.add(role.partition("@")[0])
        if is_open and heading_of(label) not in accounted_for:
            unused.append(position)
    return evolve(
        columns, cells=dict(columns.cells), unused=sorted(unused), mapped=mapped, system=system
    )


def _accounted_for(layout: Layout, system: System | None) -> set[str]:
    """Return the normalized headings that a skip rule or the shop system already deals with."""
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
        """Add a row: all of its `cells`, and the `values` that the import reads from them."""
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
                return not _names_location_by_chance(column, self._table)
            return True
        if self._table.has_handwritten_layout:
            return False
        if label is None:  # Layouts without origins do not list an answer about a nameless column.
            return any(entry.startswith("columns.") for entry in layout.guessed)
        if column is None:
            return False
        if offered.get(heading) == "pack_size":
            return True  # Sizes that were all 1 left the same entry as an answer does.
        if offered.get(heading) == "location":
            return _may_have_held_one_location(column, self._table)
        return _reverses_lines(column, layout.kind)


def _doubting_reader(reader: RowReader) -> RowReader:
    """Return a reader for the same headings, which shows `Evidence` the columns to judge."""
    return RowReader(undecided(reader.columns, reader.layout, with_unknown=True), reader.layout)


def _label_in(layout: Layout, heading: str) -> str | None:
    """Return the layout's spelling of a file's heading, or None if the layout lacks it."""
    return next(iter(positions_of(layout.columns, [heading])), None)


def _names_location_by_chance(column: ColumnSummary, table: Table) -> bool:
    """Return whether a column that held other words before is like a customer's `City`.

    Under an unknown heading, those words may have been another name for the default location.
    """
    if not column.has_few_values:
        return True
    if _has_only_locations(column, table):
        return column.is_descriptive and column.rows == 1
    # Orders describe their customers under all sorts of headings.
    return column.is_descriptive or table.kind == "orders"


def _may_have_held_one_location(column: ColumnSummary, table: Table) -> bool:
    """Return whether a column of locations may be ignored only because it was once all `main`."""
    if matches("location", column.label):
        return False  # A guess reads such a heading, so a person has ignored it.
    if column.is_descriptive or table.location or column.heading_for("location"):
        return False
    return _has_only_locations(column, table)


def _has_only_locations(column: ColumnSummary, table: Table) -> bool:
    words = set(map(folded, column.words))
    return bool(words) and words <= set(map(folded, table.locations))


def _reverses_lines(column: ColumnSummary, kind: str) -> bool:
    """Return whether a column such as `Type` alone marks some lines as `OUT` or `Return`.

    Ignoring it would book those lines with the wrong sign, which nobody can have meant. Where the
    heading or the other words leave a doubt, the column must also hold the opposite word.
    """
    if column.topic not in ("kind", "") or not _SIGN_ROLES.isdisjoint(column.columns.cells):
        return False
    if any(-1 in signs for signs in column.signs_by_value.values()):
        return False  # The quantities carry their own signs.
    is_type = column.topic == "kind"
    if kind == "orders":
        meanings = set(map(meaning_of, column.words))
        has_returns = not meanings.isdisjoint(("return", "refund"))
        has_sales = "out" in map(direction_of, column.words)
        return has_returns and (is_type or has_sales)
    if kind not in ("adjust", "receive"):
        return False
    directions = set(map(direction_of, column.words))
    if directions >= {"in", "out"}:
        return True
    return kind == "adjust" and is_type and directions == {"out"}
