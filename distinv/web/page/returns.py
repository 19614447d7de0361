"""The units of a sale that have already come back, for the return form.

No query reports them. However, each reversal records the sale's new totals in the history, and so
does the undo of a reversal. The newest such record therefore has the answer.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

import anyio

from distinv.api.backend import backend_of
from distinv.api.query_builders import command_at
from distinv.client.client import InventoryClient
from distinv.inventory.protocol.compatibility import effects_of
from distinv.inventory.protocol.history import PartlyReversed, Reversed
from distinv.web.page.booking import Booking

_SEARCH_S = 2.0
"""Time limit for the search, because an item may have moved a million times since the sale."""


async def returned_units(
    client: InventoryClient, sale: Booking, skus: Iterable[str]
) -> Counter[tuple[str, str]] | None:
    """Return the units of `skus` that came back, by SKU and location, or None after a timeout."""
    returned: Counter[tuple[str, str]] = Counter()
    newest_seq = sale.seq
    with anyio.move_on_after(_SEARCH_S):
        for sku in skus:
            async for entry in client.iter_ledger(sku=sku, since=newest_seq + 1, newest_first=True):
                if entry.kind != "reverse":
                    continue
                totals = await _totals_recorded_by(client, entry.seq, sale)
                if totals is not None:
                    returned = totals
                    newest_seq = entry.seq
                    break
        return returned
    return None


async def _totals_recorded_by(
    client: InventoryClient, seq: int, sale: Booking
) -> Counter[tuple[str, str]] | None:
    """Return the sale's totals after the reversal at `seq`, or None if it concerns another sale."""
    history = await backend_of(client).query(command_at(seq))
    subjects = [effect.subject for row in history.rows for effect in effects_of(row)]
    for subject in reversed(subjects):  # One command can contain several returns.
        if isinstance(subject, Reversed) and subject.seq == sale.seq:
            return Counter({(line.sku, line.location or ""): -line.quantity for line in sale.lines})
        if isinstance(subject, PartlyReversed) and subject.seq == sale.seq:
            return Counter({(sku, location): units for sku, location, units in subject.lines})
    return None
