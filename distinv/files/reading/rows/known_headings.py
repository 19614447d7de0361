"""The headings that shops and their software commonly give to each column."""

import re

from distinv.files.words import HEADING_CHARS, PIECES, heading_of, words_for

_QUALIFIER = re.compile(r"[(\[]\s*([^\W\d_]+)\.?\s*[)\]]")


def without_unit(cell: object) -> str:
    """Normalize a heading after removing a redundant unit, as in `Qty (pcs)`.

    Qualifiers that change the meaning, as in `Qty (boxes)` or `Stock (min)`, are kept.
    """
    text = str(cell)[:HEADING_CHARS].casefold()
    return heading_of(_QUALIFIER.sub(lambda found: "" if found[1] in PIECES else found[0], text))


GROUPS: dict[str, list[frozenset[str]]] = {
    "sku": [
        words_for("heading_sku").keys,
        words_for("heading_item_number").keys,
        words_for("heading_code").keys,
        words_for("heading_barcode").keys,
        words_for("heading_item_id").keys,
    ],
    "quantity": [words_for("heading_quantity", "heading_change").keys],
    "on_hand": [words_for("heading_on_hand").keys, words_for("heading_stock").keys],
    "name": [words_for("heading_name").keys, words_for("heading_description").keys],
    "barcode": [words_for("heading_barcode", "heading_more_barcodes").keys],
    "location": [words_for("heading_location").keys],
    "reference": [words_for("heading_reference").keys],
    "reason": [words_for("heading_reason").keys],
    "note": [words_for("heading_note").keys],
    "unit": [words_for("heading_unit").keys],
    "status": [words_for("heading_status", "heading_shipping_status").keys],
    "cancelled": [words_for("heading_cancelled").keys],
    "returned_quantity": [words_for("heading_returned_quantity").keys],
    "cancelled_quantity": [words_for("heading_cancelled_quantity").keys],
    "sale_reference": [words_for("heading_sale_reference").keys],
    "direction": [words_for("heading_direction").keys],
    "tracked": [words_for("heading_tracked").keys],
    "reorder_point": [words_for("heading_reorder_point").keys],
    "supplier": [words_for("heading_supplier").keys],
    "due": [words_for("heading_due").keys],
    "occurred_at": [frozenset({heading_of("occurred_at")})],
    "date": [
        frozenset(map(heading_of, equals.split("/")))
        for equals in words_for("fixed_day_heading").spellings
    ],
}
"""Recognized headings for each column, grouped by priority.

A heading from an earlier group wins. Two headings from the same group are ambiguous. A column that
is not listed is recognized only by its own name.
"""

KNOWN = tuple(GROUPS)
CHANGES = words_for("heading_change").keys
LOTS = words_for("heading_lot").keys
_INWARD = words_for("direction_in").keys
_OUTWARD = words_for("direction_out").keys


def is_free(name: str) -> bool:
    """Return whether a normalized heading could be the name of a new location.

    In a file with a column per location, `Price` or `Name` must not become a location too.
    """
    if not name or words_for("heading_no_location").matches(name):
        return False
    # A location may well be called "Shop" or "Warehouse".
    return not any(matches(role, name) for role in GROUPS if role != "location")


def matches(role: str, heading: object, *, groups: int | None = None) -> bool:
    """Return whether a heading is known for a role. `groups` admits only the clearest groups."""
    name = heading_of(heading)
    return any(name in group for group in GROUPS[role][:groups])


def says_in_stock(heading: str) -> bool:
    """Return whether a heading is like `In stock`. With a question mark, it heads a yes or no."""
    return "?" not in heading and without_unit(heading) in words_for("heading_in_stock").keys


def direction_of(value: object) -> str | None:
    """Return `in` or `out` for a known direction, or else None.

    Many programs write every quantity as positive, and a word such as "issue" in place of a minus.
    """
    text = str(value).strip()
    if text in ("1", "+1"):
        return "in"
    if text == "-1":
        return "out"
    word = heading_of(text) or text  # Normalizing leaves nothing of a bare sign.
    if word in _INWARD:
        return "in"
    return "out" if word in _OUTWARD else None
