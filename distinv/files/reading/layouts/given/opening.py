"""Open a file by a saved layout, and detect again whatever the layout has only guessed.

A layout without a `format` counts as handwritten. Its sheet is read as named, and the columns that
it ignores raise no question.

If a file does not reveal its encoding or the unit of its weights, the layout's setting applies,
even if it was a guess. So does a decimal mark that is usual with the file's separator.
"""

from collections.abc import Sequence
from itertools import islice
from pathlib import Path
from typing import Any

from attrs import evolve

from distinv._util.messages import Message, term, text_of
from distinv.errors import InvalidRequest
from distinv.files.formats.cells import Rows, check_separator
from distinv.files.formats.encodings import Content
from distinv.files.questions import answer, asking
from distinv.files.reading.layouts.dated_sheets import other_periods
from distinv.files.reading.layouts.given.checked_table import CheckedTable
from distinv.files.reading.layouts.given.encoding import choose_decoding
from distinv.files.reading.layouts.given.headings import find_headings
from distinv.files.reading.layouts.given.ignored_columns import undecided
from distinv.files.reading.layouts.given.sheets import candidate_sheets
from distinv.files.reading.layouts.missing_columns import Candidate, could_fill
from distinv.files.reading.layouts.roles_by_values import is_scan_detail, roles_by_values
from distinv.files.reading.layouts.titles import check_location
from distinv.files.reading.rows.columns import Columns, Wanted, ignore, positions_of
from distinv.files.reading.rows.corrections import SIGNED
from distinv.files.reading.rows.opening import (
    JSON_START,
    candidates_of,
    finish_opening,
    format_of,
)
from distinv.files.reading.rows.options import check_scale, overridden, wanted_with
from distinv.files.reading.rows.row_reader import RowReader
from distinv.files.reading.rows.table import INHERITED, Table
from distinv.import_options import ImportOptions
from distinv.layout import IGNORE, Layout
from distinv.model import Question

_USUAL_DECIMAL = {",": ".", ";": ","}
"""The decimal mark of the locales in which a spreadsheet saves CSV with each separator."""
_PRICES_SAMPLED = 1_000


def open_by_layout(
    layout: Layout,
    path: Path,
    wanted: Wanted,
    purpose: str,
    options: ImportOptions,
    locations: Sequence[str],
) -> Table:
    """Return a file as a `Table`. Raises AnswerNeeded if the file contradicts the layout.

    The `options` override the layout. `purpose` starts with the kind of import, and is included in
    the file's digest.
    """
    layout = overridden(layout, options, wanted.amount)
    options = _with_saved_answers(options, layout)
    wanted = wanted_with(wanted, options)
    _check_layout(layout, wanted, kind=purpose.partition(" ")[0])
    decoding = choose_decoding(path, purpose, layout, options.encoding)
    content = decoding.content
    format = _format_of(path, content, layout, options)
    table = CheckedTable(
        evolve(layout, format=format), wanted, options, locations, given_layout=layout
    )

    source = "" if table.is_json else find_headings(table, _sources(path, content, table))
    _assign_roles(table)
    earlier_location = table.location if layout.is_guess("location") else None
    if earlier_location:  # This file must name its own.
        table.layout = evolve(table.layout, location=None)
    finish_opening(table, path, content, source)

    sheet = source if format == "xlsx" else ""
    if sheet:
        _record_sheet(table, path, sheet, layout)
    check_location(table, sheet, earlier_location)
    _expect_decimal(table, layout)
    decoding.check(table, layout)
    return table


def _with_saved_answers(options: ImportOptions, layout: Layout) -> ImportOptions:
    """Add the layout's answers to the options, where the later stages look for them."""
    return evolve(
        options,
        **layout.answers() | options.answers(),
        against=options.against or layout.against,
        statuses=_statuses_of(layout),
        repeated_lines=layout.repeated_lines,
        unlisted_items=(*layout.unlisted_items, *(options.unlisted_items or ())),
    )


def _statuses_of(layout: Layout) -> dict[str, Any]:
    """Return the meanings of words, in which an answer for `Sale` outranks `Sale (negative)`.

    This holds only if an import wrote the negative entry itself: without a layout, skipping `Sale`
    would skip its negative lines too.
    """
    statuses = dict(layout.statuses)
    by_folded_word = {word.strip().casefold(): meaning for word, meaning in statuses.items()}
    for word, meaning in layout.statuses.items():
        entry = f"statuses.{word}"
        if not word.endswith(SIGNED) or layout.is_decision(entry) or layout.format is None:
            continue
        if layout.is_guess(entry) or meaning == "out":  # Release 0.4 guessed no other meaning.
            statuses[word] = by_folded_word.get(word.removesuffix(SIGNED).casefold(), meaning)
    return statuses


def _check_layout(layout: Layout, wanted: Wanted, kind: str) -> None:
    """Raise InvalidRequest if no file of this kind could be read by the layout."""
    if layout.kind != kind:
        raise InvalidRequest(
            Message(
                "the layout is for the kind {saved!r}, not {kind!r}; use another layout or kind",
                saved=layout.kind,
                kind=kind,
            )
        )
    check_separator(layout.separator)
    check_scale(layout.new_item_scale)
    columns = _columns_of(layout, wanted)
    if columns.by_location and wanted.amount in columns.cells:
        raise InvalidRequest(
            Message("a layout cannot have both {role} and {role}@…", role=term(wanted.amount))
        )
    outer_roles = {IGNORE, *INHERITED} if layout.format == "json" else set()
    if columns.mapped <= outer_roles:
        return  # The layout of a JSON file without rows has at most the keys around the list.
    for role in columns.missing:
        if role == wanted.amount and layout.scans:
            continue
        if role == "reference" and not layout.heading_row:
            continue  # Each line is then rejected, as it is without a layout.
        raise InvalidRequest(
            Message("the layout has no column for {role}; give a column that role", role=term(role))
        )


