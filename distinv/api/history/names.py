"""The kinds and reasons by which the view's callers classify effects and ledger entries."""

from distinv.inventory.protocol.history import (
    CORRECTION,
    COUNT,
    DEFAULT_REASONS,
    KIND_NAMES,
    ORDER_KEY,
    PAGE_KEY,
    RETURNED,
    SALE_KINDS,
    UNDO_REFERENCE,
    UNNUMBERED,
)
from distinv.inventory.protocol.kinds import Kind
from distinv.model import LedgerEntry

__all__ = [
    "CORRECTION",
    "COUNT",
    "ENTRY_KINDS",
    "LISTED_SHORTFALL",
    "ORDER_KEY",
    "PAGE_KEY",
    "RETURNED",
    "SALE_ENTRY_KINDS",
    "UNDO_REFERENCE",
    "UNNUMBERED",
    "Kind",
    "is_count",
]

LISTED_SHORTFALL = "listed_shortfall"
"""The reason of the adjustment that books a negative figure of a stock list."""
ENTRY_KINDS = tuple(KIND_NAMES[kind] for kind in DEFAULT_REASONS)
"""All values of `LedgerEntry.kind`."""
SALE_ENTRY_KINDS = frozenset(KIND_NAMES[kind] for kind in SALE_KINDS)
"""The values of `LedgerEntry.kind` with which goods are shipped."""


def is_count(entry: LedgerEntry) -> bool:
    """Return whether an entry applies a stocktake, or has the reason "count".

    An `adjust` can have that reason too. To exclude it, also check the entry's kind.
    """
    return entry.kind == "apply_count" or entry.reason == COUNT
