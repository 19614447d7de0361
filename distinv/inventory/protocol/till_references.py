"""The form of the references by which servers and clients recognize the receipts of a `Till`."""

from __future__ import annotations

TILL_PREFIX = "distinv-till:"
"""A plain `till:` could be the start of references that a shop already uses for its orders."""


def is_of_till(reference: str | None) -> bool:
    """Return whether a reference is a receipt's. A reservation with it is a claim, not an order."""
    if reference is None or not reference.startswith(TILL_PREFIX):
        return False
    till, _, number = reference.removeprefix(TILL_PREFIX).partition(":")
    return bool(till and number)
