"""Find the skip rule that matches a line, which may depend on the other lines of its product."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache, lru_cache

from distinv.errors import InvalidRequest
from distinv.files.reading.cell_formats import is_blank, number_of
from distinv.files.words import heading_of
from distinv.layout import SkipRule

TestedLine = tuple[int, str, Mapping[str, str]]
"""The number of a line, its SKU, and the cells that the rules test."""


class SkipRules:
    def __init__(self, lines: Callable[[], Iterable[TestedLine]]) -> None:
        self._filled: dict[str, str] = {}
        self._parents = cache(lambda by: {*_parent_lines(lines(), *by)})
        self._is_resorted = cache(lambda rule: _is_resorted(lines(), rule))

    def find(self, rules: Sequence[SkipRule], line: int, own: dict[str, str]) -> SkipRule | None:
        """Return the first rule that matches the next line. Raises InvalidRequest."""
        self._filled |= {label: text for label, text in own.items() if text}
        for rule in rules:
            above = {at: self._filled.get(at, "") for at in rule.fill_down if not own.get(at)}
            if above and _fits(rule, own, rule.fill_down) and self._is_resorted(rule):
                raise InvalidRequest(
                    "cannot tell which product this line belongs to; restore the original order "
                    f"of the lines, or fill in column {min(above)!r:.60}"
                )
            is_eligible = not rule.parent_by or line in self._parents(rule.parent_by)
            if is_eligible and _fits(rule, own | above):
                return rule
        return None


def _fits(rule: SkipRule, cells: Mapping[str, str], untested: Sequence[str] = ()) -> bool:
    return all(
        label in untested or _holds(cells.get(label, ""), words) == is_wanted
        for tests, is_wanted in ((rule.when, True), (rule.unless, False))
        for label, words in tests.items()
    )


@lru_cache(256)
def _holds(cell: str, words: tuple[str, ...]) -> bool:
    return not {_words_in(word)[0] for word in words}.isdisjoint(_words_in(cell))


def _words_in(cell: object) -> list[str]:
    """Return a cell in normalized form, followed by its parts if it is a list of words."""
    if is_blank(text := str(cell)):
        return [text.strip().casefold(), ""]
    if (number := number_of(text)) is not None:
        return [str(number)]
    return [heading_of(text) or text.strip(), *filter(None, map(heading_of, text.split(",", 9)))]


def _is_resorted(lines: Iterable[TestedLine], rule: SkipRule) -> bool:
    """Return whether variants have left their products, of which the rule matches some."""
    products: dict[str, bool] = {}
    variants, product = [], ""
    for line, sku, cells in lines:
        if _fits(rule, cells, rule.fill_down):
            variants.append((sku, product))
        elif any(map(cells.get, rule.fill_down)):
            others = [label for label in rule.headings if label not in rule.fill_down]
            products[product := sku or f"#{line}"] = _fits(rule, cells, others)
    childless = products.keys() - {product for _, product in variants}
    unlike = [sku for sku, at in variants if not sku.startswith(at) and not at.startswith("#")]
    stems = {sku.rpartition("-")[0] for sku in unlike}
    is_emptied = any(not products[at] or at in stems for at in childless)
    return any(products.values()) and (is_emptied or not all(at for _, at in variants))


def _parent_lines(lines: Iterable[TestedLine], id_label: str, label: str) -> Iterator[int]:
    """Yield the lines that only sum up the variations of a listing.

    A parent has no options, or all those of its variations: `Size=S;M` for `Size=S` and `Size=M`.
    """
    listings: dict[str, dict[int, set[str]]] = {}
    for line, cells in ((line, cells) for line, sku, cells in lines if sku):
        listing, text = cells.get(id_label, ""), cells.get(label, "")
        words = {word.strip() for word in re.split("[=;|]", text)} - {""}
        if listing.isalnum():
            listings.setdefault(listing, {})[line] = words
        elif re.search(r"=[^=;|]+;[^=;|]+(?:[;|]|$)", text):  # A spreadsheet has rounded the id.
            yield line
    for options in listings.values():
        if len(options) > 1 and (every := set[str]().union(*options.values())):
            yield from [line for line, words in options.items() if words in (every, set())][:1]
