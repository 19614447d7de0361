"""The inventory digest: a fingerprint of all stock, which can be compared across clusters."""

from __future__ import annotations

from itertools import groupby
from operator import itemgetter

from distinv.inventory.database.contents import Database
from distinv.inventory.protocol.hashes import digest_of


def stock_digest(database: Database) -> str:
    rows = ((row[0], row[2]) for row in database.levels.bulk_scan() if row[2] > 0)
    by_sku = groupby(rows, key=itemgetter(0))
    # Sum in Python, because SQLite's sum overflows at 63 bits.
    return digest_of((sku, sum(on_hand for _, on_hand in group)) for sku, group in by_sku)
