"""Turn the cells of one line into values that are named by the roles of their columns."""

import itertools
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any

import msgspec

from distinv._util.messages import Message, term
from distinv.errors import InvalidRequest
from distinv.files.formats.cell_formats import is_blank, is_total, number_of
from distinv.files.reading.rows.columns import (
    ADDED_HEADINGS,
    SEVERAL,
    Columns,
    labels_of,
    numbered_labels,
    positions_of,
)
from distinv.files.reading.rows.corrections import MODIFIERS
from distinv.files.role_names import role_name
from distinv.layout import IGNORE, Layout, SkipRule

_LISTS = ("tracked", "untracked", "variant", "name_part")
"""The roles whose value is the list of all their cells."""
_COMBINED = ("status", "cancelled", "lot", *_LISTS, *MODIFIERS)
"""The roles whose value is not simply their cell, even if they have only one column."""
_CORE = ("sku", "quantity", "on_hand", "location", "unit", "reference", "name", "reason", "note")
"""The columns whose headings show whether a file was written for distinv."""


class Row(msgspec.Struct, frozen=True, gc=False):
    """One row of a file. `line` is its first line number, from 1."""

    line: int
    values: dict[str, Any]
    """Non-empty values by column name. CSV values are always strings."""
    problem: str | None = None
    """Reason why the row is invalid, if it is. `values` still holds whatever could be parsed."""
    skip: str | None = None
    """Reason why the row has no effect, such as "whose stock is not tracked"."""


class Lot(msgspec.Struct, frozen=True, gc=False):
    """The value of the role `lot`. Its texts are only compared with those of other lines."""

    name: str
    ignored_cells: str


