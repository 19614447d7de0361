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
    UNKNOWN = 7
    """The change of stock by reversals whose originals are archived or lost."""
    CLOSING = 8
    UNKNOWN_ENTRIES = 9
    """The number of those reversals, which shows them even if they changed no stock."""


_COLUMN_COUNT = len(Column)


class Figure(NamedTuple):
    quantity: int
    scale: int


class ReportRow(NamedTuple):
    labels: tuple[str, ...]
    """The SKU, the name, the location if the report has that column, and the unit."""
    figures: list[Figure]


class _Measure(NamedTuple):
    unit: str
    scale: int


def _stock(sums: list[int]) -> int:
    """Return the opening stock plus the movements."""
    return sum(sums[: Column.CLOSING])


def _figure(column: Column, total: int, scale: int) -> Figure:
    if column == Column.UNKNOWN_ENTRIES:
        return Figure(total, 0)
    if column == Column.SOLD:
        return Figure(-total, scale)  # Sales are shown as positive.
    return Figure(total, scale)


@define
class Account:
    _name: str = ""
    _first: _Measure | None = None
    """The measure at the start of the period, once it is known."""
    _current: _Measure | None = None
    """The measure that a command in the period has set, or None while the first one applies."""
    _sums: dict[tuple[str, _Measure | None], list[int]] = Factory(dict)
    """The change of stock in each `Column`, by location and `_current`."""

    def add(self, location: str, column: Column, quantity: int) -> None:
        if not quantity:  # An empty level has no row, so its unit need not be known.
            return
        key = location, self._current
        if key not in self._sums:
            self._sums[key] = [0] * _COLUMN_COUNT
        self._sums[key][column] += quantity

    def describe(self, item: ItemRow) -> None:
        """Record the item as it is at this point of the period."""
        self._name = item.name or self._name
        if self._current is None:
            self.describe_start(item)

    def describe_start(self, item: ItemRow) -> None:
        """Record the item as it was at the start of the period."""
        self._name = self._name or item.name
        if item.unit:  # It is empty if the server cannot tell.
            self._first = _Measure(item.unit, item.scale)

    def redefine(self, item: ItemRow) -> None:
        """Record that a command in the period creates or changes the item."""
        has_stock = any(map(_stock, self._sums.values()))
        if self._current is None and has_stock:
            self.describe_start(item)  # An item with stock keeps its measure.
        self._name = item.name
        self._current = _Measure(item.unit, item.scale)

    def lacks_unit(self) -> bool:
        return self._first is None and any(measure is None for _, measure in self._sums)

    def opening_stock(self) -> dict[str, int]:
        return {
            location: sums[Column.OPENING]
            for (location, measure), sums in self._sums.items()
            if measure is None
        }

    def has_unknown_entries(self) -> bool:
        return any(sums[Column.UNKNOWN_ENTRIES] for sums in self._sums.values())

    def adds_up(self) -> bool:
        """Return whether the other columns explain the closing stock in each location and unit."""
        for sums in self._merged(by_location=True).values():
            if _stock(sums) != sums[Column.CLOSING]:
                return False
        return True

    def rows(self, sku: str, columns: list[Column], *, by_location: bool) -> Iterator[ReportRow]:
        for (location, measure), sums in sorted(self._merged(by_location=by_location).items()):
            if any(sums):
                figures = [_figure(column, sums[column], measure.scale) for column in columns]
                place = [location] if by_location else []
                yield ReportRow((sku, self._name, *place, measure.unit), figures)

    def _merged(self, *, by_location: bool) -> dict[tuple[str, _Measure], list[int]]:
        """Add up the sums of each unit in its finest scale. Different units cannot be added."""
        finest: dict[str, int] = {}
        for _, measure in self._sums:
            unit, scale = self._resolved(measure)
            finest[unit] = max(scale, finest.get(unit, 0))
        merged: dict[tuple[str, _Measure], list[int]] = {}
        for (location, measure), sums in self._sums.items():
            unit, scale = self._resolved(measure)
            factor = 10 ** (finest[unit] - scale)
            key = location if by_location else "", _Measure(unit, finest[unit])
            totals = merged.setdefault(key, [0] * _COLUMN_COUNT)
            for column in range(Column.UNKNOWN_ENTRIES):
                totals[column] += sums[column] * factor
            totals[Column.UNKNOWN_ENTRIES] += sums[Column.UNKNOWN_ENTRIES]
        return merged

    def _resolved(self, measure: _Measure | None) -> _Measure:
        resolved = measure or self._first
        assert resolved is not None  # The report has checked `lacks_unit`.
        return resolved
