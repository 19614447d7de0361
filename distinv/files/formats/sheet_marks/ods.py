"""Find the errors, uncalculated formulas, merged cells and hidden rows in an ods workbook.

Calamine, which reads the values, does not report these. Rows and columns count from 0.
"""

import re
from collections import defaultdict
from itertools import product

from distinv.files.formats.sheet_marks.marks import Marks, MergedArea
from distinv.files.formats.sheet_marks.markup import Attributes, parse
from distinv.files.formats.sheet_marks.unreadable_cells import (
    UNSAVED_FORMULA,
    UnreadableCell,
    error_cell,
)

_SIGNS = (
    rb'formula="[^"]*+"(?! office:value-type)',
    b'"error"',
    b"-spanned",
    b"visibility",
    rb'"float"[^<>]*+>\s*+<text:p>0\d',
)
"""A workbook that matches none of these has no marks. Searching is faster than parsing."""
_LEADING_ZEROS = re.compile(r"0\d{1,29}")
_CELL_TAGS = ("table:table-cell", "table:covered-table-cell")


def marks_by_sheet(xml: bytes) -> defaultdict[str, Marks]:
    """Return the marks of all sheets, which ods keeps in a single XML document."""
    handler = _ContentHandler()
    if any(re.search(sign, xml) for sign in _SIGNS):
        parse(xml, handler.start, handler.end, handler.texts.append)
    return handler.sheets


class _ContentHandler:
    """Collects marks from XML events.

    One element can stand for many equal rows or cells, so the current position is two ranges.
    """

    def __init__(self) -> None:
        self.sheets: defaultdict[str, Marks] = defaultdict(Marks)
        self.texts: list[str] = []
        """The text of the current cell. The list is empty only if the cell has no paragraph."""
        self._marks = Marks()
        self._rows = range(0)
        self._columns = range(0)
        self._cell: Attributes = {}

    def start(self, tag: str, attributes: Attributes) -> None:
        """Track the position by counting, since ods does not state it, and record hidden rows."""
        if tag in _CELL_TAGS:
            self._cell = attributes
            self.texts.clear()
            count = int(attributes.get("table:number-columns-repeated", 1))
            self._columns = range(self._columns.stop, self._columns.stop + count)
        elif tag == "text:p":
            self.texts.append("")
        elif tag == "table:table-row":
            count = int(attributes.get("table:number-rows-repeated", 1))
            self._rows = range(self._rows.stop, self._rows.stop + count)
            self._columns = range(0)
            if attributes.get("table:visibility", "visible") != "visible":
                self._marks.hidden.append(self._rows)
        elif tag == "table:table":
            self._marks = self.sheets[attributes.get("table:name", "")]
            self._rows = range(0)

    def end(self, tag: str) -> None:
        """Record a finished cell that is merged, padded or unreadable, wherever it is repeated."""
        if tag not in _CELL_TAGS:
            return
        height = int(self._cell.get("table:number-rows-spanned", 1))
        width = int(self._cell.get("table:number-columns-spanned", 1))
        if height * width > 1:
            for row, column in product(self._rows, self._columns):
                area = MergedArea(row, row + height - 1, column, column + width - 1)
                self._marks.add_merged(area)
        shown = "".join(self.texts).strip()
        if "office:value" in self._cell and _LEADING_ZEROS.fullmatch(shown):
            for row, column in product(self._rows, self._columns):
                self._marks.digits[row][column] = len(shown)
        if mark := self._unreadable_mark():
            for row, column in product(self._rows, self._columns):
                self._marks.unreadable[row][column] = mark

    def _unreadable_mark(self) -> UnreadableCell | None:
        """Return a mark if the current cell holds an error, or a formula without a result.

        Such a cell would otherwise look empty, and its line would be skipped instead of rejected.
        """
        cell = self._cell
        if "error" in (cell.get("calcext:value-type"), cell.get("office:value-type")):
            return error_cell("".join(self.texts).strip() or "#N/A")
        # LibreOffice saves an empty result without a type, but with an empty paragraph.
        if "table:formula" in cell and "office:value-type" not in cell and not self.texts:
            return UNSAVED_FORMULA
        return None
