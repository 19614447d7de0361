"""Choose the sheets in which to look for a layout's headings."""

from collections.abc import Mapping
from itertools import islice
from pathlib import Path

from distinv._util.messages import Message
from distinv.errors import AnswerNeeded, InvalidRequest
from distinv.files.formats.cell_formats import folded
from distinv.files.formats.cells import CellRow, Rows
from distinv.files.formats.workbook import sheets
from distinv.files.questions import answer, asking
from distinv.files.reading.layouts.columns import find_columns
from distinv.files.reading.layouts.dated_sheets import is_later, other_periods
from distinv.files.reading.rows.columns import Columns
from distinv.files.reading.rows.opening import HEADING_ROWS, check_one_sheet, headings_in
from distinv.files.reading.rows.table import Table
from distinv.model import Question


def candidate_sheets(path: Path, table: Table) -> dict[str, Rows]:
    """Return the chosen sheet, or those that may replace it. Raises AnswerNeeded if in doubt."""
    saved = table.layout.sheet
    if table.options.sheet or not saved:
        return _load(path, table, table.options.sheet or None)
    if table.layout.is_guess("sheet"):
        return _choose_again(path, table, saved)
    try:
        chosen = _load(path, table, saved)
    except AnswerNeeded:  # The sheet is gone. It may have been named after the day.
        visible = _load(path, table, None)
        _check_replaceable(saved, visible, table)
        return visible
    _check_not_superseded(path, table, saved)
    return chosen


def _choose_again(path: Path, table: Table, saved: str) -> dict[str, Rows]:
    """Ask if the `saved` sheet, which was merely the only one with a table, now has a rival."""
    visible = _load(path, table, None)
    if saved not in visible:
        _check_replaceable(saved, visible, table)
    candidates = [name for name, rows in visible.items() if name == saved or _has_data(rows, table)]
    check_one_sheet(candidates)
    return {saved: visible[saved]} if saved in visible else visible


def _load(path: Path, table: Table, sheet: str | None) -> dict[str, Rows]:
    """Load one sheet, or all visible ones. Only very old workbooks need the encoding."""
    encoding = table.options.encoding or table.layout.encoding
    return sheets(path, sheet, encoding=encoding, guess=table.options.guess)


def _check_replaceable(sheet: str, visible: Mapping[str, Rows], table: Table) -> None:
    """Ask if the missing sheet was named after the location at which the layout books.

    If `Stock south` silently replaced `Stock north`, its figures would overwrite the north's.
    """
    layout = table.layout
    if layout.is_guess("location"):
        return  # `check_location` makes the file name its own.
    places = [table.location, *[role.partition("@")[2] for role in layout.columns.values()]]
    if not any(folded(place) in folded(sheet) for place in places if place):
        return
    is_named_after_sheet = folded(table.location or "") == folded(sheet)
    follows_sheet = is_named_after_sheet and not layout.is_decision("sheet")
    if follows_sheet and set(map(folded, visible)) <= set(map(folded, table.locations)):
        return  # The new sheet is booked at its own location.
    text = Message("the spreadsheet has no sheet {sheet!r:.60}", sheet=sheet)
    answers = [answer(Message("import {sheet!r:.60}", sheet=name), sheet=name) for name in visible]
    raise asking(Question("sheet", "", text, tuple(answers)))


def _check_not_superseded(path: Path, table: Table, sheet: str) -> None:
    """Ask if `Week 2` has appeared beside the layout's `Week 1`, which would be booked again."""
    layout = table.layout
    is_edited = "sheet" in layout.guessed
    if is_edited or table.has_handwritten_layout:
        return  # A person who writes the name into the layout also keeps it up to date.
    unseen = [name for name in other_periods(path, sheet) if name not in layout.other_sheets]
    if not unseen:
        return
    visible = _load(path, table, None)
    if sheet not in visible:
        return  # Only a person can have chosen a hidden sheet.
    rivals = [name for name in unseen if name in visible and _has_data(visible[name], table)]
    if not layout.is_decision("sheet"):  # The layout does not tell which sheets are new.
        rivals = [name for name in rivals if is_later(name, sheet, list(visible))]
    check_one_sheet([*rivals, sheet])


def _has_data(rows: Rows, table: Table) -> bool:
    """Return whether a sheet has importable rows. Notes or an empty template raise no question."""
    top = list(islice(rows.all_rows(), table.layout.heading_row + HEADING_ROWS + 1))
    if not table.layout.heading_row:
        return any(len(row.cells) == len(table.layout.columns) for row in top)
    return any(_has_required_headings(row, table) for row in top[:-1])


def _has_required_headings(row: CellRow, table: Table) -> bool:
    """Return whether a row names all required columns, in the layout's words or in known ones.

    Known words count because an import without a layout would offer such a sheet too.
    """
    try:
        columns = Columns(headings_in(row), table.wanted).choose(table.layout.columns)
        if table.has_scans and "sku" in columns.cells:
            return True
        if columns.missing:
            columns = find_columns(columns, table.locations, create=False)
    except InvalidRequest:
        return False
    return not columns.missing
