"""Sell several orders concurrently. Start the servers with node.py, then run:

    python async_orders.py order-1 order-2 order-3 --mugs 40

The first run receives 100 mugs, so one of these orders is rejected. A second run sells nothing
more, because each order's number is its idempotency key.
"""

import argparse
import os
import sys

import anyio

from distinv import DistinvError, InventoryClient, OutcomeUnknown, Rejected, Unavailable

CLUSTER = os.environ.get("EXAMPLE_CLUSTER", "sandbox")


async def sell(inventory: InventoryClient, order: str, lines: dict[str, int]) -> None:
    while True:
        try:
            receipt = await inventory.purchase(lines, reference=order, idempotency_key=order)
        except Rejected as error:  # This call sold nothing, for example for lack of stock.
            print(f"{order}: rejected: {error}")
            return
        except (Unavailable, OutcomeUnknown) as error:
            # The order may have been sold. With the same key, a retry cannot sell it twice.
            print(f"{order}: retrying: {error}")
            await anyio.sleep(1)
        else:
            print(f"{order}: {'already sold' if receipt.replayed else 'sold'}")
            return


async def main(orders: list[str], mugs: int) -> None:
    async with InventoryClient(CLUSTER, name="async-orders") as inventory:
        await inventory.put_item("MUG")
        await inventory.receive({"MUG": 100}, idempotency_key="first-mugs")
        async with anyio.create_task_group() as tasks:  # All tasks share one client.
            for order in orders:
                tasks.start_soon(sell, inventory, order, {"MUG": mugs})
        print(f"{await inventory.available('MUG')} mugs are left")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Sell mugs in several concurrent orders.")
    parser.add_argument("orders", nargs="+", help="order numbers")
    parser.add_argument("--mugs", type=int, default=1, help="mugs in each order")
    options = parser.parse_args()
    try:
        anyio.run(main, options.orders, options.mugs)
    except* DistinvError as errors:
        sys.exit(str(errors.exceptions[0]))
