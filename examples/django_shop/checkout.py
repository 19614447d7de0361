"""The checkout: pay, ship or cancel, and reconcile.

`Checkout` keeps the stock in step with the orders. The money is the shop's own job, which
`settle_payments` does. A worker can die between any two lines, so each payment carries its order
number and basket, from which an order that was rolled back can be placed after all.
"""

import logging
from datetime import timedelta

from django.conf import settings
from django.db import connection, transaction
from django.db.models import Q
from django.utils import timezone

from distinv import OrderStatus, Unavailable
from distinv.sync import Checkout, InventoryClient

from . import payments
from .models import Order, State

PRICE_CENTS = 500  # Everything in this shop costs the same.
DOWNLOADS = {"EBOOK"}  # These products have no stock.

logger = logging.getLogger(__name__)
inventory = InventoryClient(settings.DISTINV_CLUSTER, servers=settings.DISTINV_SERVERS)


def stock() -> Checkout:
    return Checkout(inventory, "web", since=settings.CHECKOUT_SINCE)


def stocked(basket: dict[str, int]) -> dict[str, int]:
    return {sku: quantity for sku, quantity in basket.items() if sku not in DOWNLOADS}


def price_of(basket: dict[str, int]) -> int:
    return PRICE_CENTS * sum(basket.values())


def lock_order(number: str) -> Order:
    """Lock the order until the transaction ends, and create it if necessary."""
    if connection.vendor == "postgresql":
        with connection.cursor() as cursor:  # PgBouncer allows this only per transaction.
            cursor.execute("SELECT set_config('lock_timeout', %s, true)", [settings.LOCK_TIMEOUT])
    # A query cannot see a row that an open transaction has inserted, but an insert waits for it.
    Order.objects.bulk_create([Order(number=number)], ignore_conflicts=True)
    return Order.objects.select_for_update().get(number=number)


def check_out(number: str, basket: dict[str, int], card: str) -> Order:
    """Make one attempt to pay. An earlier attempt may already have paid for another total."""
    order = lock_order(number)
    settle_payments(order)
    if order.state != State.UNPAID:
        return order
    stock().reserve(number, stocked(basket))
    payments.charge(payments.create(number, basket, price_of(basket)), card)
    settle_payments(order)
    if order.state == State.UNPAID:  # The card was declined.
        stock().cancel(number)
    return order


def open_payment_page(number: str, basket: dict[str, int]) -> str | None:
    """Like `check_out`, but return the provider's URL, or None if the order needs no payment.

    Call `status_of` from the provider's webhook.
    """
    order = lock_order(number)
    settle_payments(order)
    if order.state != State.UNPAID:
        return None
    stock().reserve(number, stocked(basket))
    return payments.open_page(payments.create(number, basket, price_of(basket)))


def settle_payments(order: Order) -> None:
    """Record, cancel or refund each payment of a locked order. This is safe to repeat."""
    for payment in payments.list_active(order.number):
        if not payments.close(payment.id):
            continue
        if order.state == State.UNPAID:
            order.state = State.PAID
            order.payment = payment.id
            order.basket = payment.basket
            order.cents = payment.cents
            order.save()
        elif order.state == State.CANCELLED or payment.id != order.payment:
            payments.refund(payment.id)


def ship(number: str) -> Order:
    """Ship the order if it is paid."""
    order = lock_order(number)
    if order.state == State.PAID:
        lines = stocked(order.basket)
        stock().reserve(number, lines)  # This fails if the goods were sold after a restore.
        now = timezone.now()
        order.state = State.SHIPPED
        order.shipped_at = now
        order.save()
        transaction.on_commit(lambda: stock().ship(number, lines, occurred_at=now), robust=True)
    return order


def cancel(number: str) -> Order:
    """Cancel and refund the order, unless a parcel has left."""
    order = lock_order(number)
    reservations = inventory.iter_reservations(reference=stock().reference(number))
    if order.state == State.SHIPPED or any(goods.fulfilled for goods in reservations):
        return order
    order.state = State.CANCELLED
    order.save()
    # A rollback can undo neither a refund nor a release, so both wait for the commit.
    transaction.on_commit(lambda: settle_payments(order), robust=True)
    transaction.on_commit(lambda: stock().cancel(number), robust=True)
    return order


@transaction.atomic
def status_of(number: str) -> OrderStatus:
    """Wait for any running request, and return what has become of an order."""
    order = lock_order(number)
    if order.state == State.UNPAID and payments.is_pending(number):
        return OrderStatus("pending")
    if order.state in (State.UNPAID, State.CANCELLED):
        settle_payments(order)
    if order.state == State.PAID:
        return OrderStatus("placed", stocked(order.basket))
    if order.state == State.SHIPPED:
        return OrderStatus("shipped", stocked(order.basket), occurred_at=order.shipped_at)
    return OrderStatus("cancelled")


def open_and_recent_orders() -> list[str]:
    yesterday = timezone.now() - timedelta(days=1)
    orders = Order.objects.filter(Q(state=State.PAID) | Q(changed_at__gt=yesterday))
    return list(orders.order_by("changed_at").values_list("number", flat=True))


def reconcile() -> bool:
    """Finish the work of failed requests, and return whether all of it succeeded."""
    are_payments_settled = reconcile_payments()
    try:
        stock().reconcile(status_of, orders=open_and_recent_orders(), grace=0)
    except ExceptionGroup, Unavailable:
        logger.exception("Some stock is left for the next run")
        return False
    return are_payments_settled


def reconcile_payments() -> bool:
    """Settle the payments that no sold order has recorded. Their orders may have no stock."""
    sold = Order.objects.filter(state__in=[State.PAID, State.SHIPPED])
    recorded = set(sold.values_list("payment", flat=True))
    has_succeeded = True
    for payment in payments.list_active():
        if payment.id in recorded:
            continue
        try:
            status_of(payment.order)
        except Exception:  # One order must not hold up the others.
            logger.exception("Payment %s is left for the next run", payment.id)
            has_succeeded = False
    return has_succeeded
