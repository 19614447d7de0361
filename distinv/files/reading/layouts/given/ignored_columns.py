"""Find the columns that a layout ignores, although nobody is known to have chosen that.

They raise the questions that an import without a layout would raise. A decision is never doubted.
"""

from attrs import evolve

from distinv.files.formats.export_columns import is_added_by_export
from distinv.files.reading.layouts.columns import system_of
from distinv.files.reading.layouts.topics import topic_of
from distinv.files.reading.rows.columns import Columns, positions_of
from distinv.files.reading.rows.row_reader import RowReader
from distinv.files.reading.rows.systems import System
from distinv.files.words import heading_of
from distinv.layout import IGNORE, Layout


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
        if role == IGNORE and is_added_by_export(label, columns.headings):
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


def doubting_reader(reader: RowReader, *, is_handwritten: bool) -> RowReader:
    """Return a reader for the same headings, which shows `Evidence` the columns to judge."""
    columns = undecided(reader.columns, reader.layout, with_unknown=not is_handwritten)
    return RowReader(columns, reader.layout)
