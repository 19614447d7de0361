"""Cells that look empty or harmless but are not: errors, lost values and parts of merged cells.

A reader marks such cells. Whether a mark matters depends on the column, which `settle` decides.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple, Self

from distinv._util.messages import Message
from distinv.files.formats.sheet_marks.unreadable_cells import UnreadableCell, error_cell

_ERROR_CODES = """
    #N/A #DIV/0! #NAME? #NULL! #NUM! #REF! #VALUE! #SPILL! #CALC! #ERROR! #NV #WERT! #BEZUG!
    #ZAHL! #VALEUR! #NOM? #NOMBRE! #N/D #¡DIV/0! #¡REF! #¡VALOR! #¿NOMBRE? #VALOR! #VALORE! #RIF!
    #NOME? #N/B #DEEL/0! #WAARDE! #VERW! #NAAM? #ARG! #ADR! #NAZWA? #DZIEL/0! #SAKNAS!
"""
ERRORS = frozenset(_ERROR_CODES.split())
"""Spreadsheet errors as they appear in a CSV file, in several languages.

They are not in `words.toml`, which would double the start-up time of the workbook loader.
"""
_QUANTITIES = ("returned_quantity", "cancelled_quantity", "received_quantity", "subtract")
DETAILS = ("name", "barcode", "reorder_point", "reorder_up_to", "reorder_multiple", "supplier")
"""Columns that `item_details` judges later. In a stock file they matter only for new items."""


class Merged(str):
    """A cell that is covered by a merged cell.

    The text repeats the merged cell only below its first column, so that no heading appears twice.
    """

    value: Any
    is_beside: bool
    """Whether the merged cell begins in another column."""

    def __new__(cls, value: Any, *, is_beside: bool = False) -> Self:
        cell = super().__new__(cls, "" if is_beside else value)
        cell.value = value
        cell.is_beside = is_beside
        return cell


_SHARED_NUMBER = UnreadableCell(
    "#N/A",
    Message(
        "is part of a merged cell, so it is unclear which line or column the number belongs to; "
        "unmerge the cell, and enter each number separately"
    ),
)


class SettledRow(NamedTuple):
    cells: list[Any]
    problem: str | None = None


def settle(
    cells: Sequence[Any],
    headings: Sequence[str],
    used: Mapping[int, str],
    amount: str | None,
    *,
    is_literal: bool,
) -> SettledRow | None:
    """Replace the marked cells of a row by plain values, which are empty if they are unknown.

    Args:
        cells: The row.
        headings: The headings of the columns.
        used: The name of each column that the import reads, by position.
        amount: Name of the quantity column, if the import has one.
        is_literal: Whether text that looks like an error is ordinary text.

    Returns:
        The cells, and an error message if an unknown value can change the result. The result is
        None if the row says nothing, for example if it only continues the row above.
    """
    own_cells = [
        cell for column, cell in enumerate(cells) if column in used and type(cell) is not Merged
    ]
    if all(cell == "" for cell in own_cells):
        return None
    plain: list[Any] = []
    unknown: dict[int, UnreadableCell] = {}
    for column, cell in enumerate(cells):
        value = _value_of(cell, used.get(column), amount, is_literal=is_literal)
        if type(value) is UnreadableCell:
            if column in used:
                unknown[column] = value
            value = ""
        plain.append(value)
    filled = {column: value for column, value in enumerate(plain) if column in used and value != ""}
    if _books_nothing(filled, unknown, used, amount):
        # Formulas are often copied down past the table, and a total is often a formula.
        return SettledRow(plain) if filled else None
    return SettledRow(plain, _first_problem(unknown, headings))


def _value_of(cell: Any, role: str | None, amount: str | None, *, is_literal: bool) -> Any:
    """Return what a cell means in a column with this role: a plain value or an `UnreadableCell`."""
    if type(cell) is Merged:
        cell = _uncovered(cell, is_quantity=role is not None and role in (amount, *_QUANTITIES))
    if type(cell) is str and cell in ERRORS and not is_literal:
        cell = error_cell(cell)
    if type(cell) is UnreadableCell and amount and role in DETAILS:
        return str(cell)  # A broken name or barcode must not cost the line its quantity.
    return cell


def _books_nothing(
    filled: Mapping[int, Any],
    unknown: Mapping[int, UnreadableCell],
    used: Mapping[int, str],
    amount: str | None,
) -> bool:
    """Return whether a row is a total, or lacks a SKU or quantity whatever its unknown cells hold.

    An error such as `#N/A` in such a row cannot change the stock, so it must not reject the line.
    All three mappings are keyed by the position of the column.
    """
    from distinv.files.formats.cell_formats import is_total  # The loader does not need this.

    for column, value in filled.items():
        if used[column] == "sku" and is_total(str(value)):
            return True
    stated_roles = {used[column] for column in (*filled, *unknown)}
    if amount and amount not in stated_roles:
        return True
    return "sku" not in stated_roles


def _first_problem(unknown: Mapping[int, UnreadableCell], headings: Sequence[str]) -> str | None:
    """Return the error message for the leftmost unknown cell, if there is one."""
    if not unknown:
        return None
    column = min(unknown)
    return Message(
        "column {heading!r:.60} {problem}",
        heading=headings[column],
        problem=unknown[column].problem,
    )


def _uncovered(cell: Merged, *, is_quantity: bool) -> Any:
    """Return the value that a merged cell gives to a cell that it covers.

    A SKU or location applies to every row that it spans. A quantity would be booked several times.
    """
    text = str(cell.value)
    has_letters = any(map(str.isalpha, text))
    if cell.is_beside and (has_letters or not is_quantity):
        return ""  # This is a title or a remark that spans several columns.
    if is_quantity and any(map(str.isdigit, text)):
        return _SHARED_NUMBER
    return cell.value
