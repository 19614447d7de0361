"""Compare the rows of a web shop's export with the stock, and choose their new figures."""

from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from typing import Literal, TypeAlias

from attrs import evolve, frozen

from distinv.api.for_sale import unclaimed_units, units_for_sale
from distinv.api.stock_copy import StockCopy
from distinv.files.booking.stock.barcodes import CodeLookup
from distinv.files.booking.stock.named_items import NamedItems
from distinv.files.booking.stock.names import as_seen
from distinv.files.export.web_shops.shop_export import Listing
from distinv.files.reading.rows.missing_skus import RowName
from distinv.model import Item

Effect: TypeAlias = Literal["off_sale", "falls", "rises"]
type Omission = Literal["no_sku", "shared_sku", "unreadable", "unknown_item", "unknown_location"]
"""The reason why a row has no figure in distinv."""
type Restriction = Literal["variations", "several_locations"]
"""The reason why distinv's figure may lack orders, and so must not raise the web shop's."""


@frozen
class Change:
    listing: Listing
    """The row, with the SKU of its item."""
    before: int
    """The units that the web shop offers now."""
    after: int
    """The units that the web shop will offer."""
    on_hand: int
    """The figure to write."""

    @property
    def effect(self) -> Effect:
        if self.after > self.before:
            return "rises"
        return "falls" if self.after else "off_sale"


class Comparison:
    """The outcome for each listing that has been passed to `add`.

    Every order up to the export must be booked.

    Args:
        listings: The web shop's products.
        items: The catalog.
        location: The location whose stock is sent, or "" for all. If the export has several
            locations, each gets the stock of its namesake instead.
        exported_locations: The locations that the export has.
    """

    def __init__(
        self,
        listings: Sequence[Listing],
        items: Collection[Item],
        location: str,
        exported_locations: Collection[str] = ("",),
    ) -> None:
        self.location = location
        self._exported_locations = exported_locations
        self.has_several_locations = len(self._exported_locations) > 1
        self.changes: list[Change] = []
        self.left_out: dict[Omission, list[Listing]] = defaultdict(list)
        self.not_raised: dict[Restriction, list[Listing]] = defaultdict(list)
        self.short_elsewhere: dict[str, list[Listing]] = defaultdict(list)
        """The rows whose item is oversold at a location that is not sent, by that location.
        The web shop's orders, or the till's sales, may have been booked there by mistake."""
        self.skus = _skus_by_row(listings, items)
        """The SKU of each row's item."""
        # Untracked rows count too, because WooCommerce would update either product of a SKU.
        self._uses = Counter((self.skus[listing.row], listing.location) for listing in listings)

    def add(self, listing: Listing, stock: StockCopy) -> None:
        if not listing.is_tracked:
            return
        listing = evolve(listing, sku=self.skus[listing.row])
        omission = self._omission(listing, stock)
        if omission is not None:
            self.left_out[omission].append(listing)
            return
        for location in self._short_elsewhere(listing.sku, stock):
            self.short_elsewhere[location].append(listing)
        change = self._change(listing, stock)
        if change.after == change.before:
            return
        restriction = self._restriction(listing)
        if change.effect == "rises" and restriction is not None:
            self.not_raised[restriction].append(listing)
            return
        self.changes.append(change)

    def _short_elsewhere(self, sku: str, stock: StockCopy) -> set[str]:
        """Return the locations that are not sent, and that have sold more than they had."""
        parts = stock.items[sku].components or [sku]
        levels = [level for part in parts for level in stock.levels(part)]
        short = {level.location for level in levels if unclaimed_units(level) < 0}
        return {location for location in short if not self._is_sent(location, stock)}

    def _is_sent(self, location: str, stock: StockCopy) -> bool:
        if not stock.is_sellable(location):
            return False
        if self.has_several_locations:
            return location in self._exported_locations
        return self.location in ("", location)

    def with_effect(self, effect: Effect) -> list[Change]:
        return [change for change in self.changes if change.effect == effect]

    def _omission(self, listing: Listing, stock: StockCopy) -> Omission | None:
        if not listing.sku:
            return "no_sku"
        if self._uses[listing.sku, listing.location] > 1:
            return "shared_sku"  # Each of the products would offer all the units.
        if listing.figures is None:
            return "unreadable"
        if listing.sku not in stock.items:
            return "unknown_item"
        if self.has_several_locations and not stock.is_sellable(listing.location):
            return "unknown_location"
        return None

    def _change(self, listing: Listing, stock: StockCopy) -> Change:
        figures = listing.figures
        assert figures is not None
        location = listing.location if self.has_several_locations else self.location
        sellable = units_for_sale(stock, stock.items[listing.sku], [location] if location else None)
        return Change(
            listing,
            before=max(0, figures.offered),
            after=max(0, sellable - figures.unavailable),
            # Shopify subtracts its unshipped orders from this figure, as distinv has already done.
            on_hand=sellable + figures.unshipped,
        )

    def _restriction(self, listing: Listing) -> Restriction | None:
        if listing.has_variations:
            return "variations"  # Its orders name the variations, and never reduce this item.
        if self.has_several_locations:
            return "several_locations"  # A file of orders is booked at only one of them.
        return None


def _skus_by_row(listings: Sequence[Listing], items: Collection[Item]) -> dict[int, str]:
    """Return the SKU of each row's item, which is the one that an import of its orders finds."""
    existing = {item.sku for item in items}
    by_spelling = {as_seen(sku): sku for sku in sorted(existing)}
    named = NamedItems()
    named.note(items)
    lookup = CodeLookup([each.sku for each in listings if each.sku and each.sku not in existing])
    lookup.note(items)
    by_barcode = lookup.owners(creates=False)
    skus = {}
    for listing in listings:
        code = listing.sku
        found: Sequence[str] = []
        if code in existing:
            found = [code]
        elif by_barcode.get(code):
            found = by_barcode[code]
        elif code and as_seen(code) in by_spelling:
            found = [by_spelling[as_seen(code)]]
        elif code or (listing.name and listing.is_identified):
            name = RowName(listing.name, listing.shop_id, replaces_sku=not code)
            found = named.find(code, name).skus
        skus[listing.row] = found[0] if len(found) == 1 else code
    return skus
