"""The units of a sale that have already come back.

No query reports them. However, each reversal records the sale's new totals in the history, and so
does the undo of a reversal. The newest such record therefore has the answer.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from functools import partial

from distinv.api import paging, query_builders
from distinv.api.backend import Backend
from distinv.api.history.commands import PastEffect
from distinv.api.history.reading import read_command


async def returned_so_far(
    backend: Backend, sale_seq: int, sold: Mapping[tuple[str, str], int], skus: Iterable[str]
) -> Counter[tuple[str, str]]:
    """Return the `sold` units that came back, by SKU and location. Only `skus` are up to date.

    This may read all entries of those items since the sale.
    """
    returned: Counter[tuple[str, str]] = Counter()
    newest_seq = sale_seq
    for sku in skus:
        listing = partial(query_builders.ledger, sku=sku, since=newest_seq + 1, newest_first=True)
        async for entry in paging.rows(backend, listing):
            if entry.kind != "reverse":
                continue
            reversal = await _last_reversal_in(backend, entry.seq, sale_seq)
            if reversal is not None:
                returned = Counter(
                    sold if reversal.completes_reversal else reversal.reversed_so_far
                )
                newest_seq = entry.seq
                break
    return returned


async def _last_reversal_in(backend: Backend, seq: int, sale_seq: int) -> PastEffect | None:
    """Return the last effect at `seq` that concerns a sale. A command can have several."""
    command = await read_command(backend, seq)
    if command is None:
        return None
    for effect in reversed(command.effects):
        if effect.reverses == sale_seq:
            return effect
    return None
