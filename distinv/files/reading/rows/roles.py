"""The roles that each kind of import reads, and the headings that only that kind knows.

`known_headings` has the headings that mean the same in every kind.
"""

from distinv.files.formats.export_columns import COLUMNS, DETAIL_COLUMNS
from distinv.files.formats.marked_cells import DETAILS
from distinv.files.reading.rows.columns import RETURNED_AT, Wanted
from distinv.files.reading.rows.known_headings import GROUPS
from distinv.files.words import words_for

_ITEM = tuple([column for column in COLUMNS["items"] + DETAIL_COLUMNS if column != "sku"])
"""A list of items may have every column of their export."""
_CHANGE = ("location", "unit", "reason", "reference", "note", "occurred_at")
_PURCHASE = ("location", "unit", "reference", "supplier", "due", "received_quantity", "status")
_SALE = ("location", "unit", "reason", "note", "occurred_at", "date")
ORDER_DETAILS = ("status", "cancelled", "returned_quantity", "cancelled_quantity", "sale_reference")
_ORDER = (*_SALE, *ORDER_DETAILS, RETURNED_AT)
REORDER_TERMS = ("reorder_up_to", "reorder_multiple", "reorder_location")
"""The roles that mean something only beside a reorder point."""

_SUPPLIER = [*GROUPS["supplier"], words_for("heading_vendor").keys]
_ITEM_HEADINGS = {
    "supplier": _SUPPLIER,
    "reorder_point": [*GROUPS["reorder_point"], words_for("heading_minimum").keys],
    "reorder_up_to": [words_for("heading_reorder_up_to").keys, words_for("heading_maximum").keys],
    "reorder_multiple": [words_for("heading_reorder_multiple").keys],
    "reorder_location": [words_for("heading_reorder_location").keys, *GROUPS["location"]],
}
_RECEIVED = words_for("heading_received_quantity").keys
_MOVED = _RECEIVED | words_for("heading_shipped_quantity").keys
(_QUANTITY,) = GROUPS["quantity"]
_PURCHASE_HEADINGS = {
    "supplier": _SUPPLIER,
    "reference": [words_for("heading_purchase_number").keys, *GROUPS["reference"]],
    "quantity": [_QUANTITY - _MOVED, words_for("heading_ordered_quantity").keys, _QUANTITY],
    "received_quantity": [_RECEIVED],
    "status": [words_for("heading_status", "heading_purchase_status").keys],
}

ROLES = {
    "items": Wanted(("sku",), _ITEM, "stock", _ITEM_HEADINGS),
    "receive": Wanted(("sku", "quantity"), (*_CHANGE, "against"), "changes"),
    "expect": Wanted(("sku", "quantity"), _PURCHASE, "changes", _PURCHASE_HEADINGS),
    "adjust": Wanted(("sku", "quantity"), _CHANGE, "changes"),
    "set": Wanted(("sku", "on_hand"), (*_CHANGE, *DETAILS), "stock", _ITEM_HEADINGS),
    "orders": Wanted(("reference", "sku", "quantity"), _ORDER, "orders"),
    "count": Wanted(("sku", "on_hand"), ("location", "unit", "occurred_at"), "stock"),
}
