"""Parts that all lists share: filters, paging, and the form in which a list is downloaded."""

import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from datetime import date
from decimal import Decimal
from typing import TypeAlias

from anyio.lowlevel import checkpoint
from attrs import frozen

from distinv.api import paging
from distinv.api.cursors import cursor_of
from distinv.errors import DistinvError, Unavailable
from distinv.model import Cursor, Page, Period
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.visit import Visit

Row: TypeAlias = Sequence[str | Decimal | date | None]
type Fetch[T] = Callable[[Cursor | None, int], Awaitable[Page[T]]]
"""Reads up to the given number of rows after a cursor."""

ROWS = 50
_DOWNLOAD_ROWS = 1_000
_QUERIES_MAX = 5
"""Maximum number of queries for one screen. A server ends a query after a bounded scan."""
_TRAIL_MAX = 30
_CURSOR = re.compile(r"[0-9]{1,17}(?:-[0-9]{1,17})?")


@frozen
class FilteredRows:
    """All rows of a list that match the visitor's filters."""

    name: str
    """Stem for the name of a file."""
    headings: Sequence[str]
    rows: AsyncIterator[Row]
    period: Period | None = None
    """The period of a stock report."""


@frozen
class Screen[T]:
    """The rows of a list that are shown together, and the links to the neighboring rows."""

    rows: Sequence[T] = ()
    previous: str = ""
    next: str = ""
    is_partial: bool = False
    """Whether the search stopped before it had found enough rows."""
    archived_to: int = 0


def page_number(visit: Visit, total: int, rows: int = ROWS) -> tuple[int, int]:
    """Return the number of the page to show, and the number of pages."""
    pages = max(1, (total + rows - 1) // rows)
    wanted = max(1, visit.number("page"))
    return min(wanted, pages), pages


async def read_screen[T](visit: Visit, source: Callable[[Visit], Fetch[T]]) -> Screen[T] | None:
    """Read one screen of a list from the servers. Return None if they are unavailable.

    Cursors lead in one direction only. The parameter `after` therefore keeps the latest cursors, so
    that the visitor can go back.
    """
    trail = [text for text in visit.query.get("after", "").split("_") if _CURSOR.fullmatch(text)]
    cursor = _parse_cursor(trail[-1]) if trail else None
    _ = visit.language
    rows: list[T] = []
    try:
        fetch = source(visit)
        if not visit.stock.is_current:
            return None
        for _query in range(_QUERIES_MAX):
            page = await fetch(cursor, ROWS - len(rows))
            rows += page
            cursor = cursor_of(page.next)
            if cursor is None or len(rows) >= ROWS:
                break
    except Unavailable:
        visit.version = ""  # Send no ETag, so that the next poll tries again.
        return None
    except (DistinvError, FormError) as error:
        visit.fail(error)
        return Screen()
    previous_link, next_link = _links(visit, trail[-_TRAIL_MAX:], cursor)
    is_partial = cursor is not None and len(rows) < ROWS
    return Screen(rows, previous_link, next_link, is_partial, page.archived_to)


def _links(visit: Visit, trail: list[str], next_cursor: Cursor | None) -> tuple[str, str]:
    """Return the addresses of the previous and the next screen, or "" where there is none."""
    previous_link = ""
    if trail:
        previous_link = visit.here(after="_".join(trail[:-1]))
    next_link = ""
    if next_cursor is not None:
        next_link = visit.here(after="_".join([*trail, _format_cursor(next_cursor)]))
    return previous_link, next_link


def _parse_cursor(text: str) -> Cursor:
    first, _, second = text.partition("-")
    return (int(first), int(second)) if second else int(first)


def _format_cursor(cursor: Cursor) -> str:
    return "-".join(map(str, cursor)) if isinstance(cursor, tuple) else str(cursor)


async def read_all[T](fetch: Fetch[T]) -> AsyncIterator[T]:
    async for page in paging.follow(lambda cursor: fetch(cursor, _DOWNLOAD_ROWS)):
        for row in page:
            yield row


async def cooperatively(rows: Iterable[Row]) -> AsyncIterator[Row]:
    """Yield rows from memory, and let other requests run in between."""
    for number, row in enumerate(rows):
        if number % 200 == 0:
            await checkpoint()
        yield row


def sku_filter(visit: Visit) -> str | None:
    """Return the SKU for the parameter `sku`, which can also be a barcode. Raises FormError."""
    code = visit.query.get("sku", "")
    # A code that matches no item may be the SKU of a deleted item, which still has a history.
    return scanned_sku(visit, code) or code.strip() or None


def scanned_sku(visit: Visit, code: str) -> str | None:
    """Return the SKU that a code identifies, or None. Raises FormError if there are several."""
    _ = visit.language
    copy = visit.stock.copy
    skus = copy.scanned(code) or copy.scanned(code.strip())
    if len(skus) > 1:
        raise FormError(
            _(
                "Several items have this barcode. Enter one of: {skus}.",
                skus=_.some_of(skus, 10),
            )
        )
    return skus[0] if skus else None
