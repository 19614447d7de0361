"""The references under which a `Till` books its receipts, and by which others recognize them."""

from __future__ import annotations

_PREFIX = "distinv-till:"
"""A plain `till:` could be the start of references that a shop already uses for its orders."""


def reference_of(till: str, number: str) -> str:
    return f"{_PREFIX}{till}:{number}"


def is_of_till(reference: str | None) -> bool:
    """Return whether a reference is a receipt's. A reservation with it is a claim, not an order."""
    if reference is None or not reference.startswith(_PREFIX):
        return False
    till, _, number = reference.removeprefix(_PREFIX).partition(":")
    return bool(till and number)
