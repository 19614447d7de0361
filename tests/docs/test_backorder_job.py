"""The manual's job for backorders leaves tills and checkouts their reservations and their goods."""

from __future__ import annotations

import pytest
from documents import DOCS, blocks

from distinv import InventoryStore

REFERENCES = ["checkout:web:1", "order-2", None]
WITH_CLAIM = [*REFERENCES, "distinv-till:front:4"]


@pytest.mark.parametrize(
    ("path", "references", "delivered", "expected"),
    [
        ("use/orders.md", REFERENCES, 1, []),
        ("use/orders.md", REFERENCES, 2, ["order-2"]),
        ("use/orders.md", REFERENCES, 3, ["order-2", None]),
        ("run/upgrading-from-0x.md", WITH_CLAIM, 2, []),
        ("run/upgrading-from-0x.md", WITH_CLAIM, 3, ["order-2"]),
        ("run/upgrading-from-0x.md", WITH_CLAIM, 4, ["order-2", None]),
    ],
)
def test_commit_backorders_serves_only_ordinary_orders(path, references, delivered, expected):
    page = blocks(DOCS / path)
    (job,) = [block for block in page if "def commit_backorders(" in block.text]
    commit_backorders = job.execute()["commit_backorders"]
    with InventoryStore() as store:
        store.put_item("LAMP")
        for reference in references:
            store.backorder({"LAMP": 1}, reference=reference)
        store.receive({"LAMP": delivered})
        for _ in range(2):
            commit_backorders(store)
            assert [order.reference for order in store.iter_reservations("committed")] == expected
