"""The prefix by which others recognize the reservations and sales of a `Checkout`."""

CHECKOUT_PREFIX = "checkout:"
"""A reference continues with the shop's name, a colon and the order number."""


def is_of_checkout(reference: str | None) -> bool:
    return reference is not None and reference.startswith(CHECKOUT_PREFIX)
