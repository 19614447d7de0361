"""The checkout: reserve, pay, ship or cancel, and reconcile.

No transaction spans the database, the inventory and the payment provider, and a worker can die
between any two lines. Four rules keep the three in agreement:

1. The key is the attempt, and the reference is the order. Each attempt has its own reservation and
   its own payment, and the reference finds all attempts of an order.
2. Work on an order only while holding its lock. No other request is then working on it.
3. Reserve before charging, and end the reservation last. Unfinished work then always has a
   committed reservation, which survives a rollback and never expires.
4. Act only on decisions that are final: a closed payment, or a state that the database committed.
"""

import logging
from collections import Counter
from uuid import uuid4

from django.conf import settings
from django.db import transaction

from distinv import InsufficientStock, Reservation
from distinv.sync import InventoryClient

from . import payments
from .models import REFERENCE_PREFIX, Order, State

PRICE_CENTS = 500  # Everything in this shop costs the same.

logger = logging.getLogger(__name__)
inventory = InventoryClient(settings.DISTINV_CLUSTER, servers=settings.DISTINV_SERVERS)


def lock_order(number: str) -> Order:
    """Lock the order until the transaction ends, and create it if necessary."""
    # A query cannot see a row that an open transaction has inserted, but an insert waits for it.
    Order.objects.bulk_create([Order(number=number)], ignore_conflicts=True)
    return Order.objects.select_for_update().get(number=number)


def check_out(number: str, basket: dict[str, int], card: str) -> Order:
    """Make one attempt to pay for an order. The order stays unpaid if the card is declined."""
    order = lock_order(number)
    settle_earlier_attempts(order)
    if order.state != State.UNPAID:
        return order
    attempt = reserve_attempt(order, basket)
    payments.charge(payment_of(attempt), price_of(attempt), card)
    settle(order, attempt)
    return order


def settle_earlier_attempts(order: Order) -> None:
    for attempt in open_attempts(order):
        settle(order, attempt)


def reserve_attempt(order: Order, basket: dict[str, int]) -> Reservation:
    while True:
        try:
            return inventory.reserve(
                basket, commit=True, reference=order.reference, idempotency_key=f"attempt-{uuid4()}"
            )
        except InsufficientStock:
            if not open_attempts(order):
                raise
        # An earlier `reserve` that timed out has arrived after all, and may have taken the goods.
        settle_earlier_attempts(order)


def open_attempts(order: Order) -> list[Reservation]:
    return list(inventory.iter_reservations("committed", reference=order.reference))


def payment_of(attempt: Reservation) -> str:
    """Name the payment after the reservation, so that it can be found after a rollback."""
    return f"{attempt.reference}/{attempt.id}"


def settle(order: Order, attempt: Reservation) -> None:
    """Take the next step for an attempt of a locked order. This is safe to repeat."""
    payment = payment_of(attempt)
    if attempt.id == order.reservation_id:  # This attempt has paid for the order.
        if order.state == State.SHIPPED:
            inventory.fulfill(attempt, idempotency_key=f"ship-{attempt.id}")
        elif order.state == State.CANCELLED:
            payments.refund(payment)
            inventory.release(attempt)
        return

    is_paid = payments.close(payment)
    if not is_paid:
        inventory.release(attempt)
    elif order.state == State.UNPAID:
        order.state = State.PAID
        order.reservation_id = attempt.id
        order.basket = basket_of(attempt)
        order.save()
    else:  # The order no longer needs this payment, for example because it was cancelled.
        payments.refund(payment)
        inventory.release(attempt)


def ship(number: str) -> Order:
    """Ship the order if it is paid, unless somebody has released its goods."""
    order = lock_order(number)
    if order.state == State.PAID:
        goods = inventory.get_reservation(order.reservation_id)
        if goods.state != "released":
            finish(order, State.SHIPPED)
    return order


def cancel(number: str) -> Order:
    """Cancel and refund the order, unless a parcel has left or somebody has released its goods."""
    order = lock_order(number)
    if order.state == State.PAID:
        goods = inventory.get_reservation(order.reservation_id)
        if goods.fulfilled or goods.state != "committed":
            return order
    if order.state != State.SHIPPED:
        finish(order, State.CANCELLED)
    return order


def finish(order: Order, state: State) -> None:
    order.state = state
    order.save()
    # A rollback cannot undo a shipment or a refund, so both wait for the commit.
    transaction.on_commit(lambda: reconcile_order(order.number))


def reconcile() -> bool:
    """Finish the work of failed requests, and return whether all of it succeeded."""
    paid = set(Order.objects.filter(state=State.PAID).values_list("reservation_id", flat=True))
    results = []
    for attempt in inventory.iter_reservations("committed"):
        reference = attempt.reference or ""
        if reference.startswith(REFERENCE_PREFIX) and attempt.id not in paid:
            results.append(reconcile_order(reference.removeprefix(REFERENCE_PREFIX)))
    return all(results)


def reconcile_order(number: str) -> bool:
    try:
        with transaction.atomic():
            order = lock_order(number)
            for attempt in open_attempts(order):
                if order.state == State.UNPAID and payments.is_pending(payment_of(attempt)):
                    continue  # The customer is still on the provider's page.
                settle(order, attempt)
    except Exception:  # One order must not hold up the others.
        logger.exception("Order %s is left for the next run of the reconciler", number)
        return False
    return True


def price_of(attempt: Reservation) -> int:
    return PRICE_CENTS * sum(line.quantity for line in attempt.lines)


def basket_of(attempt: Reservation) -> dict[str, int]:
    basket: Counter[str] = Counter()
    for line in attempt.lines:  # A SKU has one line for each location.
        basket[line.sku] += line.quantity
    return dict(basket)
