"""Sell an order without an event loop. Start the servers with node.py, then run:

    python blocking_order.py order-4 --plates 6

The first run receives 100 plates. A second run sells nothing more, because the order's number is
its idempotency key.
"""

import argparse
import os
import sys
import time

from distinv import DistinvError, OutcomeUnknown, Receipt, Unavailable
from distinv.sync import InventoryClient

CLUSTER = os.environ.get("EXAMPLE_CLUSTER", "sandbox")


def sell(inventory: InventoryClient, order: str, lines: dict[str, int]) -> Receipt:
    """Sell an order once, or raise its rejection, such as `InsufficientStock`."""
    while True:
        try:
            return inventory.purchase(lines, reference=order, idempotency_key=order)
        except (Unavailable, OutcomeUnknown) as error:
            # The order may have been sold. With the same key, a retry cannot sell it twice.
            print(f"{order}: retrying: {error}")
            time.sleep(1)


def main(order: str, plates: int) -> None:
    with InventoryClient(CLUSTER, name="blocking-order") as inventory:  # Threads can share it.
        inventory.put_item("PLATE")
        inventory.receive({"PLATE": 100}, idempotency_key="first-plates")
        receipt = sell(inventory, order, {"PLATE": plates})
        print(f"{order}: {'already sold' if receipt.replayed else 'sold'}")
        print(f"{inventory.available('PLATE')} plates are left")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Sell one order of plates.")
    parser.add_argument("order", help="order number")
    parser.add_argument("--plates", type=int, default=1, help="plates in the order")
    options = parser.parse_args()
    try:
        main(options.order, options.plates)
    except DistinvError as error:
        sys.exit(str(error))
