"""Rows, which are the dictionaries that stand for all of distinv's values in the model."""

from collections.abc import Iterable
from typing import Any, TypeAlias

Row: TypeAlias = dict[str, Any]


def matching(rows: Iterable[Row], /, **filters: object) -> list[Row]:
    """Return the rows that match all filters. A filter of None matches every row."""
    found = list(rows)
    for name, value in filters.items():
        if value is not None:
            found = [row for row in found if row[name] == value]
    return found
