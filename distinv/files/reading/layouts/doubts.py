"""The kinds of doubt, and a layout's record of which new columns a person has seen.

The records are entries of `Layout.decided` and `Layout.guessed`.
"""

from collections.abc import Iterable

from attrs import evolve

from distinv.layout import Layout

UNUSED_NAMES = "unused_names"
"""The kind of doubt about a column that seems to name the items, or their variants."""
UNUSED_BARCODES = "unused_barcodes"
"""The kind of doubt about a column of barcodes for items that are all new."""
POSSIBLE_BARCODES = "possible_barcodes"
"""The kind of doubt about barcodes that may be those of packs, or are for existing items."""

ABOUT_ITEMS = (UNUSED_NAMES, UNUSED_BARCODES, POSSIBLE_BARCODES)
"""The kinds of doubt that cannot change a quantity, so that they need no answer."""
_NEW = "new."


def new_columns(layout: Layout) -> list[str]:
    """Return the headings that an unattended import added, and that nobody has confirmed since."""
    added = [label for label in layout.columns if _NEW + label in layout.guessed]
    return [label for label in added if layout.is_guess(f"columns.{label}")]


def with_new_columns(layout: Layout, labels: Iterable[str]) -> Layout:
    """Return a copy in which the guessed columns among these count as unconfirmed."""
    marks = {_NEW + label: True for label in labels if layout.is_guess(f"columns.{label}")}
    return evolve(layout, guessed={**layout.guessed, **marks})
