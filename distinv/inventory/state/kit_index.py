"""The kits of the catalog, which are kept in memory so that a sale need not read its items first.

The index is derived from the items when a store is opened, and is not replicated.
"""

from collections.abc import Callable, Collection

from distinv.errors import StoreDamaged
from distinv.inventory.database.contents import Database
from distinv.inventory.database.damage import is_damage
from distinv.inventory.protocol.kits import Components
from distinv.inventory.state.cells import ItemCell
from distinv.inventory.state.item_rows import stored_kits


class KitIndex:
    def __init__(self, find_item: Callable[[str], ItemCell | None]) -> None:
        self._find_item = find_item
        self._components: dict[str, Components] = {}
        self._kits_by_part: dict[str, set[str]] = {}
        self._damage = ""
        """The damage that has kept the index from being complete, if any."""
        self.may_have_kits = False

    def load(self, database: Database) -> None:
        """Read the kits. A store with damaged items must still sell the others."""
        try:
            items = stored_kits(database)
        except Exception as error:
            if not is_damage(error):
                raise
            self._damage = str(error)
            self.may_have_kits = True
            return
        for item in items:
            self.put(item.sku, item.components)

    def put(self, sku: str, components: Components) -> None:
        """Record an item's components, which are empty for an ordinary or a deleted item."""
        for part, _ in self._components.pop(sku, ()):
            self._kits_by_part[part].remove(sku)
            if not self._kits_by_part[part]:
                del self._kits_by_part[part]
        if components:
            self._components[sku] = components
            self.may_have_kits = True
        for part, _ in components:
            self._kits_by_part.setdefault(part, set()).add(sku)

    def components_of(self, sku: str) -> Components:
        """Return the components of a kit, and none for any other SKU."""
        if not self._damage:
            return self._components.get(sku, ())
        item = self._find_item(sku)
        return () if item is None else item.components

    def containing(self, part: str) -> Collection[str]:
        """Return the kits that have a part, in no defined order. Raises StoreDamaged."""
        if self._damage:
            raise StoreDamaged(f"the store is damaged: its kits cannot be listed ({self._damage})")
        return self._kits_by_part.get(part, ())
