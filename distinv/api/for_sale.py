"""The figure that a web shop may offer of an item, and the changes of these figures."""

from collections.abc import Collection, Sequence

from distinv.api import query_builders
from distinv.api.stock_copy import StockCopy
from distinv.inventory.protocol.kits import whole_kits
from distinv.inventory.protocol.queries import SellableQuery
from distinv.model import Item, Level

_ITEMS_PER_UPDATE = 500
"""A whole catalog would block the event loop, which may also run a server."""


def units_for_sale(
    stock: StockCopy, item: Item, locations: Collection[str] | None = None, keep: int = 0
) -> int:
    """Return the amount that can be sold from these locations, or from all, rounded down."""
    if item.components:
        parts = tuple(item.components.items())
        return whole_kits(parts, lambda part: _sellable_units(stock, part, locations, keep))
    return int(item.from_units(_sellable_units(stock, item.sku, locations, keep)))


def _sellable_units(
    stock: StockCopy, sku: str, locations: Collection[str] | None, keep: int
) -> int:
    total = 0
    for name in stock.locations_of(sku):
        if stock.is_sellable(name) and (locations is None or name in locations):
            units = unclaimed_units(stock.level(sku, name))
            # Orders for 5 mugs at a location that has 3 will take the other 2 from another one.
            total += units if units < 0 else max(0, units - keep)
    return max(0, total)


def unclaimed_units(level: Level) -> int:
    """Return the available units, or as a negative number those that sales and orders lack."""
    claimed = level.reserved + level.committed + level.waiting
    return level.on_hand - level.shortfall - claimed


class FigureChanges:
    """The figures that one reader of `for_sale` has yet to get. Only the copy's loop may use it."""

    def __init__(self, locations: Sequence[str] | None, keep: int) -> None:
        # The client's builder validates these arguments, so that both accept the same values.
        query = query_builders.sellable([], locations=locations, keep=keep).query
        assert isinstance(query, SellableQuery)
        self.locations = query.locations
        self._keep = query.keep
        self.is_first = True
        self._has_stock = False
        self._taken: dict[str, int] = {}
        self._differing: dict[str, int | None] = {}
        """The figures that differ from those in `_taken`. A deleted item has None."""
        self.outdated: dict[str, None] = {}
        """The SKUs whose figures must be computed again."""
        self._kits_by_part: dict[str, set[str]] = {}
        """May include former kits of a part, which only cost a needless computation."""

    def update(self, stock: StockCopy) -> None:
        """Note the changes of the stock, and compute some of the outdated figures."""
        self._has_stock = True
        changed = stock.take_changed_skus(self)
        if changed is None:
            changed = [*stock.items, *self._taken, *self._differing]
        for sku in changed:
            self.outdated[sku] = None
            for kit in self._kits_by_part.get(sku, ()):
                self.outdated[kit] = None
        for _ in range(min(len(self.outdated), _ITEMS_PER_UPDATE)):
            sku, _none = self.outdated.popitem()
            self._compute(stock, sku)

    def _compute(self, stock: StockCopy, sku: str) -> None:
        figure = None
        if (item := stock.items.get(sku)) is not None:
            figure = units_for_sale(stock, item, self.locations, self._keep)
            for part in item.components:
                self._kits_by_part.setdefault(part, set()).add(sku)
        if figure == self._taken.get(sku):
            self._differing.pop(sku, None)
        else:
            self._differing[sku] = figure

    @property
    def is_ready(self) -> bool:
        """Whether there is a value to take, whose figures are all of the same moment."""
        is_complete = self._has_stock and not self.outdated
        return is_complete and (self.is_first or bool(self._differing))

    def take(self) -> list[dict[str, int]]:
        """Return a batch for `AsyncStream`: the next value if it is ready, or else nothing."""
        if not self.is_ready:
            return []
        figures = {}
        for sku, figure in sorted(self._differing.items()):
            figures[sku] = figure or 0
            if figure is None:
                del self._taken[sku]
            else:
                self._taken[sku] = figure
        self._differing.clear()
        self.is_first = False
        return [figures]
