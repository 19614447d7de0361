"""Cells that look empty or harmless but are not: errors, lost values and parts of merged cells.

A reader marks such cells. Whether a mark matters depends on the column, which `settle` decides.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Self

from distinv.files.words import words_of

ERRORS = words_of(
    """#N/A #DIV/0! #NAME? #NULL! #NUM! #REF! #VALUE! #SPILL! #CALC! #ERROR! #NV #WERT! #BEZUG!
    #ZAHL! #VALEUR! #NOM? #NOMBRE! #N/D #¡DIV/0! #¡REF! #¡VALOR! #¿NOMBRE? #VALOR! #VALORE! #RIF!
    #NOME? #N/B #DEEL/0! #WAARDE! #VERW! #NAAM? #ARG! #ADR! #NAZWA? #DZIEL/0! #SAKNAS!"""
)
"""Spreadsheet errors as they appear in a CSV file, in several languages."""
_QUANTITIES = ("returned_quantity", "cancelled_quantity", "subtract")
DETAILS = ("name", "barcode", "reorder_point")
"""Columns that `item_details` judges later. In a stock file they matter only for new items."""


class Unreadable(str):
    """A cell whose value is unknown. The text is what a spreadsheet would show."""

    problem: str

    def __new__(cls, text: str, problem: str = "") -> Self:
        cell = super().__new__(cls, text)
        cell.problem = problem
        return cell


class Merged(str):
    """A cell that is covered by a merged cell.

    The text repeats the merged cell only below its first column, so that no heading appears twice.
    """

    value: Any
    is_beside: bool
    """Whether the merged cell begins in another column."""

    def __new__(cls, value: Any, *, is_beside: bool = False) -> Self:
        cell = super().__new__(cls, "" if is_beside else value)
        cell.value, cell.is_beside = value, is_beside
        return cell


def error_cell(text: str) -> Unreadable:
    return Unreadable(
        text, f"holds the spreadsheet error {text:.20}; correct the formula or enter the value"
    )


def long_number(number: float) -> Unreadable:
    text = f"{number:.14E}"
    return Unreadable(
        text,
        f"holds a number of more than 15 digits, which the spreadsheet has rounded to {text}; "
        "format the column as text, and enter the values again",
    )


UNSAVED_FORMULA = Unreadable(
    "#N/A",
    "holds a formula that has not been calculated; open the file in a spreadsheet program, "
    "recalculate it and save it",
)
_SHARED_NUMBER = Unreadable(
    "#N/A",
    "is part of a merged cell, so it is unclear which line or column the number belongs to; "
    "unmerge the cell, and enter each number separately",
)


def settle(
    cells: Sequence[Any],
    headings: Sequence[str],
    used: Mapping[int, str],
    amount: str,
    *,
    is_literal: bool,
) -> tuple[list[Any], str]:
    """Replace the marked cells of a row by plain values, which are empty if they are unknown.

    Args:
        cells: The row.
        headings: The headings of the columns.
        used: The name of each column that the import reads, by position.
        amount: Name of the quantity column, if the import has one.
        is_literal: Whether text that looks like an error is ordinary text.

    Returns:
        The cells, and an error message if an unknown value can change the result. There are no
        cells if the row says nothing, for example if it only continues the row above.
    """
    from distinv.files.reading.cell_formats import is_total  # The loader does not need this.

    plain: list[Any] = []
    unknown: dict[int, Unreadable] = {}
    has_own = False
    for at, cell in enumerate(cells):
        is_own = type(cell) is not Merged
        if not is_own:
            cell = _uncovered(cell, is_quantity=used.get(at) in (amount, *_QUANTITIES))
        if type(cell) is str and cell in ERRORS and not is_literal:
            cell = error_cell(cell)
        has_own = has_own or (is_own and at in used and cell != "")
        if type(cell) is Unreadable and amount and used.get(at) in DETAILS:
            cell = str(cell)
        if type(cell) is Unreadable and at in used:
            unknown[at] = cell
        plain.append("" if type(cell) is Unreadable else cell)
    filled = {name for at, name in used.items() if at < len(plain) and plain[at] != ""}
    stated = filled | {used[at] for at in unknown}
    is_sum = any(is_total(str(plain[at])) for at in used if at < len(plain) and used[at] == "sku")
    # Formulas are often copied down past the table, and a total is often a formula.
    is_idle = is_sum or "sku" not in stated or (amount and amount not in stated)
    if not has_own or (is_idle and not filled):
        return [], ""
    if is_idle or not unknown:
        return plain, ""
    at = min(unknown)
    return plain, f"column {headings[at]!r:.60} {unknown[at].problem}"


def _uncovered(cell: Merged, *, is_quantity: bool) -> Any:
    text = str(cell.value)
    if cell.is_beside and (not is_quantity or any(map(str.isalpha, text))):
        return ""  # This is a title or a remark that spans several columns.
    if is_quantity and any(map(str.isdigit, text)):
        return _SHARED_NUMBER
    return cell.value
