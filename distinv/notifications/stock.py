"""Describe the reorder points, shortfalls and overdue orders that are new."""

from datetime import date

from distinv.api.backend import backend_of
from distinv.api.reorder_points import reorder_pages
from distinv.client.client import InventoryClient
from distinv.model import Incoming, Level, Reorder

_HEADINGS = {Reorder: "To reorder", Level: "Shortfalls", Incoming: "Overdue orders"}
_LINES_MAX = 100


async def news(client: InventoryClient, reported: set[object]) -> tuple[list[str], set[object]]:
    """Return the lines for all findings but the `reported` ones, and the keys of all findings."""
    found: dict[object, Reorder | Level | Incoming] = {}
    async for page in reorder_pages(backend_of(client)):
        found |= {("reorder", row.sku, row.location): row for row in page if row.suggested}
    async for level in client.iter_shortfalls():
        found["shortfall", level.sku, level.location] = level
    async for order in client.iter_incoming():
        if order.due is not None and order.due < date.today():
            found["overdue", order.reference, order.due] = order
    lines = []
    for kind, heading in _HEADINGS.items():
        rows = [row for key, row in found.items() if type(row) is kind and key not in reported]
        if rows:
            shown = [await _describe(client, row) for row in rows[:_LINES_MAX]]
            lines += ["", f"{heading} ({len(shown)} of {len(rows):,}):", *shown]
    return lines, set(found)


async def _describe(client: InventoryClient, row: Reorder | Level | Incoming) -> str:
    if isinstance(row, Incoming):
        return f"- {row.reference} for {row.location}: due on {row.due}"
    item = await client.get_item(row.sku)
    label = " ".join([item.sku, *item.name[:60].split()])
    if row.location is not None:
        label += f" at {row.location}"
    if isinstance(row, Level):
        return f"- {label}: {item.from_units(row.shortfall):f} {item.unit} short"
    return f"- {label}: order {item.from_units(row.suggested):f} {item.unit}"
