"""The rights that a credential can grant."""

RIGHTS: dict[str, str] = {
    "read": "view stock, items, reservations and the history",
    "sell": "ship, purchase and reserve",
    "receive": "receive goods and transfer them between locations",
    "count": "adjust and set stock, run stocktakes, and reverse commands",
    "catalogue": "change items, locations and reorder points",
    "operate": "change the voters and the leader, revoke credentials, back up and archive",
}
"""Description of each right. Only append to this: credentials store rights by position."""
SETS: dict[str, tuple[str, ...]] = {
    "till": ("read", "sell"),
    "warehouse": ("read", "receive", "count"),
    "office": ("read", "sell", "receive", "count", "catalogue"),
}
"""Names for common combinations of rights."""
