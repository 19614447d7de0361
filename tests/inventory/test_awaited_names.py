"""An item or location can be deleted as soon as its last backorder has ended."""

from pathlib import Path

import pytest

from distinv import InsufficientStock, InventoryStore, ItemNotEmpty, calls


def test_backorders_protect_their_names_across_a_restart_and_a_rollback(tmp_path: Path) -> None:
    with InventoryStore(tmp_path / "shop.db") as store:
        store.execute([calls.put_item("MUG"), calls.put_item("TEA"), calls.put_location("back")])
        last = store.backorder({"MUG": 1}, location="back")
    with InventoryStore(tmp_path / "shop.db") as store:
        store.release(store.backorder({"MUG": 1, "TEA": 1}, location="back"))
        store.release(store.backorder({"MUG": 1}))
        with pytest.raises(InsufficientStock):
            store.execute(
                [calls.release(last), calls.backorder({"MUG": 1}), calls.ship({"TEA": 1})]
            )
        deletions = [calls.delete_item("MUG"), calls.delete_location("back")]
        for deletion in deletions:
            with pytest.raises(ItemNotEmpty, match="Backorders are waiting"):
                store.execute([deletion])
        store.release(last)
        store.execute(deletions)
