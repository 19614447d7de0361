"""List the reorder points alone. The public list also adds up every item's stock."""

from collections.abc import AsyncIterator
from functools import partial
from typing import Any

from distinv.api import paging, query_builders
from distinv.api.backend import Backend
from distinv.api.query_builders import PreparedQuery
from distinv.inventory.protocol.queries import ReorderPointsQuery, ThresholdsQuery
from distinv.inventory.protocol.query_results import LowStocks
from distinv.model import TRANSIT, Page, Reorder


async def reorder_point_pages(backend: Backend) -> AsyncIterator[Page[tuple[str, int]]]:
    """Yield all SKUs with their reorder points."""
    # A partitioned client does not merge the results of the cheap query.
    query_after = _summed_points_after if backend.is_partitioned else thresholds_after
    cursor = None
    while True:
        page = await backend.query(query_after(cursor))
        yield page
        cursor = page.next
        if cursor is None:
            return


async def reorder_pages(backend: Backend) -> AsyncIterator[Page[Reorder]]:
    """Yield the reorder points of whole items and of each location, with their terms."""
    locations = await backend.query(query_builders.list_locations())
    for name in None, *[each.name for each in locations if each.name != TRANSIT]:
        listing = partial(query_builders.list_reorders, location=name)
        async for page in paging.pages(backend, listing):
            yield page


def thresholds_after(cursor: Any) -> PreparedQuery[Page[tuple[str, int]]]:
    query = ThresholdsQuery(cursor, paging.PAGE_ROWS)
    return PreparedQuery(query, lambda answer: Page(answer.points, answer.next, answer.seq))


def _summed_points_after(cursor: Any) -> PreparedQuery[Page[tuple[str, int]]]:
    def read(answer: LowStocks) -> Page[tuple[str, int]]:
        points = tuple((row.sku, row.reorder_point) for row in answer.rows)
        return Page(points, answer.next, answer.seq)

    return PreparedQuery(ReorderPointsQuery("", cursor, paging.PAGE_ROWS), read)
