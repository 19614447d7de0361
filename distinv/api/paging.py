"""Iteration over all pages of a query.

A cursor names the last row that was read, so a change between two pages neither skips nor repeats
another row. Lists in order of creation also need a fixed end, or a loop that adds a row for each
row would never finish.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from typing import TYPE_CHECKING, Any, Self, TypeAlias

from attrs import evolve

from distinv.api import query_builders
from distinv.api.query_builders import PreparedQuery, ReadOptions
from distinv.inventory.protocol.queries import LedgerQuery, ReservationsQuery
from distinv.inventory.protocol.rules import LIMITS
from distinv.model import Count, Cursor, Page

if TYPE_CHECKING:  # `backend` imports this module.
    from distinv.api.backend import Backend


type QueryAfter[T] = Callable[[Cursor | None], PreparedQuery[Page[T]]]
Ends: TypeAlias = dict[int, int]
"""The last seq or reservation id of an iteration in each partition, by `id_offset`."""
RunQuery: TypeAlias = Callable[[PreparedQuery[Page[Any]]], Awaitable[Page[Any]]]

PAGE_ROWS = LIMITS.page_rows


class AsyncStream[T]:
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

    def take_ready(self) -> list[T]:
        """Remove and return the values that have already arrived."""
        ready = list(self._ready)
        self._ready.clear()
        return ready


def follow[T](
    fetch: Callable[[Any], Awaitable[Page[T]]], after: Cursor | None = None
) -> AsyncStream[Page[T]]:
    """Iterate over the pages that `fetch` returns for each cursor, without a fixed end."""
    has_ended = False

    async def more() -> list[Page[T]] | None:
        nonlocal after, has_ended
        if has_ended:
            return None
        page = await fetch(after)
        after = page.next
        has_ended = after is None
        return [page]

    return AsyncStream(more)


def pages[T](
    backend: Backend, build: Callable[..., PreparedQuery[Page[T]]]
) -> AsyncStream[Page[T]]:
    """Iterate over the pages of a query. `build` must accept the keywords `after` and `limit`."""
    ends: Ends = {}

    def query_after(cursor: Cursor | None) -> PreparedQuery[Page[T]]:
        return build(after=cursor, limit=PAGE_ROWS)

    return follow(lambda cursor: backend.query_page(query_after, cursor, ends))


def rows[T](backend: Backend, build: Callable[..., PreparedQuery[Page[T]]]) -> AsyncStream[T]:
    """Iterate over the rows of all `pages`. After an error, the iterator retries the same page."""
    remaining = pages(backend, build)
    found: list[T] = []

    async def more() -> list[T] | None:
        nonlocal found
        async for page in remaining:
            found += page
            if not found:
                continue  # A page before the last can be empty.
            # No query returns the newest stocktake, which would fix the end of the iteration.
            # There are few, so read them all first.
            if not isinstance(found[0], Count):
                break
        batch = found
        found = []
        return batch or None

    return AsyncStream(more)


async def read_page[T](
    run: RunQuery,
    prepared: PreparedQuery[Page[T]],
    ends: Ends | None,
    id_offset: int = 0,
) -> Page[T]:
    """Read a page from one cluster, without the rows appended since the iteration's first page.

    `ends` is None outside an iteration. `id_offset` is the number that a partition adds to the ids
    of its reservations, but not to its cursors.
    """
    page = await run(prepared)
    query = prepared.query
    if ends is None:
        return page
    if isinstance(query, LedgerQuery):
        last_seq = ends.setdefault(id_offset, page.as_of)
        return _ledger_up_to(page, last_seq, newest_first=query.newest_first)
    if isinstance(query, ReservationsQuery):
        if id_offset not in ends:
            ends[id_offset] = await _newest_reservation(run, prepared.options, page, id_offset)
        last_id = ends[id_offset]
        return _reservations_up_to(page, last_id, id_offset, newest_first=query.newest_first)
    return page  # The other lists are not cut off.


def _ledger_up_to(page: Page[Any], last_seq: int, *, newest_first: bool) -> Page[Any]:
    """Drop the entries after `last_seq`, and end the iteration once it has passed that seq."""
    entries = tuple(entry for entry in page if entry.seq <= last_seq)
    cursor: Any = page.next
    if cursor is not None and not newest_first:
        seq_reached = cursor[0]
        # A cursor at `last_seq` itself is not the end: that command may have more entries.
        if seq_reached > last_seq:
            cursor = None
    return evolve(page, items=entries, next=cursor)


def _reservations_up_to(
    page: Page[Any], last_id: int, id_offset: int, *, newest_first: bool
) -> Page[Any]:
    """Drop the reservations after `last_id`, and end the iteration once it has passed that id."""
    reservations = tuple(row for row in page if row.id - id_offset <= last_id)
    cursor: Any = page.next
    if cursor is not None and not newest_first and cursor > last_id:
        cursor = None
    return evolve(page, items=reservations, next=cursor)


async def _newest_reservation(
    run: RunQuery, options: ReadOptions, first_page: Page[Any], id_offset: int
) -> int:
    """Return the id, without `id_offset`, at which an iteration over reservations must end."""
    last_on_page: int = max([row.id - id_offset for row in first_page], default=0)
    if first_page.next is None:
        return last_on_page  # There is no second page, so save the query.
    newest = await run(query_builders.list_reservations(limit=1, newest_first=True, **options))
    newest_id: Any = newest.next  # The cursor is the id of the page's only row.
    return newest_id or last_on_page
