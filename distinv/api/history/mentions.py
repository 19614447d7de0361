"""The items and locations that a command has used, edited or referred to."""

from collections.abc import Iterator
from typing import NamedTuple

from distinv.api.history.commands import PastEffect
from distinv.inventory.protocol.incoming import ALL_LOCATIONS, ReorderRule


class Subject(NamedTuple):
    kind: str
    """Either "item" or "location"."""
    name: str

    def __str__(self) -> str:
        return f"{self.kind} {self.name!r}"


def mentioned_by(effect: PastEffect) -> Iterator[Subject]:
    for line in effect.lines:
        yield Subject("item", line.sku)
        yield Subject("location", line.location)
    if effect.item is not None:
        yield Subject("item", effect.item.sku)
        yield from (Subject("item", part) for part, _ in effect.item.components)
    if effect.location is not None:
        yield Subject("location", effect.location.name)
    if effect.reorder_point is not None:
        yield Subject("item", effect.reorder_point[0])
    if isinstance(effect.subject, ReorderRule) and effect.subject.location != ALL_LOCATIONS:
        yield Subject("item", effect.subject.sku)
        yield Subject("location", effect.subject.location)
    if effect.stocktake is not None:
        yield Subject("location", effect.stocktake.location)
        yield from (Subject("item", line.sku) for line in effect.stocktake.lines)
