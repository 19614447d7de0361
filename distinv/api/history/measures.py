"""The unit and scale of an item at some point of the history."""

from typing import NamedTuple

from distinv.inventory.protocol.outcomes import ItemRow


class Measure(NamedTuple):
    unit: str
    scale: int

    @classmethod
    def of(cls, item: ItemRow) -> Measure:
        return cls(item.unit, item.scale)


class PastItem(NamedTuple):
    name: str
    """The item's latest name. For a deleted item, it is not that of a new item with the SKU."""
    measure: Measure
    doubtful_until: int = 0
    """The last seq that may have changed the measure unrecorded, or 0 if the measure is certain."""
    deleted_parts: tuple[str, ...] = ()
    """The parts of a kit that has been deleted since, if they have moved."""
    fixed_components: tuple[tuple[str, int], ...] = ()
    """That kit's components, if only a correction can change them."""