class RowReader:
    """Extracts named values from the rows under one set of headings."""

    def __init__(self, columns: Columns, layout: Layout) -> None:
        """Work out the positions once, because the other methods run for every row."""
        self.columns = columns
        self.headings = columns.headings
        self.layout = layout
        self.missing = columns.missing
        """For JSON, the required columns that these keys lack."""
        self.has_modifiers = _has_modifiers(columns)
        self.is_plain = _has_own_headings(columns, layout)
        self.nameless = [
            position for position, heading in enumerate(self.headings) if not heading.strip()
        ]
        self._labels = labels_of(self.headings)

        labels = self.headings if layout.heading_row else numbered_labels(len(self.headings))
        position_of = positions_of(layout.columns, labels)
        tested = [label for rule in layout.skip for label in rule.headings]
        self._tested = {label: position_of[label] for label in tested if label in position_of}
        for label in ADDED_HEADINGS:
            position_of.pop(label, None)
        self._ignored = [
            position_of[label]
            for label in sorted(position_of)
            if layout.columns[label] in (IGNORE, "name_part")
        ]

        self._simple: list[tuple[str, int]] = []
        self._combined: dict[str, tuple[int, ...]] = {}
        for role, positions in columns.cells.items():
            if len(positions) > 1 or role in _COMBINED:
                self._combined[role] = positions
            else:
                self._simple.append((role, positions[0]))

    def values(self, cells: Sequence[Any]) -> dict[str, Any]:
        """Return the value of each role in one line. Empty values are left out."""
        values = {role: cells[position] for role, position in self._simple if cells[position] != ""}
        for role, positions in self._combined.items():
            value = self._combine(role, positions, cells)
            if value is not None:
                values[role] = value
        return values

    def _combine(self, role: str, positions: Sequence[int], cells: Sequence[Any]) -> Any:
        """Return the cells of one role in the form that later stages need, or None if empty."""
        if role in _LISTS:
            return [cells[position] for position in positions]
        if role in SEVERAL:
            filled = {
                self._labels[position]: cells[position]
                for position in positions
                if cells[position] != ""
            }
            if not filled:
                return None
            # The meaning of a status can depend on its heading.
            return tuple(filled.values()) if role == "barcode" else filled
        if role == "lot":
            name = [cells[position] for position in positions]
            ignored = [cells[position] for position in self._ignored]
            return Lot(str(name), str(ignored))
        if role == "direction":  # A dash is a direction, not a blank.
            return cells[positions[0]]
        first = _first(cells, positions)
        return None if first == "" else first

    def split_by_location(
        self, values: dict[str, Any], cells: Sequence[Any], line_width: int
    ) -> list[dict[str, Any]]:
        """Split the values of a line with a column per location into one row per location.

        Locations whose columns lie past the end of the line are skipped. If that leaves none, the
        first location is used, so that the line still appears in the report.
        """
        positions = self.columns.by_location
        amount = self.columns.wanted.amount
        locations = [name for name in positions if min(positions[name]) < line_width]
        if not locations:
            locations = [next(iter(positions))]
        return [
            values | {"location": name, amount: _first(cells, positions[name])}
            for name in locations
        ]

    def tested(self, cells: Sequence[Any]) -> dict[str, str]:
        """Return the cells that the skip rules test, by their labels."""
        return {label: str(cells[position]).strip() for label, position in self._tested.items()}

    def apply(self, rule: SkipRule, cells: Sequence[Any], values: dict[str, Any]) -> str | None:
        """Apply a matching rule. Return why the row is skipped, if it is. Raises InvalidRequest."""
        if rule.action == "skip":
            return _reason_of(rule)
        if rule.action == "reject":
            raise InvalidRequest(_reason_of(rule))
        amount = self.columns.wanted.amount
        if rule.action == "zero":
            values[amount] = 0
        else:
            next_positions = self.columns.cells.get(amount, ())[1:]
            values[amount] = _first(cells, next_positions)
        return None

    def problem(self, cells: Sequence[Any]) -> str | None:
        """Return an error message if a row does not fit the headings."""
        width = len(self.headings)
        layout = self.layout
        # Empty surplus cells are harmless, unless a split number has pushed them there.
        if len(cells) > width and (any(cells[width:]) or _has_split_decimal(cells)):
            return Message(
                "this line has {cells} cells, but there are only {width} headings; put "
                "quotation marks around any text or number that contains the separator",
                cells=len(cells),
                width=width,
            )
        if len(cells) < width and not layout.heading_row and not layout.scans:
            return Message(
                "this line has only {cells} cells, but {width} columns were listed; add the "
                "missing cells",
                cells=len(cells),
                width=width,
            )
        if self.missing and layout.format == "json":
            return Message(
                "this object has no {role}; its keys are {keys!r:.200}",
                role=role_name(self.missing[0]),
                keys=", ".join(self.headings),
            )
        return None

    def stray(self, cells: Sequence[Any]) -> str:
        """Return the first text in a column without a heading. Digits may be row numbers.

        A remark such as "do not book" in the margin is reported, so that it is not lost silently.
        """
        for position in self.nameless:
            text = str(cells[position]).strip()
            if text and not text.isdigit():
                return text
        return ""

    def is_sum(self, values: Mapping[str, Any], cells: Sequence[Any], amount: str) -> bool:
        """Return whether a row without a SKU has a quantity, and no text other than "Total".

        Spreadsheets often end with an unlabeled sum, which must not be rejected for its missing
        SKU.
        """
        if amount not in values or str(values[amount])[:1].isalpha():
            return False
        amount_positions = self.columns.cells[amount]
        others = [cell for position, cell in enumerate(cells) if position not in amount_positions]
        texts = [cell for cell in others if isinstance(cell, str) and cell.strip()]
        if any(map(is_total, texts)):  # Other columns may be totaled too.
            texts = [text for text in texts if number_of(text) is None]
        return all(map(is_total, texts))


def _first(cells: Sequence[Any], positions: Sequence[int]) -> Any:
    """Return the first non-empty cell among the given positions."""
    return next((cells[position] for position in positions if not is_blank(cells[position])), "")


@lru_cache(64)
def _reason_of(rule: SkipRule) -> Message:
    """Return a rule's reason in translatable form. All the lines that it skips share the object."""
    return term(rule.reason)


def _has_modifiers(columns: Columns) -> bool:
    """Return whether any column can change or skip the quantity of a row.

    Most files have none, and are spared that step for every row.
    """
    if columns.wanted.subject == "changes" and "status" in columns.cells:
        return True  # The statuses of orders are judged later, for each order as a whole.
    return any(role in columns.cells for role in MODIFIERS)


def _has_own_headings(columns: Columns, layout: Layout) -> bool:
    """Return whether a file seems to be written for distinv, and so follows its conventions."""
    if layout.grouped:  # Shop systems write such files.
        return False
    if not layout.heading_row:
        return True
    for role, positions in columns.cells.items():
        if role in _CORE and columns.headings[positions[0]].strip().lower() != role:
            return False
    return True


def _has_split_decimal(cells: Sequence[Any]) -> bool:
    """Return whether an unquoted decimal such as `4,50` seems to be split into two cells.

    All later cells are then shifted, so the quantity may come from the wrong column.
    """
    texts = [str(cell).strip() for cell in cells]
    return any(
        one.isdigit() and len(other) == 2 and other.isdigit()
        for one, other in itertools.pairwise(texts)
    )
