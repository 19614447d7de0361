"""Reading many lists at once, such as the ledger of each SKU of a sale."""

from collections.abc import Callable, Iterable
from functools import partial

from attrs import Factory, evolve, frozen

from distinv.api.backend import WINDOW, Backend
from distinv.api.paging import PAGE_ROWS, AsyncStream, Ends
from distinv.api.query_builders import PreparedQuery
from distinv.model import Cursor, Page

_ROWS_UNDER_WAY = 4 * PAGE_ROWS
"""The most entries that concurrent searches request, so that their replies fit a slow line."""


def page_rows_for(searches: int) -> int:
    """Return the size of the ledger pages for a number of searches that share `run_each`."""
    return min(PAGE_ROWS, _ROWS_UNDER_WAY // min(searches, WINDOW))


@frozen
class _Position[T]:
    """The place at which one list continues."""

    number: int
    build: Callable[..., PreparedQuery[Page[T]]]
    after: Cursor | None = None
    ends: Ends = Factory(dict)


def rows_of_each[T](
    backend: Backend, builds: Iterable[Callable[..., PreparedQuery[Page[T]]]]
) -> AsyncStream[tuple[int, T]]:
    """Like `paging.rows` for several lists. Their rows are interleaved, but each keeps its order.

    Each row comes with the index of its list. The pages grow as the shorter lists end.
    """
    unfinished = [_Position(number, build) for number, build in enumerate(builds)]

    async def more() -> list[tuple[int, T]] | None:
        if not unfinished:
            return None
        positions = unfinished[:WINDOW]
        read = partial(_read_page, limit=page_rows_for(len(positions)))
        pages: list[Page[T]] = await backend.run_each(read, positions)
        del unfinished[:WINDOW]
        rows = []
        for position, page in zip(positions, pages, strict=True):
            rows += [(position.number, row) for row in page]
            if page.next is not None:
                unfinished.append(evolve(position, after=page.next))
        return rows

    return AsyncStream(more)


async def _read_page[T](backend: Backend, position: _Position[T], limit: int) -> Page[T]:
    return await backend.query_page(
        lambda cursor: position.build(after=cursor, limit=limit), position.after, position.ends
    )
