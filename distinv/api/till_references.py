"""The references under which a `Till` books its receipts, and by which others recognize them."""

TILL_PREFIX = "distinv-till:"
"""A plain `till:` could be the start of references that a shop already uses for its orders."""


def is_of_till(reference: str | None) -> bool:
    """Return whether a reference is a receipt's."""
    if reference is None or not reference.startswith(TILL_PREFIX):
        return False
    till, _, number = reference.removeprefix(TILL_PREFIX).partition(":")
    return bool(till and number)


def reference_of(till: str, number: str) -> str:
    return f"{TILL_PREFIX}{till}:{number}"
