"""The warning for a reversed sale that a count keeps out of the stock."""

from __future__ import annotations

import pytest

from distinv import InventoryStore, calls
from distinv.testing import MemoryCluster


@pytest.mark.parametrize(
    ("mistake", "reason", "warns"),
    [
        (calls.purchase({"MUG": 2}), None, True),
        (calls.purchase({"MUG": 2}), "correction", False),
        (calls.purchase({"MUG": 2}), "returned", False),
        (calls.receive({"MUG": 2}), None, False),
        (calls.adjust("MUG", -2), None, False),
    ],
)
def test_store_warns_only_for_a_plain_reverse_of_a_sale(caplog, mistake, reason, warns):
    with InventoryStore() as store:
        store.execute([calls.put_item("MUG"), calls.receive({"MUG": 5})])
        receipt = store.execute([mistake])
        store.set_on_hand("MUG", 3, force=True, reason="count")
        store.reverse(receipt, reason=reason)
    assert ("did not restock 'MUG'" in caplog.text) == warns


@pytest.mark.anyio
async def test_client_warning_names_the_call_that_restocks(caplog):
    async with MemoryCluster() as cluster, cluster.client() as client:
        await client.execute([calls.put_item("MUG"), calls.receive({"MUG": 5})])
        sale = await client.purchase({"MUG": 2})
        await client.set_on_hand("MUG", 3, force=True, reason="count")
        await client.reverse(sale)
        assert f'reverse({sale.seq}, reason="returned")' in caplog.text
        await client.reverse(sale.seq, reason="returned")
        assert await client.available("MUG") == 5
