"""One attempt at a checkout: reserve, pay, and ship in two parcels. Start node.py, then run:

    python checkout.py order-5 --decline
    python checkout.py order-5 --attempt 2

The first run receives 100 lamps and 100 bulbs. An interrupted attempt can be run again. Start the
next one only after a decline: django_shop/checkout.py enforces that with an orders table.
"""

import argparse
import os
import sys

from distinv import DistinvError, Reservation, ReservationClosed
from distinv.sync import InventoryClient

CLUSTER = os.environ.get("EXAMPLE_CLUSTER", "sandbox")
BASKET = {"LAMP": 2, "BULB": 6}


def show(step: str, reservation: Reservation) -> None:
    shipped = {line.sku: line.quantity for line in reservation.fulfilled}
    print(f"{step}: the order is {reservation.state}, shipped so far: {shipped}")


def check_out(inventory: InventoryClient, order: str, declined: bool, attempt: int) -> None:
    # The key is the attempt, and the reference is the order. A committed reservation cannot expire.
    key = f"{order}/attempt-{attempt}"
    try:
        goods = inventory.reserve(BASKET, commit=True, reference=order, idempotency_key=key)
    except ReservationClosed as error:  # Another run of this attempt was declined.
        print(f"reserve: the order is {error.state}")
        return
    show("reserve", goods)
    if goods.state == "fulfilled":  # Another run has completed this attempt.
        return

    # Call your payment provider here, with the same key, so that all runs get one answer.
    if declined and not goods.fulfilled:  # An order that is partly shipped has been paid.
        show("release", inventory.release(goods, idempotency_key=f"{key}/release"))
        return

    # The first parcel has a part of the order. Without lines, `fulfill` ships all the rest.
    show("parcel 1", inventory.fulfill(goods, {"BULB": 4}, idempotency_key=f"{key}/parcel-1"))
    show("parcel 2", inventory.fulfill(goods, idempotency_key=f"{key}/parcel-2"))


def main(order: str, declined: bool, attempt: int = 1) -> None:
    with InventoryClient(CLUSTER, name="checkout") as inventory:
        inventory.put_item("LAMP")
        inventory.put_item("BULB")
        inventory.receive({"LAMP": 100, "BULB": 100}, idempotency_key="first-lamps")
        check_out(inventory, order, declined, attempt)
        print(f"{inventory.available('LAMP')} lamps are left")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Reserve an order, and ship it in two parcels.")
    parser.add_argument("order", help="order number")
    parser.add_argument("--decline", action="store_true", help="let the payment fail")
    parser.add_argument("--attempt", type=int, default=1, help="number of this attempt to pay")
    options = parser.parse_args()
    try:
        main(options.order, options.decline, options.attempt)
    except DistinvError as error:
        sys.exit(str(error))
