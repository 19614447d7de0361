"""Judge whether a column may be offered as the number of an order.

Names, categories and row indexes recur in the next export, whose sales would then seem booked.
"""

import re
from collections.abc import Sequence

from distinv.files.formats.cell_formats import is_total
from distinv.files.reading.layouts.topics import mentions, topic_of
from distinv.files.reading.rows.known_headings import matches
from distinv.files.words import heading_of, words_in

_NUMBER = re.compile(r"(?:[^\W\d]+\.? )?(?=\S*\d)\S+(?: [\d/-]+)*")
"""Matches `1001`, `S-17a` or `INV 2026 17`."""
_LETTER_CODE = re.compile(r"[A-Za-z]+[A-Z][A-Za-z]*")
_TIME_OR_PRICE = re.compile(r"\d\d?:\d\d.*|\W{0,3}\d+[.,](?!0$)\d\d?\W?|[\d.,+ -]+%")
_INDEX_HEADINGS = ("", "index", "unnamed0")
"""The headings under which pandas writes its index, in every language."""
_OTHER_SUBJECTS = (
    "heading_product",
    "heading_description",
    "heading_part_no_name",
    "heading_part_seat",
    "heading_barcode",
    "topic_label",
    "topic_detail",
    "topic_period",
)


def may_be_order_numbers(heading: str, cells: Sequence[str]) -> bool:
    """Return whether a column's heading and its first filled cells could identify orders."""
    cells = [cell.strip()[:200] for cell in cells if not is_total(cell)]
    if not cells or _are_mostly(_TIME_OR_PRICE, cells):
        return False
    if _names_lines(heading):
        return False
    if mentions(heading_of(heading), "heading_part_reference") or matches("reference", heading):
        is_id = mentions(heading, "topic_identifier")
        if not is_id and mentions(heading, *_OTHER_SUBJECTS):
            return False
        return _are_mostly(_NUMBER, cells) or (is_id and _are_mostly(_LETTER_CODE, cells))
    if mentions(heading, *_OTHER_SUBJECTS) or topic_of(heading) in ("place", "kind", "reversal"):
        return False
    if matches("name", heading):  # Shopify calls `#1001` the name of an order.
        return all(cell.startswith("#") for cell in cells)
    return _are_mostly(_NUMBER, cells) and not _count_rows(heading, cells)


def _are_mostly(pattern: re.Pattern[str], cells: Sequence[str]) -> bool:
    return 2 * len(list(filter(pattern.fullmatch, cells))) > len(cells)


def _names_lines(heading: str) -> bool:
    """Return whether a heading, such as `Row ID` or `Order line`, is about single lines."""
    words = [word for word in words_in(heading) if not matches("reference", word)]
    return any(mentions(word, "topic_line") for word in words)


def _count_rows(heading: str, cells: Sequence[str]) -> bool:
    """Return whether the cells are an index, which keeps its gaps if rows were filtered out."""
    digits = [cell.removesuffix(".0").removesuffix(".") for cell in cells]
    if not all(map(str.isdecimal, digits)) or len(set(digits)) < len(digits):
        return False
    return min(map(int, digits)) <= 1 or heading_of(heading) in _INDEX_HEADINGS
