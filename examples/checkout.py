"""A checkout: reserve, commit, pay, and ship in two parcels. Start node.py, then run:

    python checkout.py order-5
    python checkout.py order-6 --decline

The first run receives 100 lamps and 100 bulbs. Every step has an idempotency key, so a checkout
that was interrupted can be run again.
"""

import argparse
import os
import sys

from distinv import DistinvError, Reservation
from distinv.sync import InventoryClient

CLUSTER = os.environ.get("DISTINV_CLUSTER", "shop")


def show(step: str, reservation: Reservation) -> None:
    shipped = {line.sku: line.quantity for line in reservation.fulfilled}
    print(f"{step}: the order is {reservation.state}, shipped so far: {shipped}")


def check_out(inventory: InventoryClient, order: str, declined: bool) -> None:
    # All lines are reserved or none. If the customer leaves, they are released after ten minutes.
    basket = {"LAMP": 2, "BULB": 6}
    cart = inventory.reserve(basket, ttl=600, reference=order, idempotency_key=f"{order}/reserve")
    show("reserve", cart)
    if cart.state not in ("held", "committed"):  # An earlier run has ended this order.
        return

    # Commit before capturing the payment, so that the goods cannot expire once they are paid for.
    cart = inventory.commit(cart, idempotency_key=f"{order}/commit")
    show("commit", cart)
    if cart.state != "committed":  # A concurrent run has ended this order.
        return

    # Call your payment provider here, with an idempotency key so that all runs get one answer.
    if declined and not cart.fulfilled:  # An order that is partly shipped has been paid.
        show("release", inventory.release(cart, idempotency_key=f"{order}/release"))
        return

    # The first parcel has a part of the order. Without lines, `fulfill` ships all the rest.
    show("parcel 1", inventory.fulfill(cart, {"BULB": 4}, idempotency_key=f"{order}/parcel-1"))
    show("parcel 2", inventory.fulfill(cart, idempotency_key=f"{order}/parcel-2"))


def main(order: str, declined: bool) -> None:
    with InventoryClient(CLUSTER, name="checkout") as inventory:
        inventory.put_item("LAMP")
        inventory.put_item("BULB")
        inventory.receive({"LAMP": 100, "BULB": 100}, idempotency_key="first-lamps")
        check_out(inventory, order, declined)
        print(f"{inventory.available('LAMP')} lamps are left")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Reserve an order, and ship it in two parcels.")
    parser.add_argument("order", help="order number")
    parser.add_argument("--decline", action="store_true", help="let the payment fail")
    options = parser.parse_args()
    try:
        main(options.order, options.decline)
    except DistinvError as error:
        sys.exit(str(error))
