"""The checkout, which keeps the stock in step with a shop's orders, on any `Backend`.

Every call becomes a `Statement` of what an order is now. `settlement` has the one operation that
makes the stock agree with a statement, and its invariants.

Start with `steps`, which builds the statements, and then read `settlement`. It reads the order with
`orders`. `parcels` finds the shipped units that are not booked yet, `repeats` drops those that must
not be booked again, and `shipping` books the others. `reserving` then reserves what the order still
wants, and releases the rest. `reconciler` does this for the orders that it asks the shop about.

A *parcel* is a part of an order that has left. An order's *memo* is a record that the checkout
keeps with its open reservations. A *dispute* is a record of shipments that somebody has undone, but
that the shop still states.

On a first reading, skip `queues` (backorders), `origins` and `supply` (choosing locations), and
`doubts` (warnings).
"""

from distinv.checkout.statements import OrderNumber, OrderStatus
from distinv.checkout.steps import CheckoutSteps

__all__ = ["CheckoutSteps", "OrderNumber", "OrderStatus"]
