"""Suggest a layout for a person to correct and confirm."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Sequence
from itertools import islice
from pathlib import Path
from typing import Any

from attrs import evolve, frozen

from distinv.errors import AnswerNeeded
from distinv.files.reading.import_rows import COUNTED, kind_of
from distinv.files.reading.opening import check_options
from distinv.files.reading.table import ReadingOptions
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
    check_options(options := ReadingOptions(**reading))
    table = open_table(Path(path), wanted, kind, options, locations, is_draft=True)
    doubts: dict[str, str] = {}
    try:
        if table.is_json or table.has_scans or not table.columns.missing:
            deque(table.rows(), 0)
    except AnswerNeeded as error:
        if error.questions[0].kind in ("encoding", "location"):
            raise
        doubts = first_roles([each for each in error.questions if each.kind != "missing_column"])
    layout = table.used_layout(in_units)
    roles = {label: role or IGNORE for label, role in {**layout.columns, **doubts}.items()}
    labels = table.labels(table.headings)
    samples: dict[str, list[str]] = {label: [] for label in labels}
    for row in islice(table.cell_rows(), _SAMPLED_ROWS):
        for label, cell in zip(labels, row.cells, strict=False):
            text = str(cell).strip()[:60].encode(errors="replace").decode()
            if kind == "orders":  # The person may give any column the role of a status.
                table.meaning_of(status_key(text))
                table.meaning_of(flag_key(label))
            if text and len(samples[label]) < SAMPLES and text not in samples[label]:
                samples[label].append(text)
                roles.setdefault(label, IGNORE)
    is_unknown = not layout.heading_row and not table.columns.cells
    return Draft(
        evolve(layout, words=table.layout.words, columns=roles),
        {label: samples.get(label, []) for label in roles},
        (*wanted.all, IGNORE),
        tuple(roles if is_unknown else table.unconfirmed | doubts),
    )
