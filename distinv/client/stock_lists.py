"""The lists that fill a new `StockCopy`.

Levels and reorder points stay in their wire format, because there can be a million of them.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import Any

from distinv.api import paging, query_builders
from distinv.api.query_builders import PreparedQuery
from distinv.api.reorder_points import thresholds_after
from distinv.api.stock_copy import StockCopy
from distinv.client.compat.stock_lists import read_claims, read_summed_reorder_points
from distinv.client.follower_pages import FollowerPages
from distinv.errors import InvalidRequest, VersionMismatch
from distinv.inventory.protocol.outcomes import LevelRow
from distinv.inventory.protocol.queries import LevelListQuery
from distinv.model import Page, ReservationState


async def read_lists(pages: FollowerPages, copy: StockCopy, *, with_claims: bool) -> None:
    """Add all items, levels and reorder points to a copy, and optionally the claims of tills."""
    # A state that no level has is not listed. Claims that enter it later are in the history.
    states: set[ReservationState] = set()

    def add_levels(page: Page[LevelRow]) -> None:
        copy.add_levels(page)
        if any(row.waiting for row in page):
            states.add("waiting")
        if any(row.committed for row in page):
            states.add("committed")

    await pages.read(partial(query_builders.list_items, "", limit=paging.PAGE_ROWS), copy.add_items)
    if with_claims:
        await pages.read(_levels_after, add_levels)
        await read_claims(pages, copy, sorted(states))
        copy.has_all_claims = True
    else:
        await pages.read(_levels_after, copy.add_levels)
    await _read_reorder_points(pages, copy)


async def _read_reorder_points(pages: FollowerPages, copy: StockCopy) -> None:
    """Read the reorder points with the best query that the servers know."""
    with suppress(InvalidRequest, VersionMismatch):  # The query needs protocol 5.
        await pages.read(thresholds_after, copy.reorder_points.update)
        return
    await read_summed_reorder_points(pages, copy)


def _levels_after(cursor: Any) -> PreparedQuery[Page[LevelRow]]:
    query = LevelListQuery("", None, None, cursor, paging.PAGE_ROWS)
    return PreparedQuery(query, lambda answer: Page(answer.levels, answer.next, answer.seq))
