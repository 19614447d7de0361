"""Recognize totals and line numbers that would become items, in any language."""

import re
from collections.abc import Iterable
from fractions import Fraction
from itertools import islice

from distinv._util.messages import Message
from distinv.errors import UnknownItem
from distinv.files.booking.stock.item_details import ItemDetails
from distinv.files.booking.stock.names import Names, Problems
from distinv.files.booking.stock.units import UnitConverter
from distinv.files.formats.cell_formats import is_total
from distinv.files.questions import answer, asking, creating
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.files.reading.rows.table import Table
from distinv.model import Question

_CODE = re.compile(r"\d{4,}|(?=.*[^\W\d])(?=.*[\d_-]|[^a-z]*$)[\w./-]+")
"""Matches a likely SKU: a long number, or a word that is in capitals or has a digit, `_` or `-`."""
_WORD_WITH_DIGIT = re.compile(r"\S*\d\S*")
_COMPOUND_CODE = re.compile(r"\w+[-_]\S+")
_SAMPLE_ROWS = 100


def final_sum(
    rows: Iterable[ImportRow], names: Names, last: str, details: ItemDetails, units: UnitConverter
) -> Problems:
    """Return a problem for `last`, the last line's SKU, if it is new and holds the others' sum.

    This catches the totals whose label `is_total` does not know.
    """
    if not names.is_new(last) or is_total(last) or _WORD_WITH_DIGIT.fullmatch(last):
        return {}
    alike = [sku for sku in names.items if sku != last and _have_same_style(sku, last)]
    name = details.name_of(last)
    has_own_name = name[:1].isalpha() and name != last
    if alike and (has_own_name or _COMPOUND_CODE.fullmatch(last)):
        return {}  # A total has neither a compound code nor a name of its own.
    # Among a few new items with codes of one style, a sum is a coincidence.
    terms_min = 4 if any(map(names.is_new, alike)) else 2
    if not _holds_sum(rows, last, terms_min, units):
        return {}
    text = Message(
        "unknown item {sku!r} has the sum of the other lines; if it is a total, delete it", sku=last
    )
    return {last: (UnknownItem.code, creating(text))}


def _holds_sum(rows: Iterable[ImportRow], sku: str, terms_min: int, units: UnitConverter) -> bool:
    """Return whether a SKU's quantity is the sum of all other rows, and there are enough of them.

    Zeros prove nothing and subtotals would count twice, so both are left out.
    """
    own_quantity: Fraction | int = 0
    sum_of_others: Fraction | int = 0
    terms = 0
    for row in rows:
        if row.sku == sku:
            own_quantity += units.summand(row)
        elif row.quantity and not is_total(row.sku):
            sum_of_others += units.summand(row)
            terms += 1
    return own_quantity == sum_of_others and terms >= terms_min


def _have_same_style(sku: str, other: str) -> bool:
    """Return whether two codes agree in capitals and digits, as a label and a SKU rarely do."""
    if sku.isupper() != other.isupper():
        return False
    return any(map(str.isdigit, sku)) == any(map(str.isdigit, other))


def check_line_numbers(table: Table, names: Names) -> None:
    """Raise AnswerNeeded if the SKUs are new and count the lines, and another column has codes.

    A heading such as "Item" can mean either, and a wrong guess would create the items 1, 2 and 3.
    """
    guessed = table.heading_for("sku") or ""
    if not table.may_be_guessed(guessed):
        return
    skus = [sku for sku in names.items if not is_total(sku)]
    if not _are_line_numbers(skus) or not all(map(names.is_new, skus)):
        return
    rival = _ignored_code_column(table, min(len(skus), _SAMPLE_ROWS))
    if rival is None:
        return
    text = Message(
        "column {guessed!r:.60} numbers the lines, and {rival!r:.60} may hold the SKUs",
        guessed=guessed,
        rival=rival,
    )
    answers = [
        answer(Message("use {heading!r:.60}", heading=heading), columns={heading: "sku"})
        for heading in (rival, guessed)
    ]
    raise asking(Question("competing_columns", "sku", text, tuple(answers)))


def _are_line_numbers(skus: list[str]) -> bool:
    """Return whether the SKUs are 1, 2, 3… or 10, 20, 30…, in any order and with optional dots."""
    if not all(sku.rstrip(".").isdecimal() for sku in skus):
        return False
    numbers = sorted([int(sku.rstrip(".")) for sku in skus])
    in_ones = list(range(1, len(skus) + 1))
    in_tens = [10 * number for number in in_ones]
    return numbers in (in_ones, in_tens)


def _ignored_code_column(table: Table, sample_rows: int) -> str | None:
    """Return a column that was ignored by a guess, although each row has a distinct code in it."""
    rows = [row.cells for row in islice(table.cell_rows(), sample_rows)]
    columns = zip(*rows, strict=False)
    for label, cells in zip(table.labels(table.headings), columns, strict=False):
        codes = {cell for cell in map(str, cells) if _CODE.fullmatch(cell.strip()[:200])}
        is_ignored = table.layout.columns.get(label) == "ignore"
        if is_ignored and len(codes) == len(cells) and table.may_be_guessed(label):
            return label
    return None
