"""Suggest a layout for a person to correct and confirm."""

import os
from collections.abc import Sequence
from itertools import islice
from pathlib import Path
from typing import Any

from attrs import evolve, frozen

from distinv.errors import AnswerNeeded
from distinv.files.formats.cell_formats import folded
from distinv.files.reading.layouts.columns import find_columns
from distinv.files.reading.layouts.detection import open_table
from distinv.files.reading.layouts.guessed_table import GuessedTable, first_roles
from distinv.files.reading.layouts.titles import find_mentions
from distinv.files.reading.rows.columns import Columns, Wanted
from distinv.files.reading.rows.import_rows import kind_of
from distinv.files.reading.rows.options import check_options
from distinv.files.reading.rows.roles import ROLES
from distinv.files.reading.rows.table import Table
from distinv.files.words import flag_key, status_key
from distinv.import_options import ImportOptions
from distinv.layout import IGNORE, Layout
from distinv.model import MAIN, Question

SAMPLES = 3
_SAMPLED_ROWS = 1_000


@frozen
class LayoutDraft:
    """A suggested layout, which may lack required columns."""

    layout: Layout
    samples: dict[str, list[str]]
    """The first few different values under each heading."""
    roles: tuple[str, ...]
    """The roles to choose from."""
    unconfirmed: tuple[str, ...]
    questions: tuple[Question, ...]
    """The open questions about the headings and the title. The layout answers none of them."""
    title_location: str | None
    """The location that the title or the sheet's name most likely means."""
    is_complete: bool
    """Whether every required column was found."""

    @property
    def is_certain(self) -> bool:
        """Whether the headings leave nothing for a person to check."""
        return not self.unconfirmed and not self.questions


def draft(
    path: str | os.PathLike[str],
    kind: str,
    locations: Sequence[str],
    *,
    is_lenient: bool = True,
    **reading: Any,
) -> LayoutDraft:
    """Suggest a layout. `reading` holds `ImportOptions`. Only a lenient one may lack columns.

    Raises InvalidRequest for an unreadable file, and AnswerNeeded if roles cannot settle a doubt.
    """
    wanted = _wanted_by(kind)
    options = ImportOptions(**reading)
    check_options(options)
    table = open_table(Path(path), wanted, kind, options, locations, is_draft=is_lenient)
    _read_rows(table)
    layout = table.used_layout(in_units=options.in_units)
    roles = dict(layout.columns)
    samples = _sample_values(table)
    for label in samples:  # A column without a heading is listed only if it has values.
        roles.setdefault(label, IGNORE)
    # The table took first answers to find its headings. A person must not confirm those unseen.
    questions = _heading_questions(table)
    undecided = dict.fromkeys(first_roles(questions), IGNORE)
    roles |= undecided
    location = layout.location
    if title_question := _title_question(table):
        # Its answers name the quantity's column, so it waits until that is decided.
        questions = questions or [title_question]
        location = None
    knows_no_column = not layout.heading_row and not table.columns.cells
    unconfirmed = roles if knows_no_column else table.unconfirmed | undecided
    missing = Columns(list(roles), table.wanted).choose(roles).missing
    return LayoutDraft(
        layout=evolve(
            layout,
            words=table.layout.words,
            columns=roles,
            location=location,
            guessed={**layout.guessed, **{f"columns.{label}": IGNORE for label in undecided}},
        ),
        samples={label: samples.get(label, []) for label in roles},
        roles=(*wanted.all, IGNORE),
        unconfirmed=tuple(unconfirmed),
        questions=tuple(questions),
        title_location=layout.location,
        is_complete=layout.scans or not missing,
    )


def roles_by_heading(
    headings: Sequence[str], kind: str, locations: Sequence[str]
) -> dict[str, str]:
    """Return the roles that headings alone suggest. An ambiguous heading gets the role "".

    An old layout does not say which roles a person chose. Comparing it with these helps to tell.
    """
    wanted = _wanted_by(kind)
    roles: dict[str, str] = {}
    while True:  # Each round sets aside the ambiguous headings, so that the others get a role.
        try:
            chosen = Columns(list(headings), wanted).choose(roles)
            columns = find_columns(chosen, locations, create=False)
            break
        except AnswerNeeded as error:
            ambiguous = first_roles(error.questions).keys() - roles.keys()
            if not ambiguous:
                return roles
            roles |= dict.fromkeys(sorted(ambiguous), "")
    for role, positions in columns.cells.items():
        roles |= dict.fromkeys(map(columns.label, positions), role)
    for location, positions in columns.by_location.items():
        roles |= dict.fromkeys(map(columns.label, positions), f"{wanted.amount}@{location}")
    return roles


def _wanted_by(kind: str) -> Wanted:
    """Return the columns of a kind of import. `kind_of` would need a stocktake for a count."""
    return ROLES[kind] if kind == "count" else kind_of(kind, None).wanted


def _read_rows(table: GuessedTable) -> None:
    """Read all rows, which adds JSON keys and the words of statuses to the table's layout.

    The preview will raise the rows' questions again. Only one about the encoding is raised here,
    because it makes the headings and samples unreliable.
    """
    is_readable = table.is_json or table.has_scans or not table.columns.missing
    if not is_readable:
        return
    try:
        for _ in table.rows():
            pass
    except AnswerNeeded as error:
        if error.questions[0].kind == "encoding" or not table.is_draft:
            raise


def _heading_questions(table: GuessedTable) -> list[Question]:
    """Return what an unattended import would ask about the headings.

    A draft silently took the first answers to get this far, so the person has yet to see them.
    """
    if table.is_json:  # Two keys compete only if one object has both.
        rows = islice(table.source.all_rows(), _SAMPLED_ROWS)
        heading_sets = list(dict.fromkeys(tuple(row.cells) for row in rows))
    elif table.layout.heading_row:
        heading_sets = [tuple(table.headings)]
    else:
        return []
    unattended = evolve(table, is_draft=False)
    try:
        for headings in heading_sets:
            unattended.find_columns(headings)
    except AnswerNeeded as error:
        return list(error.questions)
    return []


def _title_question(table: Table) -> Question | None:
    """Return the question about the location that the draft took from a title, if in doubt."""
    sheet = table.layout.sheet or ""
    if not table.location or folded(table.location) == folded(sheet):
        return None  # Every import accepts a sheet that is named exactly after a location.
    mention = next(find_mentions(table, sheet), None)
    if mention is None:
        return None
    if table.kind == "set" and len(mention.names) == 1 and mention.is_recognized:
        # A stock list is about the location in its title, whereas goods may also come from there.
        return None
    return mention.question(MAIN, table)


def _sample_values(table: Table) -> dict[str, list[str]]:
    """Return the first few different values of each filled column.

    For orders, this also adds the known statuses in all columns to the table's layout, because the
    person may give any column the role of a status.
    """
    labels = table.labels(table.headings)
    samples: dict[str, list[str]] = {}
    for row in islice(table.cell_rows(), _SAMPLED_ROWS):
        for label, cell in zip(labels, row.cells, strict=False):
            # JSON can contain lone surrogates, which no terminal could print.
            text = str(cell).strip()[:60].encode(errors="replace").decode()
            if table.kind == "orders":
                table.meaning_of(status_key(text))
                table.meaning_of(flag_key(label))
            if not text:
                continue
            shown = samples.setdefault(label, [])
            if len(shown) < SAMPLES and text not in shown:
                shown.append(text)
    return samples
