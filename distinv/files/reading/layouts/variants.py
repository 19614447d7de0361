"""Find the ignored columns that tell apart the items that share a name."""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from distinv.files.reading.layouts.ignored_cells import (
    columns_of,
    ignored_columns,
    is_settled,
    text_at,
)
from distinv.files.reading.layouts.topics import (
    is_lot_detail,
    mentions,
    names_lot,
    subject_of,
    topic_of,
)
from distinv.files.reading.rows.known_headings import KNOWN, matches
from distinv.files.reading.rows.name_parts import full_name, part_in
from distinv.files.reading.rows.table import Table
from distinv.files.words import flag_of, words_for, words_in
from distinv.layout import IGNORE

_PART_CHARS_MAX = 40
_SHARE_MIN = 0.1
"""An unknown column extends all names, so a few items with the same name do not justify it."""
_WORDS_OR_MEASURE = re.compile(r"(?:[\d.,]+ ?)?[^\W\d_]+(?:[ ,].*)?")
"""Matches `XL`, `dark red` and `500 ml`, but no price, date, code or address."""


class Variants(NamedTuple):
    """The columns to add to the name, and one item's name without and with them."""

    labels: list[str]
    shared_name: str
    full_name: str


class _Item(NamedTuple):
    name: str
    parts: dict[str, str]


def find_variants(table: Table, names: Mapping[int, str]) -> Variants | None:
    """Return the columns that tell items apart, given the name in each item's first line."""
    counts = Counter(names.values())
    shared = {line: name for line, name in names.items() if counts[name] > 1}
    if not shared:
        return None
    ignored = columns_of(table, IGNORE)
    known = [label for label in ignored if is_variant_heading(label)]
    unknown = []
    if len(shared) >= _SHARE_MIN * len(names) and not table.layout.grouped:
        unknown = [label for label in ignored_columns(table) if _may_head_variants(label)]
    if not known and not unknown:
        return None
    items = _read(table, shared, {label: ignored[label] for label in (*known, *unknown)})
    labels = _distinguishing(known, items)
    if not labels:
        labels = _distinguishing([label for label in unknown if _has_parts(label, items)], items)
    labels = [label for label in labels if not is_settled(label, table)]
    for item in items:
        extended = full_name(item.name, [item.parts[label] for label in labels])
        if extended != item.name:
            return Variants(labels, item.name, extended)
    return None


def is_variant_heading(label: str) -> bool:
    """Return whether a heading is like `Size` or `Option2 Value`, whatever its number."""
    return words_for("heading_variant").matches(" ".join(words_in(label)))


def _may_head_variants(label: str) -> bool:
    """Return whether nothing in a heading says that its column is about something else."""
    if words_for("heading_description", "heading_property").matches(label):
        return True
    if mentions(label, "heading_variant"):
        return topic_of(label) in ("", "other") and not mentions(label, "topic_identifier")
    if subject_of(label) or topic_of(label) or names_lot(label) or is_lot_detail(label):
        return False
    if mentions(label, "heading_part_no_name", "topic_period", "topic_whereabouts"):
        return False
    return not any(matches(role, label) for role in KNOWN)


def _read(table: Table, names: Mapping[int, str], positions: Mapping[str, int]) -> list[_Item]:
    items = []
    for row in table.cell_rows():
        if row.line in names:
            parts = {label: part_in(text_at(row, positions[label])) for label in positions}
            items.append(_Item(names[row.line], parts))
    return items


def _has_parts(label: str, items: Sequence[_Item]) -> bool:
    """Return whether most cells under an unknown heading could be a part of a name."""
    cells = [item.parts[label] for item in items]
    parts = [cell for cell in cells if 0 < len(cell) <= _PART_CHARS_MAX and flag_of(cell) is None]
    if not mentions(label, "heading_variant"):  # A `Shoe size` may be a bare number.
        parts = [part for part in parts if _WORDS_OR_MEASURE.fullmatch(part)]
    return 2 * len(parts) > len(cells)


def _distinguishing(labels: Sequence[str], items: Sequence[_Item]) -> list[str]:
    """Return the columns that each tell more items apart than those before them."""
    chosen = []
    keys: list[tuple[str, ...]] = [(item.name,) for item in items]
    for label in labels:
        extended = [(*key, item.parts[label]) for key, item in zip(keys, items, strict=True)]
        if len(set(extended)) > len(set(keys)):
            chosen.append(label)
            keys = extended
    return chosen
