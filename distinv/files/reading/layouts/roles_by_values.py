"""Recognize columns by their values, where the heading alone does not give the role."""

import re
from collections import Counter
from collections.abc import Container, Iterable, Sequence
from itertools import islice, pairwise
from typing import Any

from distinv.files.formats.cell_formats import clean, number_of
from distinv.files.reading.layouts.missing_columns import DATE
from distinv.files.reading.layouts.topics import topic_of
from distinv.files.reading.rows.columns import Columns
from distinv.files.reading.rows.date_headings import FIXED_DATE
from distinv.files.reading.rows.known_headings import direction_of
from distinv.files.reading.rows.opening import HEADING_ROWS
from distinv.files.reading.rows.table import Table
from distinv.files.words import heading_of, scope_of, words_for

_CHANGING = words_for("fixed_day_changing")
_SPELLED_DATE = re.compile(r"20\d\d[01]\d[0-3]\d$|(\d\d?\W+\w{3,9}|\w{3,9}\W+\d\d?)\W+20\d\d\b")
_ID = words_for("heading_part_id")
_QUANTITY = re.compile(r"(?P<whole>[+-]?[0-9]{1,5})(?:[.,][0-9]+)?(?: ?[^\W\d]+)?")
"""Matches `3`, `2.5` or `4 pcs`, but not a number as long as a timestamp."""


def roles_by_values(table: Table, columns: Columns) -> dict[str, int]:
    """Return the position of an adjustment's direction or a sale's date, if it is unused so far."""
    if table.kind == "adjust" and not table.is_listed:
        return _find_direction(table, columns)
    if table.kind == "orders":
        return find_date(columns, [row.cells for row in islice(table.cell_rows(), HEADING_ROWS)])
    return {}


def _find_direction(table: Table, columns: Columns) -> dict[str, int]:
    """Take a column such as `Type` as the direction if all its words are known, for both ways.

    Both ways must occur, because a `Type` that only says "Sale" may merely describe the goods.
    """
    if "direction" in columns.cells or "subtract" in columns.cells:
        return {}
    found = []
    for position in columns.unused:
        if topic_of(table.headings[position]) != "kind":
            continue
        directions = {direction_of(cell) for cell in table.column(position) if cell != ""}
        if directions == {"in", "out"}:
            found.append(position)
    return {"direction": found[0]} if len(found) == 1 else {}  # The user chooses between several.


def find_date(columns: Columns, first_rows: Sequence[Sequence[Any]]) -> dict[str, int]:
    """Return the first unused column with the day of each sale, if the file needs one.

    Receipt numbers may restart every day, so the day tells two sales with one number apart.
    """
    if columns.system or "date" in columns.cells or "occurred_at" in columns.cells:
        return {}
    is_order = scope_of(columns.heading_for("reference")) == "order"
    for position, name in columns.rest.items():
        if is_order and not FIXED_DATE.fullmatch(name):  # An order has many other dates.
            continue
        cells = [row[position] if position < len(row) else "" for row in first_rows]
        if are_days(columns.headings[position], cells):
            return {"date": position}
    return {}


def are_days(heading: str, cells: Sequence[Any]) -> bool:
    """Return whether most filled cells are dates, which every export of a sale would repeat."""
    if topic_of(heading) in ("reversal", "status") or _CHANGING.occurs_in(heading_of(heading)):
        return False
    if not any(cells[:2]):  # The first sale would have a day too.
        return False
    filled = [str(cell) for cell in cells if cell]
    dates = [text for text in filled if DATE.match(text) or _SPELLED_DATE.match(text)]
    return 2 * len(dates) >= len(filled)


def are_stock_figures(cells: Iterable[Any]) -> bool:
    """Return whether a column has a number that cannot stand for yes or no."""
    return any(number_of(str(cell)) not in (None, -1, 0, 1) for cell in cells)


def are_scans(table: Table) -> bool:
    """Return whether each line is one unit: it has a SKU and scanner metadata, but no quantity."""
    if set(table.columns.cells) != {"sku"}:
        return False
    return all(is_scan_detail(table, position) for position in table.columns.unused)


def is_scan_detail(table: Table, position: int) -> bool:
    """Return whether a column is one that scanners add, and holds no quantities."""
    heading = table.headings[position]
    if not heading and all(cell == "" for cell in table.column(position)):
        return True  # Some scanners end each line with a separator.
    name = heading_of(heading)
    if words_for("heading_scan_source").matches(name):
        return True
    if not words_for("heading_scan_detail").matches(name):
        return False
    return not _has_quantities(table.column(position))


def _has_quantities(cells: Iterable[Any]) -> bool:
    """Return whether a column has numbers that are neither timestamps nor line numbers.

    A column such as `No` may hold quantities, which counting each line as one unit would lose.
    """
    found = (_QUANTITY.fullmatch(str(cell).strip()) for cell in cells)
    numbers = [int(match["whole"]) for match in found if match]
    if len(numbers) < 3:  # These are too few to show that they number the lines.
        return bool(numbers)
    return any(following != number + 1 for number, following in pairwise(numbers))


def column_with_skus(
    rows: Iterable[tuple[Columns, Sequence[Any]]],
    skus: Container[str],
    least: int,
    *,
    short_ids: bool,
) -> str:
    """Return the heading of another column that holds at least `least` of these SKUs, or "".

    Such a column suggests that the SKUs are read from the wrong one. A short number may be a row
    number or a price that happens to equal a SKU. It counts only if `short_ids` is true, and only
    in a column of ids that does not number the rows.
    """
    found: set[tuple[str, str]] = set()
    ids_by_label: dict[str, list[int]] = {}
    for columns, cells in rows:
        for position in _possible_sku_positions(columns):
            if type(cells[position]) not in (str, int):
                continue
            code = clean(str(cells[position]))
            if len(code) <= 3 and code.isdecimal():
                if short_ids and _ID.occurs_in(heading_of(columns.headings[position])):
                    ids_by_label.setdefault(columns.label(position), []).append(int(code))
            elif code in skus:
                found.add((columns.label(position), code))
    for label, ids in ids_by_label.items():
        if not _are_row_numbers(ids):
            found.update((label, code) for code in map(str, ids) if code in skus)
    return _commonest([label for label, _ in found], least)


def _possible_sku_positions(columns: Columns) -> list[int]:
    """Return the unused columns, and those whose role could have been confused with the SKU."""
    positions = [*columns.unused, *columns.cells.get("barcode", ())]
    if columns.wanted.amount:  # Only a list of items needs its names.
        positions += columns.cells.get("name", ())
    return positions


def _are_row_numbers(numbers: Sequence[int]) -> bool:
    """Return whether numbers run without a gap, so that a match with SKUs 1, 2, 3 means nothing."""
    return sorted(numbers) == list(range(min(numbers), max(numbers) + 1))


def _commonest(labels: Sequence[str], least: int) -> str:
    """Return the most frequent label if it occurs `least` times or more, or else ""."""
    if not labels:
        return ""
    label, count = Counter(sorted(labels)).most_common(1)[0]  # Sorting makes a tie repeatable.
    return label if count >= least else ""