def _columns_of(layout: Layout, wanted: Wanted) -> Columns:
    """Assign the layout's roles without a file, to raise InvalidRequest for an invalid one."""
    columns = Columns([], wanted, mapped=set(layout.columns.values()))
    for position, (label, role) in enumerate(layout.columns.items()):
        try:
            columns.assign(role, position)
        except InvalidRequest as error:
            text = Message(
                "column {label!r:.60} in the layout: {cause}", label=label, cause=text_of(error)
            )
            if hasattr(layout, label):
                text = Message("{cause}; a setting belongs above [columns]", cause=text)
            raise InvalidRequest(text) from None
    return columns


def _format_of(path: Path, content: Content, layout: Layout, options: ImportOptions) -> Any:
    """Return the file's format. The layout outweighs the file's name, but not its content.

    A job may download its CSV under a fixed name such as `export.json`.
    """
    format = format_of(path, content, options.format)
    is_json_by_name = (
        format == "json" and not options.format and not JSON_START.match(content.start)
    )
    return "csv" if is_json_by_name and layout.format == "csv" else format


def _sources(path: Path, content: Content, table: Table) -> dict[str, Rows]:
    """Return the rows for each possible sheet or separator. The layout's is first, to win a tie."""
    if table.layout.format == "xlsx":
        return candidate_sheets(path, table)
    options = table.options
    as_saved = evolve(options, separator=options.separator or table.layout.separator)
    return candidates_of(path, content, as_saved) | candidates_of(path, content, options)


def _assign_roles(table: Table) -> None:
    """Give the file's columns the layout's roles, and any that only this file's values reveal."""
    columns = table.columns.choose(table.layout.columns)
    columns.mapped.update(table.layout.columns.values())
    sku_heading = table.heading_for("sku") or ""
    if table.layout.is_guess(f"columns.{sku_heading}"):
        columns.mapped.discard("sku")  # The existing items may point to another column.
    if table.heading_line:
        reopened = undecided(columns, table.layout)
        is_chosen = table.layout.is_decision("scans") or table.has_handwritten_layout
        if table.has_scans and not is_chosen:
            _check_scans(table, reopened)
        if table.options.guess:  # A column may have been uniform or empty in the first file.
            for role, position in roles_by_values(table, reopened).items():
                _adopt(table, role, position)
    table.note_headings(RowReader(columns, table.layout))


def _adopt(table: Table, role: str, position: int) -> None:
    """Give an ignored column a role, recorded as a guess so that later files are still checked."""
    roles = table.layout.columns
    for label, found_at in positions_of(roles, table.headings).items():
        if found_at == position:
            table.columns.assign(role, found_at)
            guessed = {**table.layout.guessed, f"columns.{label}": role}
            table.layout = evolve(table.layout, columns={**roles, label: role}, guessed=guessed)


def _check_scans(table: Table, columns: Columns) -> None:
    """Ask if the first file looked like scans of one unit each, but this one has quantities."""
    for position in columns.unused:
        first_cells = [str(cell) for cell in islice(table.column(position), 3)]
        numbers_a_short_file = first_cells in (["1"], ["1", "2"])
        if not numbers_a_short_file and not is_scan_detail(table, position):
            label = columns.label(position)
            text = Message(
                "the layout counts each line as one unit, but column {label!r:.60} may hold "
                "quantities",
                label=label,
            )
            read = answer(Message("read it as the quantity"), columns={label: table.wanted.amount})
            offers = [read] if could_fill(table.wanted.amount, Candidate(label)) else []
            raise asking(Question("column", label, text, (*offers, ignore(label))))


def _record_sheet(table: Table, path: Path, sheet: str, saved: Layout) -> None:
    """Remember the sheets that a person passed over, or report that another sheet was read.

    A later import then asks only about new sheets, such as `Week 3` after `Week 2` was chosen.
    """
    if table.options.sheet:
        table.layout = evolve(table.layout, other_sheets=other_periods(path, sheet))
    elif saved.sheet and sheet != saved.sheet:
        table.notes.append(
            Message("read sheet {sheet!r} instead of {saved!r}", sheet=sheet, saved=saved.sheet)
        )


def _expect_decimal(table: Table, saved: Layout) -> None:
    """Let the layout's decimal mark settle `1,250`, unless the file comes from another locale."""
    separator = table.layout.separator or ""
    knows_source = saved.separator is not None or saved.is_guess("decimal")
    is_resaved = knows_source and separator != saved.separator
    if is_resaved and _USUAL_DECIMAL.get(separator, saved.decimal) != saved.decimal:
        table.layout = evolve(table.layout, decimal=None)
    table.number_format.expected = table.layout.decimal
    is_unusual = _USUAL_DECIMAL.get(separator) != saved.decimal
    table.number_format.needs_own_mark = is_unusual and saved.is_guess("decimal")
    if table.is_json:
        return  # A price in JSON has a decimal point in every country.
    # A sample is enough to contradict a known mark, and saves a pass over the file.
    limit = _PRICES_SAMPLED if table.layout.decimal else None
    for position in positions_of(table.layout.prices, table.headings).values():
        table.number_format.note_prices(islice(table.column(position), limit))
