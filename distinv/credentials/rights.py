"""What a credential may allow, in the words of a shop."""

from __future__ import annotations

RIGHTS: dict[str, str] = {
    "read": "see stock, items, reservations and the history",
    "sell": "ship, purchase and reserve",
    "receive": "take in goods, and transfer them between locations",
    "count": "adjust and set stock, stocktakes, reversals",
    "catalogue": "change items, locations and reorder points",
    "operate": "decide which servers vote and who leads, revoke credentials",
}
"""Append only: a credential holds their places in this order."""
SETS: dict[str, tuple[str, ...]] = {
    "till": ("read", "sell"),
    "warehouse": ("read", "receive", "count"),
    "office": ("read", "sell", "receive", "count", "catalogue"),
}
"""Names for what often goes together."""
