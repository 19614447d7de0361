"""Read the web shop's products, choose their figures with `Comparison`, and write them."""

from collections import Counter, defaultdict
from collections.abc import Iterable
from datetime import UTC, datetime
from itertools import batched

import anyio.lowlevel
import anyio.to_thread
from msgspec.structs import replace

from distinv.client.live import LiveStock
from distinv.files.export.web_shops.comparison import Change, Comparison
from distinv.files.export.web_shops.shop_export import Figures, Listing
from distinv.model import Item
from distinv.woocommerce.api import OVERLAP, Product, Shop
from distinv.woocommerce.state import ProductName

_BATCH = 25
"""WooCommerce takes 100, but a slow host may end PHP before it has saved that many."""


class Products:
    """The products and variations, by id. Only `_match` does work for all of them."""

    def __init__(self, shop: Shop, stock: LiveStock, location: str) -> None:
        self._shop = shop
        self._stock = stock
        self._location = location
        self._known: dict[int, Product] = {}
        self._read_at = datetime.now(UTC)
        self._items: dict[str, Item] = {}
        """The catalog with which the products were last matched."""
        self._comparison = Comparison([], [], location)
        self._held: Counter[int] = Counter()
        self._contested: set[int] = set()
        """The products whose last write is not known to have ended at the intended figure."""
        self.ids: dict[str, int] = {}
        """The linked product of each item."""
        self.outdated: set[int] = set()
        """The products whose figures may be wrong."""
        self._omitted: dict[int, tuple[str, Listing]] = {}
        self.needs_reload = True
        """Whether a product may have been deleted, which only the full list shows."""

    async def reload(self) -> None:
        listed, self._read_at = await self._shop.products(None)
        self._known = {product.id: product for product in listed}
        self.needs_reload = False
        await self._match()

    async def read(self, *, is_check: bool) -> set[int]:
        """Return the products that have changed since they were last read or written."""
        listed, self._read_at = await self._shop.products(self._read_at - OVERLAP)
        changed = {each.id: each for each in listed if each != self._known.get(each.id)}
        is_edited = False
        for key, new in changed.items():
            old = self._known.get(key)
            is_edited |= old is None or replace(old, stock_quantity=new.stock_quantity) != new
        self._known.update(changed)
        self.outdated.update(changed)
        self.needs_reload |= is_edited  # Its SKU may be that of a deleted product.
        if is_edited or (is_check and self._items != self._stock.copy.items):
            await self._match()
        return set(changed)

    def identity(self, key: int) -> tuple[str, str] | None:
        """Return the SKU and the name. A variation without a SKU shows that of its parent."""
        product = self._known.get(key)
        if product is None:
            return None
        parent = self._known.get(product.parent_id)
        if parent is None:
            return product.sku, product.name
        is_inherited = product.sku == parent.sku and product.manage_stock != "parent"
        return "" if is_inherited else product.sku, f"{parent.name} - {product.name}"

    def unknown(self, codes: Iterable[str]) -> list[str]:
        return [code for code in codes if code not in self._stock.copy.items]

    def _listing(self, key: int) -> Listing:
        product = self._known[key]
        sku, name = self.identity(key) or ("", "")
        figure = product.stock_quantity or 0
        held = self._held[key]
        return Listing(
            row=key,
            sku=sku,
            name=name,
            shop_id=str(key),
            is_identified=True,
            location="",
            is_tracked=product.manage_stock is True,
            figures=Figures(figure - held, held) if isinstance(figure, int) else None,
            has_variations="variable" in product.type,
        )

    async def _match(self) -> None:
        """Find the item of each product, and mark all figures as outdated."""
        keys = [key for key, product in self._known.items() if product.manage_stock != "parent"]
        items = dict(self._stock.copy.items)
        # A large catalog would block the event loop, which may also run a server.
        self._comparison = await anyio.to_thread.run_sync(
            lambda: Comparison(list(map(self._listing, keys)), items.values(), self._location)
        )
        self._items = items
        self._omitted = {}
        self.ids = {sku: key for key, sku in self._comparison.skus.items()}
        self.outdated = set(keys)

    async def changes(self, held: Counter[int]) -> list[Change]:
        """Return the figures to write. Their products stay outdated until they are right."""
        self.outdated.update(held - self._held, self._held - held)
        self._held = held
        comparison = self._comparison
        comparison.changes = []
        comparison.left_out.clear()
        keys = sorted(key for key in self.outdated if key in comparison.skus)
        for part in batched(keys, 200, strict=False):
            await anyio.lowlevel.checkpoint()
            for key in part:
                self._omitted.pop(key, None)
                comparison.add(self._listing(key), self._stock.copy)
        for reason, listings in comparison.left_out.items():
            self._omitted |= {listing.row: (reason, listing) for listing in listings}
        self.outdated = {change.listing.row for change in comparison.changes}
        return comparison.changes

    def left_out(self) -> dict[str, list[ProductName]]:
        found: dict[str, list[ProductName]] = {}
        for reason, listing in self._omitted.values():
            found.setdefault(reason, []).append(name_of(listing))
        return found

    def parts(self, key: int) -> set[str]:
        """Return the SKUs whose stock a product takes."""
        item = self._stock.copy.items.get(self._comparison.skus.get(key, ""))
        return set(item.components or [item.sku]) if item else set()

    def is_mass(self, keys: Iterable[int]) -> bool:
        """Return whether so many products would sell out at once that a mistake is likely."""
        # One sale can end an item and all its kits, so a product counts as its scarcest part.
        available = self._stock.copy.available
        ending = len({min(sorted(self.parts(key)), key=available, default="") for key in keys})
        if ending < 4:
            return False
        on_sale = sum((product.stock_quantity or 0) > 0 for product in self._known.values())
        return ending > min(on_sale // 5, 50)

    async def write(self, changes: Iterable[Change]) -> None:
        by_parent = defaultdict(list)
        for change in sorted(changes, key=lambda change: change.effect == "rises"):
            by_parent[self._known[change.listing.row].parent_id].append(change)
        for parent, group in by_parent.items():
            for batch in batched(group, _BATCH, strict=False):
                await self._write(parent, {change.listing.row: change.on_hand for change in batch})

    async def _write(self, parent: int, figures: dict[int, int]) -> None:
        # A difference keeps a sale that the web shop makes meanwhile. However, two links that both
        # sent differences would overshoot forever.
        absolute = {key: figures[key] for key in figures.keys() & self._contested}
        differences = {
            key: figures[key] - int(self._known[key].stock_quantity or 0)
            for key in figures.keys() - self._contested
        }
        self._contested.update(figures)
        results = await self._shop.write(parent, differences, absolute)
        for key, figure in figures.items():
            self.outdated.discard(key)
            if results.get(key) is None:
                self._omitted[key] = "refused", self._listing(key)
                self.needs_reload = True
                continue
            self._known[key] = replace(self._known[key], stock_quantity=results[key])
            if results[key] == figure:
                self._contested.discard(key)
            else:
                self.outdated.add(key)


def name_of(listing: Listing) -> ProductName:
    return ProductName(listing.row, listing.sku, listing.name)
