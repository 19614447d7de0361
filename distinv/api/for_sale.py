"""The figure that a web shop may offer of an item, and the changes of these figures."""

from collections import OrderedDict
from collections.abc import Collection, Sequence

from distinv.api import query_builders
from distinv.api.stock_copy import StockCopy
from distinv.inventory.protocol.kits import whole_kits
from distinv.inventory.protocol.queries import SellableQuery
from distinv.model import Item, Level

_ITEMS_PER_UPDATE = 500  # A whole catalog would block the event loop, which may also run a server.


def units_for_sale(
    stock: StockCopy, item: Item, locations: Collection[str] | None = None, keep: int = 0
) -> int:
    """Return the amount that can be sold from these locations, or from all, rounded down."""

    def units_of(sku: str) -> int:
        total = 0
        for name in stock.locations_of(sku):
            if stock.is_sellable(name) and (locations is None or name in locations):
                units = unclaimed_units(stock.level(sku, name))
                # Orders for 5 mugs at a location that has 3 will take the other 2 from elsewhere.
                total += units if units < 0 else max(0, units - keep)
        return max(0, total)

    if item.components:
        return whole_kits(tuple(item.components.items()), units_of)
    return int(item.from_units(units_of(item.sku)))


def unclaimed_units(level: Level) -> int:
    """Return the available units, or as a negative number those that sales and orders lack."""
    claimed = level.reserved + level.committed + level.waiting
    return level.on_hand - level.shortfall - claimed


class FigureChanges:
    """The figures that one reader of `for_sale` has yet to get. Only the copy's loop may use it."""

    def __init__(self, locations: Sequence[str] | None, keep: int) -> None:
        query = query_builders.sellable([], locations=locations, keep=keep).query
        assert isinstance(query, SellableQuery)
        self.query = query  # Never sent, but it holds the validated arguments.
        self.is_first = True
        self.is_ready = False  # Whether there is a value whose figures are all of one moment.
        self.outdated: OrderedDict[str, None] = OrderedDict()  # The SKUs to compute again.
        self._taken: dict[str, int] = {}
        self._differing: dict[str, int | None] = {}  # A deleted item has None.
        self._kits_by_part: dict[str, dict[str, None]] = {}

    def update(self, stock: StockCopy) -> None:
        """Compute some of the outdated figures."""
        if self not in stock.outdated_by_reader:  # The copy is new, or a location has changed.
            stock.outdated_by_reader[self] = self.outdated
            self.outdated |= dict.fromkeys([*stock.items, *self._taken, *self._differing])
        for _ in range(_ITEMS_PER_UPDATE):
            if not self.outdated:
                break
            sku, _none = self.outdated.popitem(last=False)
            self.outdated |= self._kits_by_part.pop(sku, {})  # Current kits are added again below.
            figure = None
            if (item := stock.items.get(sku)) is not None:
                figure = units_for_sale(stock, item, self.query.locations, self.query.keep)
                for part in item.components:
                    self._kits_by_part.setdefault(part, {})[sku] = None
            self._differing[sku] = figure
            if figure == self._taken.get(sku):
                del self._differing[sku]
        self.is_ready = not self.outdated and (self.is_first or bool(self._differing))

    def take(self) -> list[dict[str, int]]:
        """Return a batch for `AsyncStream`: the next value if it is ready, or else nothing."""
        if not self.is_ready:
            return []
        figures = {sku: figure or 0 for sku, figure in self._differing.items()}
        self._taken |= figures
        for sku, figure in self._differing.items():
            if figure is None:
                del self._taken[sku]
        self._differing.clear()
        self.is_first = self.is_ready = False
        return [figures]
