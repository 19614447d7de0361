"""Iteration over all pages of a query.

A cursor names the last row that was read, so a change between two pages neither skips nor repeats
another row. Lists in order of creation also need a fixed end, or a loop that adds a row for each
row would never finish.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from typing import TYPE_CHECKING, Any, Generic, Self, TypeAlias, TypeVar

from attrs import evolve

from distinv.api import query_builders
from distinv.api.query_builders import PreparedQuery
from distinv.inventory.protocol.queries import LedgerQuery, ReservationsQuery
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import Count, Cursor, Page

if TYPE_CHECKING:  # `backend` imports this module.
    from distinv.api.backend import Backend

T = TypeVar("T")

QueryAfter: TypeAlias = Callable[[Cursor | None], PreparedQuery[Page[T]]]
Ends: TypeAlias = dict[int, int]
"""The last seq or reservation id of an iteration in each partition, by `id_offset`."""

PAGE_ROWS = LIMITS.page_rows


class AsyncStream(Generic[T]):
    """An async iterator over values that arrive in batches. It does not need to be closed."""

    def __init__(self, more: Callable[[], Awaitable[Iterable[T] | None]]) -> None:
        """Create the iterator. The function `more` must return the next batch, or None at the
        end.
        """
        self._more = more
        self._ready: deque[T] = deque()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        while not self._ready:
            part = await self._more()
            if part is None:
                raise StopAsyncIteration
            self._ready.extend(part)
        return self._ready.popleft()


def pages(backend: Backend, build: Callable[..., PreparedQuery[Page[T]]]) -> AsyncStream[Page[T]]:
    """Iterate over the pages of a query. `build` must accept the keywords `after` and `limit`."""
    page: Page[T] | None = None
    ends: Ends = {}

    async def more() -> list[Page[T]] | None:
        nonlocal page
        if page is not None and page.next is None:
            return None
        cursor = None if page is None else page.next
        page = await backend.query_page(lambda at: build(after=at, limit=PAGE_ROWS), cursor, ends)
        return [page]

    return AsyncStream(more)


def rows(backend: Backend, build: Callable[..., PreparedQuery[Page[T]]]) -> AsyncStream[T]:
    """Iterate over the rows of all `pages`. After an error, the iterator retries the same page."""
    remaining = pages(backend, build)
    found: list[T] = []

    async def more() -> list[T] | None:
        nonlocal found
        async for page in remaining:
            found += page
            # No query returns the newest stocktake. There are few, so read them all first.
            if found and not isinstance(found[0], Count):
                break
        batch, found = found, []
        return batch or None

    return AsyncStream(more)


async def read_page(
    run: Callable[[PreparedQuery[Page[Any]]], Awaitable[Page[Any]]],
    prepared: PreparedQuery[Page[T]],
    ends: Ends | None,
    id_offset: int = 0,
) -> Page[T]:
    """Read a page from one cluster, without the rows appended since the iteration's first page.

    `ends` is None outside an iteration. `id_offset` is the number that a partition adds to the ids
    of its reservations, but not to its cursors.
    """
    page, query = await run(prepared), prepared.query
    if ends is None or not isinstance(query, LedgerQuery | ReservationsQuery):
        return page
    cursor: Any = page.next
    if isinstance(query, LedgerQuery):
        end = ends.setdefault(id_offset, page.as_of)
        kept, reached = [row for row in page if row.seq <= end], cursor and cursor[0]
    else:
        if id_offset not in ends:
            last: Any = max([row.id - id_offset for row in page], default=0)
            if cursor is not None:
                newest = query_builders.list_reservations(
                    limit=1, newest_first=True, **prepared.options
                )
                last = (await run(newest)).next or last
            ends[id_offset] = last
        end = ends[id_offset]
        kept, reached = [row for row in page if row.id - id_offset <= end], cursor
    is_over = cursor is not None and reached > end and not query.newest_first
    return evolve(page, items=tuple(kept), next=None if is_over else cursor)
