"""The check and the texts that belong to the option `happened` of an import or an undo."""

from collections.abc import Mapping, Sequence

from distinv._util.messages import Message, join_messages
from distinv.api.backend import Backend
from distinv.model import Item, Line

_SHORTFALLS_SHOWN = 10


def can_report(backend: Backend) -> bool:
    """Return whether an import can take `happened`."""
    return not backend.is_partitioned


def new_shortfalls(growth: Mapping[tuple[str, str], int]) -> tuple[Line, ...]:
    """Return the shortfalls that have grown, the largest first, where a typo is easiest to spot."""
    lines = [Line(sku, units, location) for (sku, location), units in growth.items() if units > 0]
    return tuple(sorted(lines, key=lambda line: (-line.quantity, line.sku, line.location)))


def in_unit(quantity: int, item: Item | None) -> str:
    """Return a quantity as text, such as "1.5 kg". An item without decimals need not be given."""
    return f"{item.from_units(quantity):f} {item.unit}" if item and item.scale else str(quantity)


def shortfall_note(shortfalls: Sequence[Line], items: Mapping[str, Item]) -> Message:
    """Name the first of the new shortfalls."""
    shown = [
        Message(
            "{quantity} of {sku!r} at {location!r}",
            quantity=in_unit(line.quantity, items.get(line.sku)),
            sku=line.sku,
            location=line.location,
        )
        for line in shortfalls[:_SHORTFALLS_SHOWN]
    ]
    levels = join_messages(", ", shown)
    if len(shortfalls) > len(shown):
        levels = Message("{example} ({count} levels in all)", example=levels, count=len(shortfalls))
    return Message(
        "new shortfalls: {levels}; check for typing errors and for deliveries that are not booked",
        levels=levels,
    )
