"""Show quantities as amounts in their item's unit, such as 0.025 kg for 25.

Programs parse the integers, so only a terminal gets amounts in their place. If the output is
redirected, the amounts go to standard error. With `--json`, no unit is looked up.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING

from distinv.cli.output import Amount, print_table, say_aside

if TYPE_CHECKING:
    from distinv.cli.inventory.units import Units
    from distinv.client.client import InventoryClient
    from distinv.model import Item, Line

_QUANTITY_COLUMNS = frozenset(
    {"on_hand", "reserved", "committed", "waiting", "available", "shortfall", "reorder_point"}
    | {"delta", "on_hand_after", "quantity", "fulfilled", "open", "expected", "counted", "variance"}
    | {"incoming", "in_transit", "projected", "uncovered", "received", "outstanding"}
    | {"up_to", "multiple", "suggested"}
)
_NOTES_MAX = 10


async def look_up_units(
    options: argparse.Namespace, client: InventoryClient, *results: object
) -> None:
    """Keep the units of the results' quantities in `options`, where `measured_item` finds them."""
    if options.json:
        return
    from distinv.api.backend import backend_of
    from distinv.cli.inventory.units import Units

    options.units = Units(backend_of(client), getattr(options, "read", "linearizable"))
    await options.units.look_up(results)


def measured_item(options: argparse.Namespace, sku: str, owner: object = None) -> Item | None:
    """Return the item for the quantities of `owner`, unless it is counted in plain pieces."""
    units: Units | None = getattr(options, "units", None)
    if units is None:
        return None
    item = units.item(sku, owner)
    if item is None or (item.unit, item.scale) == ("each", 0):
        return None
    return item


def amount_of(item: Item, quantity: int) -> Amount:
    return Amount(f"{item.from_units(quantity):f} {item.unit}")


def for_output(item: Item | None, quantity: int | None) -> Amount | int | None:
    """Return a quantity in the form for standard output."""
    if item is None or quantity is None or not sys.stdout.isatty():
        return quantity
    return amount_of(item, quantity)


def explain_lines(options: argparse.Namespace, lines: Sequence[Line]) -> None:
    """Say which amounts the integers in a rejection of these lines stand for."""
    for line in lines:
        if item := measured_item(options, line.sku):
            say_aside(f"note: {line.quantity} of {line.sku} is {amount_of(item, line.quantity)}")


def print_quantities(
    columns: Sequence[str],
    rows: Sequence[Sequence[object]],
    items: Sequence[Item | None],
    *,
    title: str = "",
) -> None:
    """Print a table, given the `measured_item` of each row."""
    if sys.stdout.isatty():
        converted = [_with_amounts(columns, row, item) for row, item in zip(rows, items)]
        print_table(columns, converted, title=title)
        return
    print_table(columns, rows, title=title)
    measured = [(row, item) for row, item in zip(rows, items) if item is not None]
    for row, item in measured[:_NOTES_MAX]:
        cells = dict(zip(columns, _with_amounts(columns, row, item)))
        place = f" at {cells['location']}" if "location" in cells else ""
        amounts = [f"{name} {cell}" for name, cell in cells.items() if isinstance(cell, Amount)]
        say_aside(f"note: {item.sku}{place}: {', '.join(amounts)}")
    if len(measured) > _NOTES_MAX:
        say_aside("note: further rows have units too; `distinv items` lists the units and scales")


def _with_amounts(
    columns: Sequence[str], row: Sequence[object], item: Item | None
) -> Sequence[object]:
    if item is None:
        return row
    return [
        amount_of(item, cell) if name in _QUANTITY_COLUMNS and isinstance(cell, int) else cell
        for name, cell in zip(columns, row)
    ]
