"""The references under which a `Till` books its receipts, and by which others recognize them."""

from __future__ import annotations

from distinv.inventory.protocol.till_references import TILL_PREFIX
from distinv.inventory.protocol.till_references import is_of_till as is_of_till


def reference_of(till: str, number: str) -> str:
    return f"{TILL_PREFIX}{till}:{number}"
