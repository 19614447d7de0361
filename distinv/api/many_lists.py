"""Reading many lists at once, such as the ledger of each SKU of a sale."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Generic, TypeVar

from attrs import Factory, evolve, frozen

from distinv.api.backend import WINDOW, Backend
from distinv.api.paging import PAGE_ROWS, AsyncStream, Ends
from distinv.api.query_builders import PreparedQuery
from distinv.model import Cursor, Page

T = TypeVar("T")


@frozen
class _Position(Generic[T]):
    """The place at which one list continues."""

    build: Callable[..., PreparedQuery[Page[T]]]
    after: Cursor | None = None
    ends: Ends = Factory(dict)


def rows_of_each(
    backend: Backend, builds: Iterable[Callable[..., PreparedQuery[Page[T]]]]
) -> AsyncStream[T]:
    """Like `paging.rows` for several lists. Their rows are interleaved, but each keeps its order.

    The queries under way share the rows of one page, because a window of full pages would time out
    on a slow line.
    """
    unfinished = [_Position(build) for build in builds]

    async def more() -> list[T] | None:
        if not unfinished:
            return None
        positions = unfinished[:WINDOW]
        read = partial(_read_page, limit=PAGE_ROWS // len(positions))
        pages: list[Page[T]] = await backend.run_each(read, positions)
        del unfinished[:WINDOW]
        for position, page in zip(positions, pages, strict=True):
            if page.next is not None:
                unfinished.append(evolve(position, after=page.next))
        return [row for page in pages for row in page]

    return AsyncStream(more)


async def _read_page(backend: Backend, position: _Position[T], limit: int) -> Page[T]:
    return await backend.query_page(
        lambda cursor: position.build(after=cursor, limit=limit), position.after, position.ends
    )
