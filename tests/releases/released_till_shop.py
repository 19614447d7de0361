"""Leaves a store, its backup and the journal of a killed till of release 0.7.0 in this folder.

Each receipt sells 3 units of an item that has 1, and both are named after the fate of the claim.
"""

import os

from distinv import InventoryStore
from distinv.sync import Till

CASES = "waiting", "partly", "committed", "released", "fulfilled", "counted", "dismissed", "pending"

if __name__ == "__main__":
    now_us = 1_800_000_000_000_000
    store = InventoryStore("old.db", clock=lambda: now_us)
    till = Till(store, "till-1", journal="till-1.db", background=False)
    for case in CASES:
        store.put_item(case)
        store.receive({case: 1})
        till.sell(case, {case: 3})
    store.backup("before-sales")
    till.sync()
    now_us += 3_600_000_000
    claims = {claim.lines[0].sku: claim for claim in store.iter_reservations("waiting")}
    store.receive({"partly": 1})
    till.dismiss("dismissed")
    till.sync()
    till.dismiss("pending")
    store.receive({"committed": 2, "fulfilled": 2})
    store.commit(claims["committed"])
    store.fulfill(claims["fulfilled"], reference="job")
    store.release(claims["released"])
    store.set_on_hand("counted", 5, reason="count", force=True)
    store.backup("with-claims")
    os._exit(0)
