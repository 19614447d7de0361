"""Find the items that a shop knows by name, also after it has given them SKUs.

An item's SKU cannot change. An item that was created from a name therefore keeps that name as its
SKU, and its attributes record the shop's id of the product and the SKU that it has added since.
"""

import re
from collections import Counter
from collections.abc import Container, Iterable, Mapping, Sequence
from itertools import permutations
from typing import NamedTuple

from distinv.files.reading.rows.missing_skus import RowName, sku_of_name
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.model import Item

KNOWN_BY_NAME = "known_by_name"
"""The attribute of an item that a list has named without a SKU."""
NEW_SKU = "new_sku"
"""The attribute with the SKU that a later list has given to such an item."""
SHOP_ID = "shop_id"
"""The attribute by which a later list finds such an item after its product was renamed."""
_REORDERED_PARTS_MAX = 4


class FileNames:
    """The names in the rows of one file."""

    def __init__(self) -> None:
        self.of_codes: dict[str, str] = {}
        """The first name of each SKU that the file states."""
        self.products: dict[str, str | None] = {}
        """The product of each SKU that was made from a name."""
        self.first: dict[str, RowName] = {}
        """The first name of each code."""
        self.titles: dict[str, None] = {}
        """The codes that stand beside a variant, and are also the title of their row."""
        self._further: dict[str, dict[str, RowName]] = {}
        self._of_several_products: set[str] = set()

    def note(self, code: str, name: RowName) -> None:
        if self.first.setdefault(code, name).text != name.text:
            self._further.setdefault(code, {}).setdefault(name.text, name)
        if code == name.bare_title:
            self.titles[code] = None
        if not name.replaces_sku:
            self.of_codes.setdefault(code, name.text)
        elif self.products.setdefault(code, name.product) != name.product:
            self._of_several_products.add(code)

    def of(self, code: str) -> list[RowName]:
        """Return the different names in the rows that have a code."""
        if code not in self.first:
            return []
        return [self.first[code], *self._further.get(code, {}).values()]

    def is_shared(self, sku: str) -> bool:
        """Return whether the rows so far show that a name's SKU stands for several products."""
        return sku in self._of_several_products or (sku in self.products and sku in self.of_codes)

    def duplicates(self) -> list[str]:
        """Return the SKUs of the names that several products have, with or without a SKU."""
        if not self.products:
            return []
        taken = set(map(sku_of_name, self.of_codes.values()))
        return [sku for sku in self.products if sku in taken or self.is_shared(sku)]


class Match(NamedTuple):
    """The SKUs of all items that a row may mean, and the evidence for them."""

    skus: Sequence[str] = ()
    is_variant: bool = False
    """Whether the row's code stands for a product, of which the item is one variant."""
    is_renamed: bool = False


