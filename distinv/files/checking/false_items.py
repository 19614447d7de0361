"""Recognize totals and line numbers that would become items, in any language."""

from __future__ import annotations

import re
from collections.abc import Iterable
from itertools import islice

from distinv.errors import UnknownItem
from distinv.files.checking.item_details import ItemDetails
from distinv.files.checking.names import Names, Problems, creating
from distinv.files.questions import answer, asking
from distinv.files.reading.cell_formats import is_total
from distinv.files.reading.import_rows import ImportRow
from distinv.files.reading.table import Table
from distinv.model import Question

_CODE = re.compile(r"\d{4,}|(?=.*[^\W\d])(?=.*[\d_-]|[^a-z]*$)[\w./-]+")


def final_sum(rows: Iterable[ImportRow], names: Names, last: str, details: ItemDetails) -> Problems:
    """Return a problem for `last`, the last line's SKU, if it is new and holds the others' sum."""
    if not names.is_new(last) or is_total(last) or re.fullmatch(r"\S*\d\S*", last):
        return {}
    alike = [sku for sku in names.items if sku != last and _style(sku) == _style(last)]
    _, name = details.names.get(last, (0, ""))
    if alike and (re.fullmatch(r"\w+[-_]\S+", last) or (name[:1].isalpha() and name != last)):
        return {}  # A total has neither a compound code nor a name of its own.
    rest = terms = 0
    for row in rows:
        if row.quantity and not is_total(row.sku):
            rest += -row.quantity if row.sku == last else row.quantity
            terms += row.sku != last
    # Among a few new items with codes of one style, a sum is a coincidence.
    if rest or terms < (4 if any(map(names.is_new, alike)) else 2):
        return {}
    text = f"unknown item {last!r} has the sum of the other lines; if it is a total, delete it"
    return {last: (UnknownItem.code, creating(text))}


def _style(sku: str) -> tuple[bool, bool]:
    return sku.isupper(), any(map(str.isdigit, sku))


def check_line_numbers(table: Table, names: Names) -> None:
    """Raise AnswerNeeded if the SKUs are new and count the lines, and another column has codes."""
    used, skus = table.heading_for("sku"), [sku for sku in names.items if not is_total(sku)]
    if used not in table.unconfirmed or not all(sku.rstrip(".").isdecimal() for sku in skus):
        return
    numbers = sorted([int(sku.rstrip(".")) for sku in skus if names.is_new(sku)])
    if not any(numbers == [*range(step, step * len(skus) + 1, step)] for step in (1, 10)):
        return
    rows = [row.cells for row in islice(table.cell_rows(), min(len(skus), 100))]
    for label, *cells in zip(table.labels(table.headings), *rows, strict=False):
        codes = {cell for cell in map(str, cells) if _CODE.fullmatch(cell.strip()[:200])}
        if table.unconfirmed.get(label) == "ignore" and 0 < len(codes) == len(cells):
            text = f"column {used!r:.60} numbers the lines, and {label!r:.60} may hold the SKUs"
            answers = [answer(f"use {at!r:.60}", columns={at: "sku"}) for at in (label, used)]
            raise asking(Question("competing_columns", "sku", text, tuple(answers)))
