"""The prefix by which others recognize the reservations and sales of a `Checkout`."""

CHECKOUT_PREFIX = "checkout:"
"""A reference continues with the shop's name, a colon and the order number."""


def is_of_checkout(reference: str | None) -> bool:
    if reference is None or not reference.startswith(CHECKOUT_PREFIX):
        return False
    return ":" in reference.removeprefix(CHECKOUT_PREFIX)
