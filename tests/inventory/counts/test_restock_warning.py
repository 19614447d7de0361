"""The warnings for reversed sales and deliveries whose stock a count keeps unchanged."""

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


@pytest.mark.slow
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


@pytest.mark.parametrize("lines", [None, {"MUG": 2}])
@pytest.mark.parametrize(
    ("original", "reason", "warns"),
    [
        (calls.receive({"MUG": 5}), None, True),
        (calls.receive({"MUG": 5}), "back to Acme", True),
        (calls.receive({"MUG": 5}), "damaged", True),
        (calls.receive({"MUG": 5}), "Correction", False),
        (calls.receive({"MUG": 5}), "Returned", False),
        (calls.receive({"MUG": 5}, reason="returned"), None, False),
        (calls.adjust("MUG", 5), None, False),
    ],
)
def test_store_warns_for_a_doubtful_reverse_of_a_delivery(caplog, original, lines, reason, warns):
    with InventoryStore() as store:
        store.put_item("MUG")
        receipt = store.execute([original])
        store.set_on_hand("MUG", 5, force=True, reason="count")
        store.reverse(receipt, lines, reason=reason)
    assert ("did not remove 'MUG'" in caplog.text) == warns


def test_advice_for_a_reversed_delivery_corrects_the_stock_and_the_order(caplog):
    with InventoryStore() as store:
        store.put_item("MUG")
        delivery = store.receive({"MUG": 9}, reference="PO")
        store.set_on_hand("MUG", 9, force=True, reason="count")
        doubtful = store.reverse(delivery, {"MUG": 2})
        assert f"by reversing seq {doubtful.seq}, and remove them with adjust" in caplog.text
        caplog.clear()
        store.reverse(doubtful)
        store.adjust("MUG", -2, reason="returned", reference="PO")
        assert store.available("MUG") == 7
        assert sum(entry.breakdown["received"] for entry in store.ledger(reference="PO")) == 7
    assert caplog.text == ""


def test_undo_import_of_a_counted_delivery_is_not_doubtful(caplog, tmp_path):
    (tmp_path / "delivery.csv").write_text("sku,quantity\nMUG,5\n")
    with InventoryStore() as store:
        store.put_item("MUG")
        report = store.import_file(tmp_path / "delivery.csv", kind="receive")
        store.set_on_hand("MUG", 5, force=True, reason="count")
        store.undo_import(report.import_id)
    assert "did not remove" not in caplog.text
