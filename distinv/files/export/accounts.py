"""The sums of one item in a stock report, kept apart by the unit in which they were booked.

An item's unit and scale can change whenever it has no stock, and the history records only the new
ones. The first movements of a period may therefore have a unit that is learned later.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum
from typing import NamedTuple

from attrs import Factory, define

from distinv.inventory.protocol.outcomes import ItemRow


class Column(IntEnum):
    """The figures of a row, in order. The names in lower case are the headings."""

    OPENING = 0
    RECEIVED = 1
    SOLD = 2
    RETURNED = 3
    TRANSFERRED = 4
    ADJUSTED = 5
    COUNT_DIFFERENCE = 6
    CLOSING = 7


_COLUMN_COUNT = len(Column)


class ReportRow(NamedTuple):
    labels: tuple[str, ...]
    """The SKU, the name, the location if the report has that column, and the unit."""
    quantities: list[int]
    """A figure for each `Column`. Sales are positive."""
    scale: int


class _Measure(NamedTuple):
    unit: str
    scale: int


_UNKNOWN = _Measure("?", 0)
"""Stands in if a deleted item never had stock in the period, so that no query has its unit."""


@define
class Account:
    _name: str = ""
    _first: _Measure | None = None
    """The measure at the start of the period, once it is known."""
    _current: _Measure | None = None
    """The measure that a command in the period has set, or None while the first one applies."""
    _sums: dict[tuple[str, _Measure | None], list[int]] = Factory(dict)
    """The change of stock in each `Column`, by location and `_current`."""
    sample_seq: int = 0
    """A seq at which the item had its first measure, and probably stock."""

    def add(self, location: str, column: Column, quantity: int) -> None:
        key = location, self._current
        if key not in self._sums:
            self._sums[key] = [0] * _COLUMN_COUNT
        self._sums[key][column] += quantity

    def note_movement(self, seq: int, on_hand: int) -> None:
        """Choose the `sample_seq`. A deleted item is listed only at a seq at which it had stock."""
        if self._current is None and (on_hand or not self.sample_seq):
            self.sample_seq = seq

    def describe(self, item: ItemRow) -> None:
        """Record the item as it is at this point of the period."""
        self._name = item.name or self._name
        if self._current is None:
            self.describe_start(item)

    def describe_start(self, item: ItemRow) -> None:
        """Record the item as it was at the start of the period."""
        self._name = self._name or item.name
        self._first = _Measure(item.unit, item.scale)

    def redefine(self, item: ItemRow, seq: int) -> None:
        """Record that the command at `seq` creates or changes the item."""
        if self._current is None and any(map(sum, self._sums.values())):
            self.describe_start(item)  # The item has stock, so its measure stays the same.
        if self.sample_seq == seq:
            self.sample_seq = seq - 1
        self._name = item.name
        self._current = _Measure(item.unit, item.scale)

    def lacks_unit(self) -> bool:
        return self._first is None and any(measure is None for _, measure in self._sums)

    def adds_up(self) -> bool:
        """Return whether the other columns explain the closing stock in each location and unit."""
        for sums in self._merged(by_location=True).values():
            if sum(sums[: Column.CLOSING]) != sums[Column.CLOSING]:
                return False
        return True

    def rows(self, sku: str, *, by_location: bool) -> Iterator[ReportRow]:
        for (location, measure), sums in sorted(self._merged(by_location=by_location).items()):
            if any(sums):
                sums[Column.SOLD] = -sums[Column.SOLD]
                place = [location] if by_location else []
                yield ReportRow((sku, self._name, *place, measure.unit), sums, measure.scale)

    def _merged(self, *, by_location: bool) -> dict[tuple[str, _Measure], list[int]]:
        """Add up the sums of each unit in its finest scale. Different units cannot be added."""
        first = self._first or _UNKNOWN
        finest: dict[str, int] = {}
        for _, measure in self._sums:
            unit, scale = measure or first
            finest[unit] = max(scale, finest.get(unit, 0))
        merged: dict[tuple[str, _Measure], list[int]] = {}
        for (location, measure), sums in self._sums.items():
            unit, scale = measure or first
            factor = 10 ** (finest[unit] - scale)
            key = location if by_location else "", _Measure(unit, finest[unit])
            totals = merged.setdefault(key, [0] * _COLUMN_COUNT)
            for column, quantity in enumerate(sums):
                totals[column] += quantity * factor
        return merged
