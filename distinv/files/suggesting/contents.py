"""Summarize the contents of the columns that an import does not read.

A summary covers the whole file, and does not depend on the order of the rows.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from functools import lru_cache

from attrs import Factory, define

from distinv.files.reading.cell_formats import is_blank, number_of
from distinv.files.reading.corrections import is_negative
from distinv.files.suggesting.topics import Topic, names_variant

VALUES_MAX = 40
"""Maximum number of distinct values that are counted in one column."""
_QUANTITY_TOPICS = ("reversal", "count", "pack", "outflow", "quantity", "place", "")
DATE = re.compile(r"(?:\d{4}([-./])\d\d?\1\d\d?|\d\d?([-./])\d\d?\2\d\d(?:\d\d)?)(?:$|[ T])")


@define
class Numbers:
    """Numbers of rows, by how the number in a column relates to the row's quantity."""

    rows: int = 0
    fractional: int = 0
    """Rows in which the number is a fraction, or has decimals although the quantity has none."""
    nonzero: int = 0
    above_one: int = 0
    equal: int = 0
    """Rows with the same number as the quantity, other than 0."""
    different: int = 0
    close: int = 0
    """Rows with a different number that is within a factor of two of the quantity."""
    larger: int = 0
    alone: int = 0
    """Rows with a number other than 0, but without a quantity."""

    def add(self, number: float, quantity: float | None, rows: int) -> None:
        self.rows += rows
        self.nonzero += rows * (number != 0)
        self.above_one += rows * (number > 1)
        self.alone += rows * (number != 0 and quantity is None)
        if number == quantity:
            self.equal += rows * (number != 0)
        elif quantity is not None or number:
            self.different += rows
            self.close += rows * (quantity is not None and quantity / 2 <= number <= quantity * 2)
            self.larger += rows * (abs(number) > abs(quantity or 0))


@define
class Chunk:
    """The values that the import reads from some consecutive rows."""

    levels: Sequence[str]
    """A text for each row that identifies its SKU and location."""
    lots: Sequence[str]
    """The same with the row's lot or bin, if the file has such columns."""
    quantities: Sequence[str]
    has_negatives: bool


@define
class Contents:
    """Summary of one column."""

    label: str
    topic: Topic
    by_level: dict[str, str] | None
    """The first value for each level, or None if `varies` is settled or not needed."""
    values: Counter[str] | None = Factory(Counter[str])
    """Number of rows with each value that is not blank, or None if there are too many values."""
    varies: bool = False
    """Whether two rows for the same level have different values."""
    with_stock: set[str] = Factory(set)
    """The `values` that occur in a row with a quantity other than 0, if they may be flags."""
    with_negative: set[str] = Factory(set)
    """The `values` that occur in a row with a negative quantity."""
    locations: set[str] = Factory(set)
    """The values that are names of existing locations."""
    numbers: Numbers = Factory(Numbers)

    @property
    def filled(self) -> int:
        """Number of rows with a value. If there are too many values, only numbers count."""
        return self.numbers.rows if self.values is None else self.values.total()

    def add(self, texts: Sequence[str], chunk: Chunk, locations: frozenset[str]) -> None:
        """Add the column's cells in the rows of `chunk`."""
        if locations:
            self.locations |= locations.intersection(texts)
        if self.values is None and self.topic not in _QUANTITY_TOPICS:
            return
        counts = Counter(texts)
        numbers = {}
        if self.topic in _QUANTITY_TOPICS:
            numbers = {text: each for text in counts if (each := number_of(text)) is not None}
        if self.values is not None:
            self._count(counts)
        if numbers or (self.values and (chunk.has_negatives or self.topic in ("", "tracking"))):
            for (text, quantity), rows in Counter(
                zip(texts, chunk.quantities, strict=True)
            ).items():
                amount, negative = _quantity_of(quantity)
                if text in numbers:
                    self.numbers.add(numbers[text], amount, rows)
                    self.numbers.fractional += rows * (
                        not numbers[text].is_integer() or _has_mark(text) > _has_mark(quantity)
                    )
                if amount != 0 and self.values and text in self.values:
                    self.with_stock.add(text)
                    if negative:
                        self.with_negative.add(text)
        if self.values and (first := self.by_level) is not None:
            # A supplier may differ between the lots of an item, but a size must not.
            levels = chunk.levels if names_variant(self.label) else chunk.lots
            pairs = zip(levels, texts, strict=True)
            if any(first.setdefault(at, text) != text for at, text in pairs if text in self.values):
                self.varies, self.by_level = True, None

    def _count(self, counts: Counter[str]) -> None:
        assert self.values is not None
        for text, rows in counts.items():
            if not is_blank(text) or text.strip() == "-":  # A dash may be a direction.
                self.values[text] += rows
            if len(self.values) > VALUES_MAX:
                self.values = self.by_level = None
                self.varies = False
                return


def _has_mark(text: str) -> bool:
    return "." in text or "," in text


@lru_cache(4_096)
def _quantity_of(text: str) -> tuple[float | None, bool]:
    return number_of(text), is_negative(text)
