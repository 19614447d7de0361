"""Judge the columns that a layout ignores, by the rules for an import without a layout.

The origin of each `ignore` decides what follows from a doubt:

- A decision is never doubted.
- A guess raises the question that an import without a layout would raise.
- An entry of unknown origin may be the answer to that very question.
  See `files.migrations.unknown_origins`.
"""

from __future__ import annotations

from attrs import evolve

from distinv._util.messages import Message
from distinv.files.doubts import UNUSED_COLUMN, is_acknowledged, stays_checked
from distinv.files.export.exporting import is_shortfall_column
from distinv.files.migrations.unknown_origins import is_likely_accident
from distinv.files.reading.columns import Columns, positions_of
from distinv.files.reading.row_reader import RowReader
from distinv.files.reading.table import Table
from distinv.files.suggesting.columns import system_of
from distinv.files.suggesting.evidence import Evidence, Findings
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
        if role == IGNORE and is_shortfall_column(label, columns.headings):
            continue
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


def weigh(evidence: Evidence, table: Table) -> Findings:
    """Return the findings about a file's ignored columns, as the layout's origins modify them."""
    found = evidence.findings()
    weighed = Findings()
    for doubt in found.doubts:
        if stays_checked(doubt) or is_acknowledged(doubt.subject, table.layout):
            _doubt_or_note(doubt, weighed, table)
        elif not table.has_handwritten_layout or _is_guess(doubt.subject, table.layout):
            weighed.doubts.append(doubt)
    for question in found.questions:
        if _must_ask(question, evidence, table):
            weighed.questions.append(question)
            continue
        note: str = Message("{doubt}, but the layout ignores it", doubt=question.text)
        if question.kind == "competing_columns":
            note = question.text  # This names two columns, of which the layout reads one.
        _doubt_or_note(evolve(question, kind=UNUSED_COLUMN, text=note), weighed, table)
    return weighed


def _doubt_or_note(doubt: Question, weighed: Findings, table: Table) -> None:
    """Keep the doubt about a recognized column, or only its text if a person has accepted it."""
    is_written = table.has_handwritten_layout and not _is_guess(doubt.subject, table.layout)
    if is_written or is_acknowledged(doubt.subject, table.layout):
        table.notes.append(doubt.text)
    else:
        weighed.doubts.append(doubt)


def _must_ask(question: Question, evidence: Evidence, table: Table) -> bool:
    """Return whether a contradiction stops the import, instead of becoming a doubt."""
    offered: dict[str, str] = question.answers[0].options.get("columns", {})
    # A question between two columns has their role as its subject, and offers the unread first.
    heading = next(iter(offered)) if question.kind == "competing_columns" else question.subject
    if _is_guess(heading, table.layout):
        return True
    column = evidence.summary(heading)
    is_listed = bool(positions_of(table.layout.columns, [heading]))
    if table.has_handwritten_layout or column is None or not is_listed:
        return False
    return is_likely_accident(column, offered.get(heading, ""), table)


def _is_guess(heading: str, layout: Layout) -> bool:
    """Return whether the layout records that nobody chose to ignore a column."""
    for label in positions_of(layout.columns, [heading]):  # Origins use the layout's spelling.
        return layout.is_guess(f"columns.{label}")
    # Layouts without origins do not list an answer about a nameless column.
    return any(entry.startswith("columns.") for entry in layout.guessed)


def doubting_reader(reader: RowReader) -> RowReader:
    """Return a reader for the same headings, which shows `Evidence` the columns to judge."""
    return RowReader(undecided(reader.columns, reader.layout, with_unknown=True), reader.layout)
