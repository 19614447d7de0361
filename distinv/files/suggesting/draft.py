"""Suggest a layout for a person to correct and confirm."""

from __future__ import annotations

import os
from collections.abc import Sequence
from itertools import islice
from pathlib import Path
from typing import Any

from attrs import evolve, frozen

from distinv.errors import AnswerNeeded
from distinv.files.reading.import_rows import COUNTED, kind_of
from distinv.files.reading.opening import check_options
from distinv.files.reading.table import ReadingOptions, Table
from distinv.files.suggesting.detection import open_table
from distinv.files.suggesting.guessed_table import first_roles
from distinv.files.words import flag_key, status_key
from distinv.layout import IGNORE, Layout

SAMPLES = 3
_SAMPLED_ROWS = 1_000


@frozen
class Draft:
    """A suggested layout, which may lack required columns."""

    layout: Layout
    samples: dict[str, list[str]]
    """The first few different values under each heading."""
    roles: tuple[str, ...]
    """The roles to choose from."""
    unconfirmed: tuple[str, ...]


def draft(
    path: str | os.PathLike[str],
    kind: str,
    locations: Sequence[str],
    *,
    in_units: bool | None = None,
    **reading: Any,
) -> Draft:
    """Suggest a layout. `reading` holds `ReadingOptions`.

    Raises InvalidRequest for an unreadable file, and AnswerNeeded if roles cannot settle a doubt.
    """
    wanted = COUNTED if kind == "count" else kind_of(kind, None).wanted
    options = ReadingOptions(**reading)
    check_options(options)
    table = open_table(Path(path), wanted, kind, options, locations, is_draft=True)
    doubts = _doubtful_roles(table)
    layout = table.used_layout(in_units)
    roles = {label: role or IGNORE for label, role in {**layout.columns, **doubts}.items()}
    samples = _sample_values(table)
    for label in samples:  # A column without a heading is listed only if it has values.
        roles.setdefault(label, IGNORE)
    knows_no_column = not layout.heading_row and not table.columns.cells
    unconfirmed = roles if knows_no_column else table.unconfirmed | doubts
    return Draft(
        layout=evolve(layout, words=table.layout.words, columns=roles),
        samples={label: samples.get(label, []) for label in roles},
        roles=(*wanted.all, IGNORE),
        unconfirmed=tuple(unconfirmed),
    )


def _doubtful_roles(table: Table) -> dict[str, str]:
    """Read all rows, and return the roles from the first answer to each question that they raise.

    Raises AnswerNeeded for a question that the person cannot answer by correcting a role.
    """
    is_readable = table.is_json or table.has_scans or not table.columns.missing
    if not is_readable:
        return {}
    try:
        for _ in table.rows():
            pass
    except AnswerNeeded as error:
        if error.questions[0].kind in ("encoding", "location"):
            raise
        # The person chooses a missing column, because its first answer is too weak a guess.
        doubts = [question for question in error.questions if question.kind != "missing_column"]
        return first_roles(doubts)
    return {}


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