class NamedItems:
    """An index of the catalog, for the rows whose code is not enough to find their item."""

    def __init__(self, names: Iterable[RowName] = ()) -> None:
        """Only these names are indexed, and the items that are known by name."""
        self._wanted: set[str] = set()
        self._by_stem: dict[str, list[ItemRow | Item]] = {}
        """The items whose SKU consists of a row's `stem`, a hyphen and more."""
        for name in names:
            if name.stem:
                self._by_stem[_key(name.stem)] = []
            self._wanted.update(map(_key, [*_full_names(name), *_variant_skus(name)]))
            self._wanted.add(_key(name.bare_title or name.text))
        self._names: dict[str, list[tuple[str, str]]] = {}
        """The spelling and the item's SKU for each name, by `_key`."""
        self._skus: dict[str, list[str]] = {}
        self._by_new_sku: dict[str, list[str]] = {}
        self._by_shop_id: dict[str, list[str]] = {}
        self.without_new_sku: set[str] = set()
        self._with_variants: set[str] = set()
        self._variants_by_name: Counter[str] = Counter()
        """The number of each title's variants that are known by name."""

    def note(self, items: Iterable[ItemRow | Item]) -> None:
        """Add a part of the catalog."""
        for item in items:
            if item.attributes.get(KNOWN_BY_NAME):
                self._note_known_by_name(item)
            elif self._wanted and (key := _key(item.name)) in self._wanted:
                self._names.setdefault(key, []).append((sku_of_name(item.name), item.sku))
            if self._wanted:
                self._note_variant(item)

    def _note_variant(self, item: ItemRow | Item) -> None:
        if (key := _key(item.sku)) in self._wanted:
            self._skus.setdefault(key, []).append(item.sku)
        while self._by_stem and (key := key.rpartition("-")[0]):
            if key in self._by_stem:
                self._by_stem[key].append(item)
        title = item.name
        while title := title.rpartition(" - ")[0]:  # A variant may be `6 - 12 months`.
            if (key := _key(title)) in self._wanted:
                self._with_variants.add(key)

    def _note_known_by_name(self, item: ItemRow | Item) -> None:
        # The owner renames the item when the product is renamed. Old orders keep the old name.
        for name in dict.fromkeys([item.sku, sku_of_name(item.name)]):
            self._names.setdefault(_key(name), []).append((name, item.sku))
        self._variants_by_name[_key(item.sku.rpartition(" - ")[0])] += 1
        if shop_id := item.attributes.get(SHOP_ID):
            self._by_shop_id.setdefault(str(shop_id), []).append(item.sku)
        if new_sku := item.attributes.get(NEW_SKU):
            self._by_new_sku.setdefault(str(new_sku), []).append(item.sku)
        else:
            self.without_new_sku.add(item.sku)

    def has_variants(self, title: str | None) -> bool:
        """Return whether a title starts the name of a variant."""
        return title is not None and _key(title) in self._with_variants

    def starts_variant_skus(self, code: str, listed: Container[str]) -> bool:
        """Return whether items such as `Shirt-S` are variants of a code that a list lacks.

        A single one with a name of its own, such as `CABLE-TIE`, is rather another product.
        """
        items = [item for item in self._by_stem.get(_key(code), ()) if item.sku not in listed]
        return len(items) > 1 or any(_key(item.name) in ("", _key(code)) for item in items)

    def is_product(self, code: str, name: RowName) -> bool:
        """Return whether a code is a title, or a list has given it to another size than this."""
        if code == name.bare_title and self.has_variants(code):
            return True
        if not name.stem or code not in self._by_new_sku:
            return False
        title, _, variant = self._by_new_sku[code][0].rpartition(" - ")
        has_same_title = _key(title) == _key(name.bare_title or "")
        if not title or not (has_same_title or self._variants_by_name[_key(title)] > 1):
            return False
        own = _words(variant)
        stated = _words(" ".join(name.parts))
        return not (own <= stated or stated <= own or own <= _words(code))

    def find(self, code: str, name: RowName | None, listed: Container[str] = ()) -> Match:
        """Return all items that a row may mean. An exact spelling wins over a similar one.

        A list has each product once, so only an exact name finds an item that is `listed` too.
        """
        if name is None:
            return Match(self._by_new_sku.get(code, ()))
        title = name.bare_title
        is_title = code == title
        if code in self._by_new_sku and not name.replaces_sku and not self.is_product(code, name):
            return Match(self._by_new_sku[code])
        # A row with a SKU of its own is another product than an item with another SKU.
        any_item = name.replaces_sku or is_title
        variant_skus = _variant_skus(name)
        variants = [sku for each in variant_skus for sku in self._skus.get(_key(each), ())]
        variants = [sku for sku in dict.fromkeys(variants) if sku not in listed]
        skus, is_exact = self._named(_full_names(name), listed, any_item=any_item)
        if is_exact:
            return Match(skus, is_variant=is_title)
        if variants and variant_skus[0] in variants:
            return Match(variant_skus[:1], is_variant=True)
        renamed = self._by_shop_id.get(name.shop_id or "", [])
        if renamed := [sku for sku in renamed if sku in self.without_new_sku and sku not in listed]:
            return Match(renamed, is_renamed=True)
        if skus or variants:
            return Match(skus or variants, is_variant=is_title or not skus)
        if title is None or self.has_variants(title) or sku_of_name(title) in listed:
            return Match()
        # A color or size merely describes an item that has no variants.
        skus, _ = self._named([title], listed, any_item=name.replaces_sku)
        return Match(skus)

    def _named(
        self, names: Sequence[str], listed: Container[str], *, any_item: bool
    ) -> tuple[list[str], bool]:
        """Return the items with one of these names, and whether they have exactly the first."""
        spelling = sku_of_name(names[0])
        if any_item and spelling in self._skus.get(_key(spelling), ()):
            return [spelling], True
        keys = dict.fromkeys(map(_key, names))
        found = [entry for key in keys for entry in self._names.get(key, ())]
        found = [(text, sku) for text, sku in found if any_item or sku in self.without_new_sku]
        if exact := [sku for text, sku in found if text == spelling]:
            return exact, True
        return list(dict.fromkeys([sku for _, sku in found if sku not in listed])), False


def _key(name: str) -> str:
    return sku_of_name(name).casefold()


def _words(text: str) -> set[str]:
    return set(re.findall(r"\w+", _key(text)))


def _full_names(name: RowName) -> list[str]:
    """Return a row's name, and its spellings with the variant columns in any order."""
    if not name.parts or not name.variant:
        return [name.text]
    start = name.text.removesuffix(name.variant)
    return [name.text, *[start + " / ".join(parts) for parts in _orders(name.parts)]]


def _variant_skus(name: RowName) -> list[str]:
    """Return the SKUs that the role `variant` may have given a row. The exact one comes first."""
    return ["-".join([name.stem, *parts]) for parts in _orders(name.parts)] if name.stem else []


def _orders(parts: Sequence[str]) -> list[Sequence[str]]:
    """Return the parts in any order that keeps the numbers in theirs, since 32/34 is not 34/32."""
    if len(parts) > _REORDERED_PARTS_MAX:
        return [parts]
    numbers = list(filter(str.isdigit, parts))
    return [order for order in permutations(parts) if list(filter(str.isdigit, order)) == numbers]


def unambiguous(candidates: Mapping[str, Sequence[str]]) -> dict[str, str]:
    """Return the item of each code that has only one, unless another code may have it too."""
    claims = Counter(sku for skus in candidates.values() for sku in skus)
    return {
        code: skus[0]
        for code, skus in candidates.items()
        if len(skus) == 1 and claims[skus[0]] == 1
    }
