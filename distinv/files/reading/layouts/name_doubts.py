"""Suggest columns for the items that an import would leave without a name of their own."""

import re
from collections.abc import Mapping, Sequence
from itertools import islice

from distinv._util.messages import Message, join_messages
from distinv.files.formats.cell_formats import is_blank
from distinv.files.questions import answer, asking
from distinv.files.reading.layouts.barcode_doubts import doubt_barcodes
from distinv.files.reading.layouts.doubts import UNUSED_NAMES
from distinv.files.reading.layouts.ignored_cells import (
    columns_of,
    ignored_columns,
    is_settled,
    text_at,
)
from distinv.files.reading.layouts.missing_columns import DATE
from distinv.files.reading.layouts.topics import mentions, names_lot, subject_of, topic_of
from distinv.files.reading.layouts.variants import find_variants, is_variant_heading
from distinv.files.reading.rows.columns import ignore
from distinv.files.reading.rows.known_headings import KNOWN, matches
from distinv.files.reading.rows.table import Table
from distinv.files.words import flag_of, words_for
from distinv.model import Answer, Question

_SAMPLED_ROWS = 500
_NAME_CHARS_MAX = 150
"""A longer text is a description."""
_LIKENESS_MIN = 0.25
_WORD = re.compile(r"[^\W\d_]{2}")
_CODE_OR_ADDRESS = re.compile(r"(?=.*[\d_@/.])[!-~]+")
_ITEM_WORDS = words_for("heading_product", "heading_name", "heading_description")


def doubt_details(
    table: Table, names_by_line: Mapping[int, str], *, are_items_new: bool, may_leave_unnamed: bool
) -> None:
    """Doubt ignored names, variants and barcodes. Raises AnswerNeeded for a new file's names."""
    if table.is_export or table.is_listed or table.has_handwritten_layout:
        return
    doubt_barcodes(table, are_items_new=are_items_new)
    if table.heading_for("name"):
        _doubt_shared_names(table, names_by_line)
    elif may_leave_unnamed:
        _doubt_missing_names(table)


def _doubt_shared_names(table: Table, names: Mapping[int, str]) -> None:
    variants = find_variants(table, names)
    if variants is None:
        return
    labels = variants.labels
    text = Message(
        "several items share a name, such as {name!r:.60}. With {labels}, they get names such as "
        "{example!r:.100}",
        name=variants.shared_name,
        labels=_listed(labels),
        example=variants.full_name,
    )
    if table.kind == "set":
        text = Message("{cause}. Only a list of items renames existing items", cause=text)
    add = Message("add {labels} to the name", labels=_listed(labels))
    answers = [
        answer(add, columns=dict.fromkeys(labels, "name_part")),
        answer(Message("add nothing to the name"), columns=dict.fromkeys(labels, "")),
    ]
    _add_doubt(table, labels[0], text, answers)


def _doubt_missing_names(table: Table) -> None:
    samples = _ignored_cells(table)
    scores = {label: _likeness(label, cells) for label, cells in samples.items()}
    likely = [label for label in scores if scores[label] >= _LIKENESS_MIN]
    if not likely:
        return
    label = max(likely, key=lambda label: (not is_variant_heading(label), scores[label]))
    if is_settled(label, table):
        return
    text = Message(
        "column {label!r:.60} seems to hold names, such as {example!r:.60}. Without it, the items "
        "have no name",
        label=label,
        example=next(filter(_may_be_name, samples[label])),
    )
    answers = (*_ways_to_read(label, table), ignore(label))
    if table.given_layout is None and not table.layout.grouped:
        raise asking(Question(UNUSED_NAMES, label, text, answers))
    text = Message(
        "{cause}. To add the names later, import that column and the SKUs as a list of items, "
        "which changes no stock",
        cause=text,
    )
    _add_doubt(table, label, text, answers)


def _ways_to_read(label: str, table: Table) -> list[Answer]:
    """Return the answers that take the names from a column. One with variants comes first."""
    alone = Message("read it as the name")
    variants = find_variants(table, _names_under(label, table))
    if variants is None:
        return [answer(alone, columns={label: "name"})]
    extended = Message("read it as the name, and add {labels}", labels=_listed(variants.labels))
    return [
        answer(extended, columns={label: "name"} | dict.fromkeys(variants.labels, "name_part")),
        answer(alone, columns={label: "name"} | dict.fromkeys(variants.labels, "")),
    ]


def _names_under(label: str, table: Table) -> dict[int, str]:
    """Return the text of an ignored column in the first line of each item."""
    name_position = ignored_columns(table)[label]
    sku_positions = columns_of(table, "sku").values()
    names = {}
    seen = set()
    for row in table.cell_rows():
        sku = tuple([text_at(row, position) for position in sku_positions])
        name = text_at(row, name_position)
        if name and any(sku) and sku not in seen:
            seen.add(sku)
            names[row.line] = name
    return names


def _listed(labels: Sequence[str]) -> str:
    return join_messages(Message(" and "), [f"{label!r:.60}" for label in labels])


def _add_doubt(table: Table, label: str, text: str, answers: Sequence[Answer]) -> None:
    if table.kind == "items":  # The same file has the same id, under which other rows are rejected.
        text = Message(
            "{cause}. A program that repeats this file needs a new import id", cause=text
        )
    table.doubts.append(Question(UNUSED_NAMES, label, text, tuple(answers)))


def _ignored_cells(table: Table) -> dict[str, list[str]]:
    """Return the first cells of each ignored column that has no other doubt."""
    positions = ignored_columns(table)
    rows = list(islice(table.cell_rows(), _SAMPLED_ROWS)) if positions else []
    return {label: [text_at(row, positions[label]) for row in rows] for label in positions}


def _likeness(label: str, cells: Sequence[str]) -> float:
    """Score a column. Unlike brands and categories, names vary and tend to have several words."""
    names = [cell for cell in cells if _may_be_name(cell)]
    if 2 * len(names) <= sum(map(bool, cells)):
        return 0
    score = sum(1 if " " in name else 0.6 for name in set(names)) / len(cells)
    if _ITEM_WORDS.matches(label):
        return score + 1
    says_name = topic_of(label) == "other" and mentions(label, "heading_name")
    if subject_of(label) or names_lot(label) or (topic_of(label) and not says_name):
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
