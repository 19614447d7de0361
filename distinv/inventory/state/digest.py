"""The inventory digest: a fingerprint of all stock, which can be compared across clusters."""

from __future__ import annotations

import sqlite3
from itertools import groupby
from operator import itemgetter

from distinv.inventory.protocol.hashes import digest_of


def stock_digest(database: sqlite3.Connection) -> str:
    rows = database.execute("SELECT sku, on_hand FROM levels WHERE on_hand > 0 ORDER BY sku")
    by_sku = groupby(rows, key=itemgetter(0))
    # Sum in Python, because SQLite's sum overflows at 63 bits.
    return digest_of((sku, sum(on_hand for _, on_hand in group)) for sku, group in by_sku)
