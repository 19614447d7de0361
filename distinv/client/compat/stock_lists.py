"""The lists of a new `StockCopy` that only earlier releases need.

Tills of release 0.7 make claims. Servers before release 0.5 cannot list reorder points alone.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from typing import Any

from distinv.api import paging, query_builders
from distinv.api.query_builders import PreparedQuery
from distinv.api.stock_copy import StockCopy
from distinv.client.follower_pages import FollowerPages
from distinv.errors import InvalidRequest, VersionMismatch
from distinv.inventory.protocol.outcomes import ReservationRow
from distinv.model import LowStock, Page, ReservationState

_SUMMED_ROWS = 250
"""Size of a page for which an older server adds up the levels of every item."""


async def read_claims(
    pages: FollowerPages,
    copy: StockCopy,
    states: Iterable[ReservationState] = ("committed", "waiting"),
) -> None:
    """Add the claims of tills to a copy. This lists every reservation in the given states."""
    for state in states:
        await pages.read(partial(_reservations_after, state), copy.till_claims.update)


def _reservations_after(
    state: ReservationState, cursor: Any
) -> PreparedQuery[Page[ReservationRow]]:
    query = query_builders.list_reservations(state, after=cursor, limit=paging.PAGE_ROWS).query
    return PreparedQuery(query, lambda answer: Page(answer.reservations, answer.next, answer.seq))


async def read_summed_reorder_points(pages: FollowerPages, copy: StockCopy) -> None:
    """Read the reorder points from the lists that also add up the stock."""

    def add(page: Page[LowStock]) -> None:
        for row in page:
            if row.reorder_point is not None:
                copy.reorder_points[row.sku] = row.reorder_point

    with suppress(InvalidRequest, VersionMismatch):  # The query needs protocol 3.
        await pages.read(partial(query_builders.list_reorder_points, "", limit=_SUMMED_ROWS), add)
        return
    await pages.read(partial(query_builders.list_low_stock, "", limit=_SUMMED_ROWS), add)
