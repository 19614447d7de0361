"""Find the items that a shop knows by name, also after it has given them SKUs.

An item's SKU cannot change. An item that was created from a name therefore keeps that name as its
SKU, and its attributes record the shop's id of the product and the SKU that it has added since.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping

from distinv.files.reading.rows.missing_skus import RowName, sku_of_name
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.model import Item

KNOWN_BY_NAME = "known_by_name"
"""The attribute of an item that a list has named without a SKU."""
NEW_SKU = "new_sku"
"""The attribute with the SKU that a later list has given to such an item."""
SHOP_ID = "shop_id"
"""The attribute by which a later list finds such an item after its product was renamed."""


class FileNames:
    """The names in the rows of one file."""

    def __init__(self) -> None:
        self.of_codes: dict[str, str] = {}
        """The first name of each SKU that the file states."""
        self.products: dict[str, str | None] = {}
        """The product of each SKU that was made from a name."""
        self.identified: dict[str, RowName] = {}
        """The first name of each code, if it has a `shop_id`."""
        self.bare_titles: dict[str, str] = {}
        """The `bare_title` of each code that has one, spelled as a SKU."""
        self._of_several_products: set[str] = set()

    def note(self, code: str, name: RowName) -> None:
        if name.product:
            self.identified.setdefault(code, name)
        if name.bare_title:
            self.bare_titles.setdefault(code, sku_of_name(name.bare_title))
        if not name.replaces_sku:
            self.of_codes.setdefault(code, name.text)
        elif self.products.setdefault(code, name.product) != name.product:
            self._of_several_products.add(code)

    def is_shared(self, sku: str) -> bool:
        """Return whether the rows so far show that a name's SKU stands for several products."""
        return sku in self._of_several_products or (sku in self.products and sku in self.of_codes)

    def duplicates(self) -> list[str]:
        """Return the SKUs of the names that several products have, with or without a SKU."""
        if not self.products:
            return []
        taken = set(map(sku_of_name, self.of_codes.values()))
        return [sku for sku in self.products if sku in taken or self.is_shared(sku)]


class NamedItems:
    """An index of the catalog, for the codes of a file that are not the SKU of any item."""

    def __init__(self, names: Collection[str] = ()) -> None:
        """`names` are SKUs that were made from names. They may match the name of any item."""
        self._names = names
        self._by_name: dict[str, list[str]] = {}
        self._by_new_sku: dict[str, list[str]] = {}
        self._by_shop_id: dict[str, list[str]] = {}
        self._without_new_sku: set[str] = set()
        self.with_variants: set[str] = set()
        """Those of the `names` that also start the name of a variant."""

    def note(self, items: Iterable[ItemRow | Item]) -> None:
        """Add a part of the catalog."""
        for item in items:
            if (title := item.name.rpartition(" - ")[0]) in self._names:
                self.with_variants.add(title)
            if item.attributes.get(KNOWN_BY_NAME):
                self._note_known_by_name(item)
            elif self._names and (name := sku_of_name(item.name)) in self._names:
                self._by_name.setdefault(name, []).append(item.sku)

    def _note_known_by_name(self, item: ItemRow | Item) -> None:
        # The owner renames the item when the product is renamed. Old orders keep the old name.
        for name in dict.fromkeys([item.sku, sku_of_name(item.name)]):
            self._by_name.setdefault(name, []).append(item.sku)
        if shop_id := item.attributes.get(SHOP_ID):
            self._by_shop_id.setdefault(str(shop_id), []).append(item.sku)
        if new_sku := item.attributes.get(NEW_SKU):
            self._by_new_sku.setdefault(str(new_sku), []).append(item.sku)
        else:
            self._without_new_sku.add(item.sku)

    def with_name(self, name: str) -> list[str]:
        """Return the SKUs of the items that have a name."""
        return self._by_name.get(sku_of_name(name), [])

    def before_renaming(self, shop_id: str) -> list[str]:
        """Return the items that a list has recorded with this id, and has given no SKU since."""
        return [sku for sku in self._by_shop_id.get(shop_id, []) if sku in self._without_new_sku]

    def candidates(self, code: str, name: str | None) -> list[str]:
        """Return the items that were created before their product got the SKU `code`."""
        if code in self._by_new_sku:
            return self._by_new_sku[code]
        if not name or not self._without_new_sku:
            return []
        return [sku for sku in self.with_name(name) if sku in self._without_new_sku]


def unambiguous(candidates: Mapping[str, list[str]]) -> dict[str, str]:
    """Return the item of each code that has only one, unless another code may have it too."""
    claims = Counter(sku for skus in candidates.values() for sku in skus)
    return {
        code: skus[0]
        for code, skus in candidates.items()
        if len(skus) == 1 and claims[skus[0]] == 1
    }
