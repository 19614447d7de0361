"""Suggest a column for the names of items that an import would leave without one."""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import islice

from distinv._util.messages import Message
from distinv.files.doubts import UNUSED_NAMES, is_acknowledged
from distinv.files.questions import answer
from distinv.files.reading.cell_formats import is_blank
from distinv.files.reading.columns import ignore, positions_of
from distinv.files.reading.table import Table
from distinv.files.suggesting.headings import KNOWN, matches
from distinv.files.suggesting.missing_columns import DATE
from distinv.files.suggesting.topics import names_lot, subject_of, topic_of
from distinv.files.words import flag_of, words_for
from distinv.layout import IGNORE
from distinv.model import Question

_SAMPLED_ROWS = 500
_NAME_CHARS_MAX = 150
"""A longer text is a description."""
_LIKENESS_MIN = 0.25
_WORD = re.compile(r"[^\W\d_]{2}")
_CODE_OR_ADDRESS = re.compile(r"(?=.*[\d_@/.])[!-~]+")
_ITEM_WORDS = words_for("heading_product", "heading_name", "heading_description")


def doubt_names(table: Table) -> None:
    """Add a doubt if no names are read, although an ignored column seems to hold them."""
    if table.is_export or table.is_listed or table.has_handwritten_layout:
        return
    if table.heading_for("name"):
        return
    samples = _ignored_cells(table)
    scores = {label: _likeness(label, cells) for label, cells in samples.items()}
    likely = [label for label in scores if scores[label] >= _LIKENESS_MIN]
    if not likely:
        return
    label = max(likely, key=lambda label: scores[label])
    layout = table.used_layout(None)
    if layout.is_decision(f"columns.{label}") or is_acknowledged(label, layout):
        return
    text = Message(
        "column {label!r:.60} seems to hold names, such as {example!r:.60}. Without it, the items "
        "have no name. To add the names later, import that column and the SKUs as a list of "
        "items, which changes no stock",
        label=label,
        example=next(filter(_may_be_name, samples[label])),
    )
    if table.kind == "items":  # The same file has the same id, under which other rows are rejected.
        text = Message(
            "{cause}. A program that repeats this file needs a new import id", cause=text
        )
    answers = [ignore(label)]
    if "name" in table.wanted.all:
        answers.insert(0, answer(Message("read it as the name"), columns={label: "name"}))
    table.doubts.append(Question(UNUSED_NAMES, label, text, tuple(answers)))


def _ignored_cells(table: Table) -> dict[str, list[str]]:
    """Return the first cells of each ignored column that has no other doubt."""
    doubted = {doubt.subject for doubt in table.doubts}
    positions = positions_of(table.layout.columns, table.labels(table.headings))
    ignored = [label for label in positions if table.layout.columns[label] == IGNORE]
    samples: dict[str, list[str]] = {label: [] for label in ignored if label not in doubted}
    if not samples:
        return samples
    for row in islice(table.cell_rows(), _SAMPLED_ROWS):
        for label, cells in samples.items():
            cell = row.cells[positions[label]] if positions[label] < len(row.cells) else ""
            cells.append(cell.strip() if isinstance(cell, str) else "")
    return samples


def _likeness(label: str, cells: Sequence[str]) -> float:
    """Score a column. Unlike brands and categories, names vary and tend to have several words."""
    names = [cell for cell in cells if _may_be_name(cell)]
    if 2 * len(names) <= sum(map(bool, cells)):
        return 0
    score = sum(1 if " " in name else 0.6 for name in set(names)) / len(cells)
    if _ITEM_WORDS.matches(label):
        return score + 1
    if subject_of(label) or topic_of(label) or names_lot(label):
        return 0
    if any(matches(role, label) for role in KNOWN):
        return 0
    if words_for("heading_part_no_name").occurs_in(label):
        return 0
    return score + 0.2 if _ITEM_WORDS.occurs_in(label) else score


def _may_be_name(cell: str) -> bool:
    if len(cell) > _NAME_CHARS_MAX or is_blank(cell) or flag_of(cell) is not None:
        return False
    if DATE.match(cell) or _CODE_OR_ADDRESS.fullmatch(cell):
        return False
    return bool(_WORD.search(cell))
