"""Read the full name of a row's goods, spelled alike in a shop's stock list and in its orders."""

from collections.abc import Sequence
from typing import Any

from distinv.files.formats.cell_formats import clean
from distinv.files.reading.rows.missing_skus import RowName
from distinv.files.reading.rows.systems import Naming
from distinv.files.words import heading_of, words_for, words_in

ANY_ORDERS = Naming(title=" | ".join(words_for("heading_ordered_item").spellings))
"""The naming in a file of orders from an unknown system."""


class RowNames:
    """Reads the names under one set of headings. Pass the rows in the order of the file."""

    def __init__(self, naming: Naming, headings: Sequence[str]) -> None:
        self._placeholders = naming.no_variant
        keys = [heading_of(heading) for heading in headings]
        self._title = [keys.index(key) for key in naming.title if key in keys]
        self._product = [keys.index(key) for key in naming.product if key in keys]
        variants = [
            position
            for position, heading in enumerate(headings)
            if "".join(words_in(heading)) in naming.variant
        ]
        self._variants = sorted(variants, key=lambda position: keys[position])
        self._titles: dict[str, str] = {}
        """The title of each product. An export may state it only for the first variant."""

    def read(self, cells: Sequence[Any]) -> RowName | None:
        """Return a row's name, or None for a row without goods, such as that of an image."""
        if not self._title:
            return None
        title = _first_text(cells, self._title)
        product = _first_text(cells, self._product) if self._product else ""
        variants = _texts(cells, self._variants) if self._variants else []
        if title and product:
            self._titles[product] = title
        elif variants and not title:
            title = self._titles.get(product, "")
        if not title:
            return None
        if len(variants) == 1 and heading_of(variants[0]) in self._placeholders:
            variants = []
        if variants:
            variant = " / ".join(variants)
            return RowName(f"{title} - {variant}", product or None, variant)
        return RowName(title, product or None)


def _first_text(cells: Sequence[Any], positions: Sequence[int]) -> str:
    texts = _texts(cells, positions)
    return texts[0] if texts else ""


def _texts(cells: Sequence[Any], positions: Sequence[int]) -> list[str]:
    """Return the filled cells at these positions."""
    texts = []
    for position in positions:
        if position < len(cells) and (text := clean(str(cells[position]), is_code=False)):
            texts.append(text)
    return texts
