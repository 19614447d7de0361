"""Find the errors, uncalculated formulas, merged cells and hidden rows in an xlsx workbook.

Calamine, which reads the values, does not report these. Rows and columns count from 0.
"""

import re
from collections.abc import Mapping

from distinv.files.formats.sheet_marks.marks import Marks, MergedArea, digits_by_style
from distinv.files.formats.sheet_marks.markup import Attributes, elements, local_name, parse
from distinv.files.formats.sheet_marks.unreadable_cells import UNSAVED_FORMULA, error_cell

_TRUE = ("1", "true")
_MERGED = re.compile(rb"""mergeCell\s++ref=["']([$\w]++):([$\w]++)""")
_STYLED_CELL = re.compile(
    rb"""[<:]c(?=[^<>]*?\ss=["'](?P<style>\d++))[^<>]*?\sr=["'](?P<reference>[A-Z]++\d++)"""
)
_ERROR_TYPE = "e"
_TEXT_TYPES = ("str", "inlineStr")


def relationships(book: bytes) -> dict[str, str]:
    """Return the id by which to find each sheet's part in the archive, by the sheet's name."""
    return {sheet["name"]: sheet["id"] for sheet in elements(book, "sheet")}


def needs_recalculation(book: bytes) -> bool:
    """Return whether the workbook asks to be recalculated, so that its results may be dummies."""
    return any(settings.get("fullCalcOnLoad") in _TRUE for settings in elements(book, "calcPr"))


def padded_styles(xml: bytes) -> dict[int, int]:
    """Return `digits_by_style` for the styles part."""
    formats: dict[int, str] = {}
    styles: list[int] = []

    def start(tag: str, attributes: Attributes) -> None:
        if local_name(tag) == "numFmt":
            # A conditional format comes later, and may use the same id.
            formats.setdefault(int(attributes.get("numFmtId", 0)), attributes.get("formatCode", ""))
        elif local_name(tag) == "cellXfs":
            styles.clear()  # The earlier ones are templates, to which no cell refers.
        elif local_name(tag) == "xf":
            styles.append(int(attributes.get("numFmtId", 0)))

    parse(xml, start)
    return digits_by_style(styles, formats)


def sheet_marks(xml: bytes, padded: Mapping[int, int], *, is_stale: bool) -> Marks:
    """Return the marks of a sheet. `is_stale` is the result of `needs_recalculation`."""
    marks = Marks()
    end_of_cells = max(0, xml.rfind(b"sheetData"))  # The merged cells are listed after this.
    for top_left, bottom_right in _MERGED.findall(xml, end_of_cells):
        first_row, first_column = _position(top_left.decode())
        last_row, last_column = _position(bottom_right.decode())
        marks.add_merged(MergedArea(first_row, last_row, first_column, last_column))
    if padded:
        for cell in _STYLED_CELL.finditer(xml):
            if digits := padded.get(int(cell["style"])):
                row, column = _position(cell["reference"].decode())
                marks.digits[row][column] = digits
    if not _may_have_marks(xml, is_stale=is_stale):
        return marks
    handler = _SheetHandler(marks)
    parse(xml, handler.start, handler.end, handler.texts.append)
    # Libraries such as XlsxWriter cannot calculate, and store 0 as the result of every formula.
    if is_stale and not handler.has_other_results:
        for row, column in handler.zero_results:
            marks.unreadable[row][column] = UNSAVED_FORMULA
    return marks


def _may_have_marks(xml: bytes, *, is_stale: bool) -> bool:
    """Search for errors, hidden rows and missing results, which is faster than parsing."""
    # A result follows its formula as <v>…</v>. In a stale workbook, 0 does not count as one.
    no_result = rb"(?!<v>(?!0?<))" if is_stale else rb"(?!<v>[^<])"
    signs = (
        rb"""t=["']e["']""",  # A cell of the error type.
        rb"""hidden=["'][1t]""",
        rb"f(?<=[<:]f)(?:\s[^<>]*+(?<=/)|/)>" + no_result,  # A shared formula: <f …/>
        rb"f>(?:(?<=</f>)|(?<=:f>))" + no_result,  # The end of any other formula: </f>
    )
    return any(re.search(sign, xml) for sign in signs)


def _position(reference: str) -> tuple[int, int]:
    """Convert a reference to calamine's row and column, which count from 0: `B7` is (6, 1)."""
    letters = reference.rstrip("0123456789")
    row = int(reference[len(letters) :])
    column = 0
    for letter in letters.replace("$", "").upper()[:4]:  # No real column has more letters.
        column = 26 * column + ord(letter) - ord("A") + 1
    return row - 1, column - 1


class _SheetHandler:
    """Collects marks from XML such as `<row r="7"><c r="B7" t="e"><f>1/0</f><v>#DIV/0!</v></c>`.

    `c` is a cell, `f` its formula, and `v` or `t` its value. The attribute `t` is the cell's type.
    The position `r` is optional: without it, a row or a cell follows the previous one.
    """

    def __init__(self, marks: Marks) -> None:
        self._marks = marks
        self.texts: list[str] = []
        """The text since the last start tag."""
        self.zero_results: list[tuple[int, int]] = []
        """The row and column of each formula whose stored result is 0."""
        self.has_other_results = False
        self._row = -1
        self._reference = ""
        """The last stated position. To save time, it is parsed only for formulas and errors."""
        self._cells_since_reference = -1
        self._type = ""
        self._is_formula = False
        self._value: str | None = None

    def start(self, tag: str, attributes: Attributes) -> None:
        """Track the current row and cell."""
        tag = local_name(tag)
        self.texts.clear()
        if tag == "c":
            self._start_cell(attributes)
        elif tag == "f":
            self._is_formula = True
        elif tag == "row":
            self._start_row(attributes)

    def _start_row(self, attributes: Attributes) -> None:
        """Move to just before column A of the row, and record whether the row is hidden."""
        if "r" in attributes:
            self._row = int(attributes["r"]) - 1
        else:
            self._row += 1
        self._reference = f"A{self._row + 1}"
        self._cells_since_reference = -1
        if attributes.get("hidden") in _TRUE:
            self._marks.hide(self._row)

    def _start_cell(self, attributes: Attributes) -> None:
        """Move to the cell, and forget the content of the previous one."""
        self._type = attributes.get("t", "")
        self._is_formula = False
        self._value = None
        if "r" in attributes:
            self._reference = attributes["r"]
            self._cells_since_reference = 0
        else:
            self._cells_since_reference += 1

    def end(self, tag: str) -> None:
        """Keep a finished value, or judge a finished cell if it can be unreadable."""
        tag = local_name(tag)
        if tag in ("v", "t"):
            self._value = "".join(self.texts)
        elif tag == "c" and (self._is_formula or self._type == _ERROR_TYPE):
            self._judge_result()

    def _judge_result(self) -> None:
        """Mark an error or a missing result. Only the whole sheet shows whether a 0 is real."""
        row, column = _position(self._reference)
        column += self._cells_since_reference
        is_empty_text = self._value == "" and self._type in _TEXT_TYPES  # This is a valid result.
        if self._type == _ERROR_TYPE:
            self._marks.unreadable[row][column] = error_cell(self._value or "#N/A")
        elif not self._value and not is_empty_text:
            self._marks.unreadable[row][column] = UNSAVED_FORMULA
        elif self._value == "0":
            self.zero_results.append((row, column))
        else:
            self.has_other_results = True
