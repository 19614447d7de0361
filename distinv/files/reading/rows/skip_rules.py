"""Find the skip rule that matches a line, which may depend on the other lines of its product."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache, lru_cache

from attrs import frozen

from distinv._util.messages import Message
from distinv.errors import InvalidRequest
from distinv.files.formats.cell_formats import is_blank, number_of
from distinv.files.words import heading_of
from distinv.layout import SkipRule

_SEVERAL_VALUES = re.compile(r"=[^=;|]+;[^=;|]+(?:[;|]|$)")
"""Matches an option with more than one value, such as `Size=S;M`."""


@frozen
class TestedLine:
    """The parts of a line that the rules need."""

    number: int
    sku: str
    cells: Mapping[str, str]
    """The cells that the rules test, by their headings."""


class SkipRules:
    """Matches the lines of one reading of a file, in order."""

    def __init__(self, lines: Callable[[], Iterable[TestedLine]]) -> None:
        """`lines` reads the whole file again, so it is called only for the rules that need it."""
        self._last_filled: dict[str, str] = {}
        self._parents = cache(lambda labels: set(_parent_lines(lines(), *labels)))
        self._is_resorted = cache(lambda rule: _is_resorted(lines(), rule))

    def find(self, rules: Sequence[SkipRule], line: int, cells: dict[str, str]) -> SkipRule | None:
        """Return the first rule that matches the next line. Raises InvalidRequest."""
        self._last_filled |= {label: text for label, text in cells.items() if text}
        for rule in rules:
            inherited = self._from_above(rule, cells) if rule.fill_down else {}
            if rule.parent_by and line not in self._parents(rule.parent_by):
                continue
            if _fits(rule, cells | inherited):
                return rule
        return None

    def _from_above(self, rule: SkipRule, cells: Mapping[str, str]) -> dict[str, str]:
        """Return the values that a variant's empty cells inherit from the product above it.

        Raises InvalidRequest if the file was sorted, because another product may then be above.
        """
        empty = [label for label in rule.fill_down if not cells.get(label)]
        if empty and _fits(rule, cells, untested=rule.fill_down) and self._is_resorted(rule):
            raise InvalidRequest(
                Message(
                    "cannot tell which product this line belongs to; restore the original order "
                    "of the lines, or fill in column {label!r:.60}",
                    label=min(empty),
                )
            )
        return {label: self._last_filled.get(label, "") for label in empty}


def _fits(rule: SkipRule, cells: Mapping[str, str], untested: Sequence[str] = ()) -> bool:
    """Return whether the cells meet a rule's conditions, apart from the `untested` columns.

    Leaving columns untested lets a variant's own cells be judged apart from the inherited ones.
    """
    for label, words in rule.when.items():
        if label not in untested and not _holds(cells.get(label, ""), words):
            return False
    for label, words in rule.unless.items():
        if label not in untested and _holds(cells.get(label, ""), words):
            return False
    return True


@lru_cache(256)
def _holds(cell: str, words: tuple[str, ...]) -> bool:
    """Return whether a cell is or lists one of a rule's words, however it is spelled."""
    wanted = {_readings(word)[0] for word in words}
    return not wanted.isdisjoint(_readings(cell))


def _readings(text: str) -> list[str]:
    """Return a cell in normalized form, followed by the other words that it matches.

    `N/A` also matches an empty cell, and `simple, virtual` matches each of its parts.
    """
    if is_blank(text):
        return [text.strip().casefold(), ""]
    number = number_of(text)
    if number is not None:
        return [str(number)]
    whole = heading_of(text) or text.strip()
    parts = [heading_of(part) for part in text.split(",", 9)]
    return [whole, *filter(None, parts)]


@frozen
class _Product:
    """The line of a product, and the variants that directly follow it in the file."""

    skips_variants: bool
    variant_skus: list[str]


def _is_resorted(lines: Iterable[TestedLine], rule: SkipRule) -> bool:
    """Return whether sorting has separated variants from their products, and that matters.

    A variant inherits from the product above it, so after sorting the wrong lines would be skipped.
    """
    inherited = rule.fill_down
    own = [label for label in rule.headings if label not in inherited]
    products: dict[str, _Product] = {}
    orphans: list[str] = []  # The variants above the first product.
    variant_skus = orphans
    for line in lines:
        if _fits(rule, line.cells, untested=inherited):
            variant_skus.append(line.sku)
        elif any(line.cells.get(label) for label in inherited):
            sku = line.sku or f"#{line.number}"
            variant_skus = products[sku].variant_skus if sku in products else []
            products[sku] = _Product(_fits(rule, line.cells, untested=own), variant_skus)
    if not any(product.skips_variants for product in products.values()):
        return False  # Every variant is imported, whichever product it belongs to.
    return bool(orphans) or _has_lost_variants(products)


def _has_lost_variants(products: Mapping[str, _Product]) -> bool:
    """Return whether a product should have variants below it, but has none.

    A product should have some if they carry its stock, or if a SKU such as `SHIRT-M` below another
    product points to it. The key of a product without a SKU starts with `#`.
    """
    pointed_to = set()
    for sku, product in products.items():
        for variant in product.variant_skus:
            if not sku.startswith("#") and not variant.startswith(sku):
                pointed_to.add(variant.rpartition("-")[0])
    for sku, product in products.items():
        expects_variants = not product.skips_variants or sku in pointed_to
        if expects_variants and not product.variant_skus:
            return True
    return False


def _parent_lines(lines: Iterable[TestedLine], id_label: str, options_label: str) -> Iterator[int]:
    """Yield the numbers of the lines that only sum up the variations of a listing.

    Importing such a line as well as its variations would count their stock twice. If only that
    line has a SKU, it keeps the stock, and the variations are yielded instead.
    """
    listings: dict[str, dict[int, set[str]]] = {}
    without_sku = set()
    for line in lines:
        if not line.sku:
            without_sku.add(line.number)
        listing_id = line.cells.get(id_label, "")
        options = line.cells.get(options_label, "")
        if listing_id.isalnum():
            words = {word.strip() for word in re.split("[=;|]", options)} - {""}
            listings.setdefault(listing_id, {})[line.number] = words
        elif _SEVERAL_VALUES.search(options):
            yield line.number  # A spreadsheet has rounded the id, so only the options can tell.
    for options_by_line in listings.values():
        parent = _parent_among(options_by_line)
        variations = options_by_line.keys() - {parent}
        if parent is None:
            continue
        if parent not in without_sku and variations <= without_sku:
            yield from variations
        else:
            yield parent


def _parent_among(options_by_line: Mapping[int, set[str]]) -> int | None:
    """Return the number of the parent among the lines of one listing, if it has variations.

    A parent has no options, or all those of its variations: `Size=S;M` for `Size=S` and `Size=M`.
    """
    all_options = set[str]().union(*options_by_line.values())
    if len(options_by_line) < 2 or not all_options:
        return None
    for line, options in options_by_line.items():
        if not options or options == all_options:
            return line
    return None
