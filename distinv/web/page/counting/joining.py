"""Reading and choosing a stocktake, so that everybody at a location counts in the same one."""

from collections.abc import Collection
from typing import Any

from distinv import calls
from distinv.api.backend import backend_of
from distinv.api.history.counts import latest_counts
from distinv.api.history.line_parts import BOOKED
from distinv.api.history.stocktake_copies import StocktakeCopy
from distinv.inventory.protocol.rules import ABANDONED_AFTER_US, LIMITS
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.visit import READ_TIMEOUT_S, Visit


async def read_stocktake(visit: Visit, number: int, timeout: float | None = None) -> StocktakeCopy:
    """Return a stocktake as it is now, without reading all of its lines again."""
    copies = visit.shared.open_stocktakes
    return await copies.read(backend_of(visit.client), visit.stock.copy.cluster, number, timeout)


def is_old(visit: Visit, entered_us: int) -> bool:
    """Return whether an entry is so old that somebody may have stopped counting halfway."""
    return visit.clock.now_us() - entered_us >= ABANDONED_AFTER_US


async def _open_at(visit: Visit, location: str) -> list[int]:
    """Return the ids of the location's open stocktakes, newest first.

    Read only those that are needed, because each costs the history since its opening.
    """
    numbers = []
    async for count in visit.client.iter_counts(timeout=READ_TIMEOUT_S):
        if count.state == "open" and count.location == location:
            numbers.append(count.id)
    return numbers[::-1]


async def with_room(visit: Visit, location: str, lines: int = 1) -> StocktakeCopy | None:
    """Return the location's newest open stocktake that can take more lines."""
    for number in await _open_at(visit, location):
        stocktake = await read_stocktake(visit, number, READ_TIMEOUT_S)
        if len(stocktake.lines) + lines <= LIMITS.lines_per_command:
            return stocktake
    return None


async def join(
    visit: Visit, location: str, lines: int = 1, key: str | None = None
) -> StocktakeCopy:
    """Return an open stocktake of the location that can take more lines, or else open one."""
    if stocktake := await with_room(visit, location, lines):
        return stocktake
    opened = await visit.client.open_count(location=location, idempotency_key=key)
    return await read_stocktake(visit, opened.id)


async def continuation(
    visit: Visit, refusing: StocktakeCopy, skus: Collection[str]
) -> tuple[StocktakeCopy, list[calls.Call[Any]]]:
    """Return the stocktake for an entry that another has refused, and the calls that precede it.

    If `refusing` has booked a figure for an item, the entry alone would replace it. The calls
    therefore copy that figure. Raises FormError if the item has a newer count.
    """
    _ = visit.language
    location = refusing.header.location
    target = await _counting(visit, location, skus)
    note = f"stocktake {refusing.header.id}"
    booked = []
    if refusing.count(with_lines=False).state == "applied":
        uncopied = [sku for sku in skus if not _has_copy(target, sku, note)]
        booked = [refusing.lines[sku] for sku in uncopied if sku in refusing.lines]
    levels = [(line.sku, location) for line in booked]
    latest = await latest_counts(backend_of(visit.client), levels)
    for line in booked:
        count = latest.get((line.sku, location))
        # Applying gave the stocktake its last version.
        is_latest = count is not None and count.applied_seq == refusing.header.version
        if not is_latest or (target and line.sku in target.lines):
            raise FormError(_("Not counted: this item has a newer count. Count all of it again."))
    target = target or await join(visit, location, len(skus))
    copies: list[calls.Call[Any]] = [
        calls.record_count(
            target.header.id,
            {line.sku: line.counted},
            add=True,
            reason=BOOKED,
            note=note,
            occurred_at=line.counted_at,
        )
        for line in booked
    ]
    return target, copies


async def _counting(visit: Visit, location: str, skus: Collection[str]) -> StocktakeCopy | None:
    """Return the open stocktake that has a line in force for one of the items."""
    for number in await _open_at(visit, location):
        stocktake = await read_stocktake(visit, number, READ_TIMEOUT_S)
        lines = [stocktake.lines[sku] for sku in skus if sku in stocktake.lines]
        if any(not line.superseded for line in lines):
            return stocktake
    return None


def _has_copy(stocktake: StocktakeCopy | None, sku: str, note: str) -> bool:
    """Return whether an earlier entry has already copied the booked figure."""
    if stocktake is None or sku not in stocktake.parts:
        return False
    return any(part.note == note for part in stocktake.parts[sku].parts)
