"""The errors, merged cells, leading zeros and hidden rows of a sheet.

Calamine, which reads the values, does not report these. Rows and columns count from 0.
"""

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from distinv.files.formats.sheet_marks.unreadable_cells import UnreadableCell, error_cell

_ERROR_CODES = {0: "#NULL!", 7: "#DIV/0!", 15: "#VALUE!", 23: "#REF!", 29: "#NAME?", 36: "#NUM!"}
_ZERO_PADDED = re.compile(r"(0{2,30})(;.*)?")
"""Matches a number format such as `00000`, with which Excel shows 417 as 00417."""


def digits_by_style(styles: Sequence[int], formats: Mapping[int, str]) -> dict[int, int]:
    """Return the number of digits to which each style pads a number, if it does.

    `styles` has the id of each style's number format, and `formats` the code for each id.
    """
    digits = {}
    for style, format_id in enumerate(styles):
        if found := _ZERO_PADDED.fullmatch(formats.get(format_id, "")):
            digits[style] = len(found[1])
    return digits


class MergedArea(NamedTuple):
    """The extent of a merged cell. The fields are in the order of the binary formats."""

    first_row: int
    last_row: int
    first_column: int
    last_column: int


class Marks:
    """The special cells and rows of one sheet."""

    def __init__(self) -> None:
        self.unreadable: defaultdict[int, dict[int, UnreadableCell]] = defaultdict(dict)
        """Unreadable cells by row and column."""
        self.merged: defaultdict[int, list[MergedArea]] = defaultdict(list)
        """The merged cells that begin in each row."""
        self.digits: defaultdict[int, dict[int, int]] = defaultdict(dict)
        """The number of digits of each cell that is shown with leading zeros, by row and column."""
        self.hidden: list[range] = []
        """Rows that are hidden or filtered out."""

    def add_error(self, row: int, column: int, code: int) -> None:
        """Record an error by the number that xls and xlsb store for it."""
        self.unreadable[row][column] = error_cell(_ERROR_CODES.get(code, "#N/A"))

    def add_merged(self, area: MergedArea) -> None:
        """File a merged cell under its first row, where a pass from the top finds its value."""
        self.merged[area.first_row].append(area)

    def hide(self, row: int) -> None:
        """Record a row that is hidden or filtered out."""
        self.hidden.append(range(row, row + 1))
