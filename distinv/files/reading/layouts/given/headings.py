"""Find a layout's headings in a file, and deal with the columns that are new or missing."""

from collections.abc import Mapping, Sequence
from itertools import islice

from attrs import evolve, frozen

from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.formats.cells import Rows
from distinv.files.formats.export_columns import is_added_by_export
from distinv.files.questions import advise_adding, answer, asking
from distinv.files.reading.layouts.columns import find_columns, system_of
from distinv.files.reading.layouts.heading_row import is_unsplit
from distinv.files.reading.layouts.missing_columns import AS_UNNUMBERED_SALES, Candidate, could_fill
from distinv.files.reading.layouts.topics import mentions, names_price, subject_of
from distinv.files.reading.rows.columns import (
    ADDED_HEADINGS,
    RETURNED_AT,
    Columns,
    labels_of,
    positions_of,
)
from distinv.files.reading.rows.known_headings import GROUPS, matches
from distinv.files.reading.rows.opening import HEADING_ROWS, check_one_sheet, headings_in
from distinv.files.reading.rows.roles import REORDER_TERMS
from distinv.files.reading.rows.table import Table
from distinv.files.words import heading_of
from distinv.layout import IGNORE
from distinv.model import Answer, Question

DESCRIPTIVE_ROLES = ("name", "note")
"""The roles whose columns can come and go without changing the stock."""


@frozen
class _Candidate:
    """A row that may hold the headings."""

    source: str
    line: int
    headings: list[str]
    score: int
    """Number of the layout's columns that the row names."""


def find_headings(table: Table, sources: Mapping[str, Rows]) -> str:
    """Point the table at the row that best fits its layout, and return that row's source.

    `sources` has the rows for each sheet or separator. Raises AnswerNeeded if the columns differ.
    """
    layout = table.layout
    candidates = []
    for name, rows in sources.items():
        for row in islice(rows.all_rows(), layout.heading_row + HEADING_ROWS):
            if not layout.heading_row:
                table.source = rows
                _take_headings_from_layout(table)
                return name
            headings = headings_in(row)
            score = len(positions_of(layout.columns, headings))
            candidate = _Candidate(name, row.line, headings, score)
            if not _has_wrong_separator(candidate, table, sources):
                candidates.append(candidate)
    if not candidates:
        _take_headings_from_layout(table)
        return ""
    best = max(candidates, key=lambda candidate: candidate.score)
    if layout.format == "xlsx" and best.score:
        equals = [candidate.source for candidate in candidates if candidate.score == best.score]
        check_one_sheet(list(dict.fromkeys(equals)))
    table.source = sources[best.source]
    table.heading_line = best.line
    table.columns.headings = best.headings
    _compare_columns(table)
    return best.source


def _has_wrong_separator(candidate: _Candidate, table: Table, sources: Mapping[str, Rows]) -> bool:
    """Return whether a layout for bare codes would read a line such as `BOLT;30` as one code."""
    layout = table.layout
    if not layout.scans or not candidate.score or layout.is_decision("separator"):
        return False
    columns = Columns(candidate.headings, table.wanted).choose(layout.columns)
    source = sources[candidate.source]
    trial = evolve(table, source=source, columns=columns, heading_line=candidate.line)
    return is_unsplit(trial, sources)


def _take_headings_from_layout(table: Table) -> None:
    """Supply headings for an empty or headless file, because roles are assigned by heading."""
    layout = table.layout
    table.columns.headings = table.labels(list(layout.columns))
    if not layout.heading_row and set(layout.columns) != set(table.headings):
        raise InvalidRequest(
            Message("without a heading row, the layout must list 'column 1' and so on")
        )


def _compare_columns(table: Table) -> None:
    """Ask about missing columns, and about new ones that are recognized."""
    present = positions_of(table.layout.columns, table.headings)
    new = []
    for position, label in enumerate(labels_of(table.headings)):
        is_known = position in present.values() or label in ADDED_HEADINGS
        if not is_known and table.headings[position].strip():
            new.append(label)
    missing = [label for label in table.layout.columns if label not in present]
    questions = [_ask_about_missing(label, new, table) for label in missing]
    if any(questions):  # Their answers may account for the new columns.
        raise asking(*filter(None, questions))
    doubtful = [label for label in new if not may_add(label, table)]
    if doubtful:
        raise asking(*map(table.new_column, doubtful))
    for label in new:
        add_column(label, table)


