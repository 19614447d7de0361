"""The rule for how many units can be sold, which servers and `LiveStock` must apply alike."""

from collections.abc import Callable, Mapping
from typing import Protocol


class _Location(Protocol):
    @property
    def sellable(self) -> bool: ...


class _Level(Protocol):
    on_hand: int
    reserved: int
    committed: int
    waiting: int


def sellable_units(
    sku: str, locations: Mapping[str, _Location], level_at: Callable[[str, str], _Level], keep: int
) -> int:
    """Sum an item's available units at the sellable `locations`, leaving `keep` at each."""
    total = 0
    for name in locations:
        if locations[name].sellable:
            level = level_at(sku, name)
            available = level.on_hand - level.reserved - level.committed - level.waiting
            if available > keep:
                total += available - keep
    return total
