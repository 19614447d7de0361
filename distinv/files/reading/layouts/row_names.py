"""Read the full name of a row's goods, spelled alike in all the files of a shop."""

import re
from collections.abc import Iterator, Sequence
from typing import Any

from distinv.files.formats.cell_formats import clean
from distinv.files.reading.layouts.columns import system_of
from distinv.files.reading.rows.columns import Columns
from distinv.files.reading.rows.known_headings import matches
from distinv.files.reading.rows.missing_skus import RowName
from distinv.files.reading.rows.systems import Naming
from distinv.files.words import heading_of, words_for, words_in

_NUMBER = re.compile(r"\d+")
_TITLES = ("heading_name", "heading_ordered_item", "heading_product", "heading_description")


def names_under(columns: Columns, *, needs_names: bool = False) -> RowNames:
    """Return the reader of a file's names, by its system's headings or else by the usual ones."""
    system = system_of(columns.headings)
    if system is not None and system.naming is not None:
        return RowNames(system.naming, columns.headings)
    titles = ["heading_ordered_item"] if columns.wanted.subject == "orders" else [*_TITLES]
    if needs_names:  # Otherwise, a plain `Name` in a file of orders is rather the customer's.
        titles.append("heading_name")
    chosen = [columns.headings[position] for position in columns.cells.get("variant", ())]
    naming = Naming(
        title=columns.heading_for("name") or "|".join(words_for(*titles).spellings),
        variant="|".join([*words_for("heading_variant").spellings, *chosen]),
        no_variant="|".join(words_for("cell_no_variant", "cell_blank").spellings),
        is_guess=True,
    )
    return RowNames(naming, columns.headings, columns.cells.get("sku", ()))


class RowNames:
    """Reads the names under one set of headings. Pass the rows in the order of the file."""

    def __init__(self, naming: Naming, headings: Sequence[str], codes: Sequence[int] = ()) -> None:
        """`codes` are the positions of the SKUs, if several variants may share one."""
        self.naming = naming
        self._codes = codes
        keys = [heading_of(heading) for heading in headings]
        self._title = [keys.index(key) for key in naming.title if key in keys]
        first = headings[self._title[0]].strip() if self._title else ""
        self.heading = "" if matches("sku", first) else first
        """The heading of the names, unless it is like `Item`, which may also stand above SKUs."""
        self._product = [keys.index(key) for key in naming.product if key in keys]
        variants = [
            position
            for position, heading in enumerate(headings)
            if keys[position] in naming.variant or "".join(words_in(heading)) in naming.variant
        ]
        self._variants = sorted(variants, key=lambda position: _NUMBER.findall(keys[position]))
        self.positions = *self._title, *self._product, *variants
        self._titles: dict[str, str] = {}
        """The title of each product. An export may state it only for the first variant."""

    def read(self, cells: Sequence[Any]) -> RowName | None:
        """Return a row's name, or None for a row without goods, such as that of an image."""
        if not self._title and not self._variants:
            return None
        title = next(_texts(cells, self._title), "")
        product = next(_texts(cells, self._product), "") if self._product else ""
        variants = list(_texts(cells, self._variants)) if self._variants else []
        if title and self.naming.lists_choices:
            variants = []
        if title and product:
            self._titles[product] = title
        elif variants and not title:
            title = self._titles.get(product, "")
        parts = tuple([part for part in variants if heading_of(part) not in self.naming.no_variant])
        stem = ""
        if parts and self.naming.is_guess:
            stem = next(_texts(cells, self._codes), title)
        if not title:
            return RowName("-".join([stem, *parts]), parts=parts, stem=stem) if stem else None
        if len(variants) <= 1 and not parts:
            return RowName(title, product or None)
        variant = " / ".join(variants)
        bare_title = title if self.naming.is_guess else None
        text = f"{title} - {variant}"
        return RowName(text, product or None, variant, bare_title, parts=parts, stem=stem)


def _texts(cells: Sequence[Any], positions: Sequence[int]) -> Iterator[str]:
    """Yield the filled cells at these positions, without the nested values of JSON."""
    for position in positions:
        cell = cells[position] if position < len(cells) else ""
        if not isinstance(cell, dict | list) and (text := clean(str(cell), is_code=False)):
            yield text
