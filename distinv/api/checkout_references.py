"""The prefix by which others recognize the reservations and sales of a `Checkout`."""

CHECKOUT_PREFIX = "checkout:"
"""A reference continues with the shop's name, a colon and the order number."""
