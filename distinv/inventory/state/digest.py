"""The inventory digest: a fingerprint of all stock, which can be compared across clusters."""

from __future__ import annotations

from itertools import islice

from distinv._util.steps import Steps, Stepwise
from distinv.inventory.database.contents import Database
from distinv.inventory.protocol.hashes import StockHash

_STEP_ROWS = 512


def stock_digest(database: Database) -> str:
    compute = Stepwise(digest_steps(database))
    return compute()


def digest_steps(database: Database) -> Steps[str]:
    """Compute the digest in steps, between which the database must not change."""
    stock = StockHash()
    levels = database.levels.bulk_scan()
    totals: dict[str, int] = {}  # SQLite's own sum would overflow at 63 bits.
    while rows := list(islice(levels, _STEP_ROWS)):
        for sku, _, on_hand, _, _, _, _ in rows:
            if on_hand > 0:
                totals[sku] = totals.get(sku, 0) + on_hand
        if totals:
            last_sku, last_total = totals.popitem()  # This item may have more levels.
            stock.add(totals.items())
            totals = {last_sku: last_total}
        yield
    stock.add(totals.items())
    return stock.digest()
