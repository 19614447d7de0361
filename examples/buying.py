"""Buy vases, sell some in advance, and restock a branch. Start the servers with node.py, then run:

    python buying.py

Each command has an idempotency key, so a second run changes nothing.
"""

import os
import sys

from distinv import DistinvError, InsufficientStock
from distinv.sync import InventoryClient

CLUSTER = os.environ.get("EXAMPLE_CLUSTER", "sandbox")


def preorder(inventory: InventoryClient, order: str, vases: int) -> int | None:
    """Return the id of a backorder, or None if too few vases are coming."""
    try:
        backorder = inventory.backorder(
            {"VASE": vases}, at_most="incoming", reference=order, idempotency_key=order
        )
    except InsufficientStock:
        print(f"{order}: refused, because too few vases are coming")
        return None
    print(f"{order}: {vases} vases are promised")
    return backorder.id


def restock(inventory: InventoryClient, branch: str, truck: str) -> None:
    """Send a branch what it lacks. Goods that are already on their way are not sent again."""
    reorders = inventory.list_reorders("VASE", location=branch)
    lines = {reorder.sku: reorder.suggested for reorder in reorders.items if reorder.suggested}
    if lines:
        inventory.dispatch(lines, "main", branch, reference=truck, idempotency_key=truck)
        print(f"{truck}: {lines} left for {branch}")


def main() -> None:
    with InventoryClient(CLUSTER, name="buying") as inventory:
        inventory.put_item("VASE")
        inventory.put_location("hamburg")
        inventory.set_reorder_point("VASE", 2, location="hamburg", up_to=10, multiple=6)

        inventory.expect(
            {"VASE": 50}, reference="PO-7", supplier="Clay Works", idempotency_key="PO-7"
        )
        orders = [preorder(inventory, "preorder-1", 4), preorder(inventory, "preorder-2", 47)]

        inventory.receive({"VASE": 30}, against="PO-7", idempotency_key="PO-7/pallet-1")
        for order in orders:
            if order is not None:
                inventory.fulfill(order, idempotency_key=f"ship-preorder/{order}")

        restock(inventory, "hamburg", "truck-3")
        inventory.receive({"VASE": 12}, against="truck-3", idempotency_key="truck-3/arrival")

        for location in "main", "hamburg":
            level = inventory.level("VASE", location)
            print(f"{location}: {level.available} available, {level.incoming} incoming")


if __name__ == "__main__":
    try:
        main()
    except DistinvError as error:
        sys.exit(str(error))
