"""Replacements for `check_out`, for shops with a payment page or with carts that hold goods."""

from distinv import Reservation, ReservationClosed

from . import checkout, payments
from .models import Order, State


def open_payment_page(number: str, basket: dict[str, int]) -> str | None:
    """Return the URL to send the customer to, or None if the order needs no payment."""
    order = checkout.lock_order(number)
    checkout.settle_earlier_attempts(order)
    if order.state != State.UNPAID:
        return None
    attempt = checkout.reserve_attempt(order, basket)
    return payments.open_page(checkout.payment_of(attempt), checkout.price_of(attempt))


def check_out_cart(number: str, cart: Reservation, card: str) -> Order:
    """Make one attempt to pay for the goods in a cart."""
    order = checkout.lock_order(number)
    if cart.reference != order.reference:  # The reconciler could not find this attempt.
        raise ValueError(f"the cart must be reserved with the reference {order.reference}")
    checkout.settle_earlier_attempts(order)
    if order.state != State.UNPAID:
        return order
    try:
        attempt = checkout.inventory.commit(cart)
    except ReservationClosed:  # The cart has expired, or an earlier attempt has released it.
        attempt = checkout.reserve_attempt(order, checkout.basket_of(cart))
    payments.charge(checkout.payment_of(attempt), checkout.price_of(attempt), card)
    checkout.settle(order, attempt)
    return order
