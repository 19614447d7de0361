"""The units of a sale that have already come back, for the return form."""

from collections import Counter
from collections.abc import Iterable

import anyio

from distinv.api.backend import backend_of
from distinv.api.history.returns import returned_so_far
from distinv.client.client import InventoryClient
from distinv.web.page.booking import Booking

_SEARCH_S = 2.0
"""Time limit for the search, because an item may have moved a million times since the sale."""


async def returned_units(
    client: InventoryClient, sale: Booking, skus: Iterable[str]
) -> Counter[tuple[str, str]] | None:
    """Return the units of `skus` that came back, by SKU and location, or None after a timeout."""
    sold = {(line.sku, line.location or ""): -line.quantity for line in sale.lines}
    with anyio.move_on_after(_SEARCH_S):
        return await returned_so_far(backend_of(client), sale.seq, sold, skus)
    return None
