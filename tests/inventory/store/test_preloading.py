"""Large commands load their rows in bulk, with the same results as one at a time."""

from contextlib import closing
from unittest.mock import patch

import pytest
from support.inventory.history_kit import IMPOSSIBLE, History

from distinv import InventoryStore, calls
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.state import side_tables, tables


@pytest.mark.slow
def test_preloading_after_restarts_gives_the_state_of_single_reads(tmp_path, monkeypatch):
    shop = History(5, tmp_path / "store")
    skus = shop.put_items(70)

    def run_after_restart(*steps):
        shop.machine.close()
        shop.machine = StateMachine(shop.machine.path)
        shop.attempt(calls.receive({skus[1]: 1}))  # This level is newer than its row.
        shop.rejection(*steps, IMPOSSIBLE)
        return shop.run(*steps)

    shop.run(calls.receive(dict.fromkeys(skus[:60], 5)))
    shop.run(*[calls.set_reorder_point(sku, reorder_point=4) for sku in skus[::2]])
    shop.run(calls.backorder({skus[0]: 9}))
    applied = []
    for units, location in (3, "main"), (1, "back"), (2, "main"):
        stocktake = shop.open_stocktake(location)
        run_after_restart(calls.record_count(stocktake, dict.fromkeys(skus[:-units], units)))
        applied.append(run_after_restart(calls.apply_count(stocktake)))
    for seq in reversed(applied):
        run_after_restart(calls.reverse(seq))
    for _ in range(2):
        run_after_restart(calls.receive(dict.fromkeys(skus, 9)))
        run_after_restart(calls.transfer(dict.fromkeys(skus, 1), source="main", destination="back"))
    for location in "main", "back":
        run_after_restart(
            *[calls.set_on_hand(sku, 20, location=location, force=True) for sku in skus]
        )
    with closing(shop.machine), closing(StateMachine()) as replica:
        assert shop.machine.problems() == []
        monkeypatch.setattr(tables, "BULK_ROWS", 1_000)
        monkeypatch.setattr(side_tables, "BULK_ROWS", 1_000)
        shop.replay(replica)
        assert replica.state_digest() == shop.machine.state_digest()


@pytest.mark.slow
@pytest.mark.parametrize("job", ["read", "set"])
def test_levels_of_a_stock_list_need_no_statement_each(tmp_path, job):
    skus = [f"item-{number}" for number in range(200)]
    with InventoryStore(tmp_path / "store") as store:
        store.execute([calls.put_item(sku) for sku in skus])
        store.receive(dict.fromkeys(skus, 5))
    with InventoryStore(tmp_path / "store") as store:
        statements = []
        store.machine._database.set_trace_callback(statements.append)
        if job == "read":
            assert {level.on_hand for level in store.levels(skus)} == {5}
        else:
            store.execute([calls.set_on_hand(sku, 7, if_on_hand=5) for sku in skus])
        assert sum(text.startswith("SELECT") for text in statements) < 50


def test_cached_sellable_levels_settle_a_signal_without_a_scan():
    with InventoryStore() as store:
        store.execute([calls.put_item("mug"), calls.put_location("back", sellable=False)])
        store.receive({"mug": 9}, location="back")
        store.receive({"mug": 7})
        store.set_reorder_point("mug", reorder_point=5)
        store.put_location("shop")  # This invalidates the item's sum.
        with patch.object(tables.Tables, "_stock", side_effect=AssertionError):
            store.ship({"mug": 1})
        assert not store.list_low_stock()
        store.put_location("van")
        store.ship({"mug": 1})
        assert [row.available for row in store.list_low_stock()] == [5]
