"""Find the items whose barcodes a file gives in place of SKUs."""

from collections.abc import Iterable, Sequence
from functools import cached_property

from distinv.files.booking.stock.named_items import NEW_SKU
from distinv.files.formats.barcode_cells import GTIN
from distinv.inventory.protocol.barcodes import codes_of
from distinv.inventory.protocol.gtins import spellings
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.model import Item


class CodeLookup:
    """Finds the items whose barcodes a file gives in place of SKUs."""

    def __init__(self, codes: Sequence[str]) -> None:
        """`codes` are the file's codes that are not the SKU of any item."""
        self._codes = codes
        self._owners: dict[str, list[str]] = {}
        """The SKUs of the items that have each spelling of the codes as a barcode."""
        self._has_barcodes = False
        self._has_gtin_skus = False

    @cached_property
    def _spellings(self) -> set[str]:
        """All spellings of the codes. A catalog without barcodes never needs them."""
        return {spelling for code in self._codes for spelling in spellings(code)}

    def note(self, items: Iterable[ItemRow | Item]) -> None:
        """Search a part of the catalog for the codes, and learn how the shop uses barcodes."""
        for item in items:
            self._has_barcodes |= bool(item.barcodes)
            sku = str(item.attributes.get(NEW_SKU, item.sku))
            self._has_gtin_skus |= bool(GTIN.fullmatch(sku))
            for code in codes_of(item.sku, item.attributes, item.barcodes):
                if code in self._spellings:
                    self._owners.setdefault(code, []).append(item.sku)

    def _find(self, code: str) -> list[str]:
        """Return the SKUs for the most exact spelling of a code that any item has.

        A UPC also matches its EAN with a leading zero, but an item with the exact code must win.
        """
        for spelling in spellings(code):
            if skus := self._owners.get(spelling):
                return skus
        return []

    def owners(self, *, creates: bool) -> dict[str, list[str]]:
        """Return the SKUs of the items that have each code, for the codes that are barcodes.

        If the import `creates` items, an unknown code counts as a barcode only if it is unlikely
        to be a new SKU.
        """
        uses_barcodes = self._has_barcodes or bool(self._owners)
        gtin_may_be_new_sku = creates and (self._has_gtin_skus or not uses_barcodes)
        owners = {}
        for code in self._codes:
            if self._owners and (skus := self._find(code)):
                owners[code] = skus
            elif not gtin_may_be_new_sku and GTIN.fullmatch(code):
                owners[code] = []  # This is a barcode that no item has.
        return owners
