"""The manual's job for backorders leaves checkouts and imports their orders and their goods."""

import pytest
from documents import DOCS, blocks

from distinv import InventoryStore

REFERENCES = ["checkout:web:1", "order-2", None, "order-4"]


@pytest.mark.parametrize(
    ("delivered", "expected"),
    [
        (1, []),
        (2, ["order-2"]),
        (3, ["order-2"]),
        (4, ["order-2", "order-4"]),
    ],
)
def test_commit_backorders_serves_only_its_own_orders(delivered, expected):
    page = blocks(DOCS / "use/orders.md")
    (job,) = [block for block in page if "def commit_backorders(" in block.text]
    commit_backorders = job.execute()["commit_backorders"]
    with InventoryStore() as store:
        store.put_item("LAMP")
        for reference in REFERENCES:
            store.backorder({"LAMP": 1}, reference=reference)
        store.receive({"LAMP": delivered})
        for _ in range(2):
            commit_backorders(store, "order-")
            assert [order.reference for order in store.iter_reservations("committed")] == expected
