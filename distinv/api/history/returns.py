"""The units of a sale that have already come back.

No query reports them. However, each reversal records the sale's new totals in the history, and so
does the undo of a reversal. The newest such record therefore has the answer.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from functools import partial
from itertools import batched

from distinv.api.backend import WINDOW, Backend
from distinv.api.history.commands import PastEffect
from distinv.api.history.entries import search_each
from distinv.api.history.reading import read_command


async def returned_so_far(
    backend: Backend, sale_seq: int, sold: Mapping[tuple[str, str], int], skus: Iterable[str]
) -> Counter[tuple[str, str]]:
    """Return the `sold` units that came back, by SKU and location. Only `skus` are up to date.

    This reads all entries of those items since the sale.
    """
    searches = [{"sku": sku, "since": sale_seq + 1} for sku in skus]
    entries = await search_each(backend, searches, "reverse")
    seqs = sorted({entry.seq for entry in entries}, reverse=True)
    read = partial(_last_reversal_in, sale_seq=sale_seq)
    for window in batched(seqs, WINDOW):
        for reversal in await backend.run_each(read, window):
            if reversal is not None:
                return Counter(sold if reversal.completes_reversal else reversal.reversed_so_far)
    return Counter()


async def _last_reversal_in(backend: Backend, seq: int, sale_seq: int) -> PastEffect | None:
    """Return the last effect at `seq` that concerns a sale. A command can have several."""
    command = await read_command(backend, seq)
    if command is None:
        return None
    for effect in reversed(command.effects):
        if effect.reverses == sale_seq:
            return effect
    return None