def _ask_about_missing(label: str, new: Sequence[str], table: Table) -> Question | None:
    """Return the question about a missing column, or None if the import can do without it."""
    layout = table.layout
    role = layout.columns[label]
    text = Message(
        "the layout's column {label!r:.60} is not among the headings in line {line}",
        label=label,
        line=table.heading_line,
    )
    if any(label in rule.headings for rule in layout.skip):
        text = Message("{cause}; correct the file, or the layout and its skip rule", cause=text)
        return Question("missing_column", role, text)
    if role == IGNORE:
        return None
    if role in DESCRIPTIVE_ROLES and layout.is_guess(f"columns.{label}") and not new:
        return None
    answers = [
        answer(Message("use {label!r:.60}", label=other), columns={label: "", other: role})
        for other in new
        if could_fill(role, Candidate(other))
    ]
    if role not in table.wanted.needed:
        answers.append(do_without(label, table))
    elif role == "reference":
        options = AS_UNNUMBERED_SALES.added_to(do_without(label, table).options)
        answers.append(answer(AS_UNNUMBERED_SALES.label, **options))
    if not answers:
        text = advise_adding(text)
    return Question("missing_column", role, text, tuple(answers))


def do_without(label: str, table: Table) -> Answer:
    """Return the answer that drops a missing column from the layout."""
    roles = {label: ""}
    if table.layout.columns[label] == "packs":  # A pack size alone would multiply the loose units.
        roles[table.heading_for("pack_size") or ""] = ""
    return answer(Message("ignore the column"), columns=roles)


def may_add(label: str, table: Table) -> bool:
    """Return whether a new column needs no question, because its heading gives it no role."""
    if is_added_by_export(label, table.headings):
        return True
    if not table.options.guess or table.has_scans:  # A file of scans may have gained quantities.
        return False
    if table.layout.repeated_lines == "add" and mentions(label, "topic_period"):
        return False  # The repeated lines may now be the same stock on several days.
    if system_of(table.headings) and _guess_would_read(label, table):
        return False
    roles = {*table.wanted.all, "quantity", "on_hand"}.difference(DESCRIPTIVE_ROLES, [RETURNED_AT])
    if table.kind == "set":  # A nightly list must not stop for details of its new items.
        roles -= {"supplier", *REORDER_TERMS}
    if heading_of(label) in map(heading_of, roles):
        return False
    if any(matches(role, label) for role in roles if role in GROUPS):
        return False
    # The later checks trust a chosen quantity, but the person chose it without seeing this one.
    return subject_of(label) not in ("shipped", "received", "counted", "recounted", "closing")


def _guess_would_read(label: str, table: Table) -> bool:
    """Return whether the heading alone earns a role."""
    read = {label: role for label, role in table.layout.columns.items() if role != IGNORE}
    chosen = Columns(table.headings, table.wanted).choose(read)
    try:
        guessed = find_columns(chosen, table.locations, create=False)
    except InvalidRequest:
        return False
    return label not in map(guessed.label, guessed.unused)


def add_column(label: str, table: Table) -> None:
    """Add a column to the layout as a guess, so that its values are still checked."""
    layout = table.layout
    role = IGNORE
    for candidate in DESCRIPTIVE_ROLES:
        is_free = candidate in table.wanted.all and candidate not in layout.columns.values()
        if is_free and matches(candidate, label):
            role = candidate
    if names_price(label):
        layout = evolve(layout, prices=(*layout.prices, label))
    table.layout = evolve(
        layout,
        columns={**layout.columns, label: role},
        guessed={**layout.guessed, f"columns.{label}": role},
    )
    if role == IGNORE:
        table.notes.append(Message("ignored the new column {label!r:.60}", label=label))
