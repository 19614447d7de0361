"""Merge pages of ledger entries or reservations from several partitions by time.

The merged cursor is a JSON object with one cursor for each partition that has more rows. Even if
the partitions' clocks differ, every row is listed exactly once, and rows from the same partition
stay in order.
"""

from collections import Counter
from collections.abc import Collection, Mapping
from datetime import datetime
from heapq import merge
from itertools import islice
from typing import Any

import msgspec
from msgspec.structs import replace

from distinv.api.memos import WithMemo
from distinv.api.paging import Ends, QueryAfter, read_page
from distinv.api.query_builders import PreparedQuery
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.queries import LedgerQuery, ReservationsQuery
from distinv.model import Cursor, LedgerEntry, Page, Reservation
from distinv.partitions.reading import query_partition
from distinv.partitions.requests import PartitionRequests, gather
from distinv.partitions.results import NO_SEQ
from distinv.partitions.routing import global_id

_decode = msgspec.json.Decoder(dict[int, int | tuple[int, int] | None]).decode


async def page_by_time[T](
    requests: PartitionRequests,
    numbers: Collection[int],
    query_after: QueryAfter[T],
    after: Cursor | None,
    ends: Ends | None,
) -> Page[T]:
    """Return the next merged page. Raises InvalidRequest if `after` is not a merged cursor."""
    cursors = _cursors(after, numbers)
    query = query_after(None).query
    assert isinstance(query, LedgerQuery | ReservationsQuery)

    async def read(number: int, limit: int) -> Page[T]:
        async def run(prepared: PreparedQuery[Page[T]]) -> Page[T]:
            return prepared.read(await query_partition(requests, number, prepared.query))

        whole = query_after(cursors[number])
        limited = replace(whole, query=replace(whole.query, limit=limit))
        return await read_page(run, limited, ends, global_id(number, 0))

    async def read_first(number: int) -> Page[T]:
        """Return the rows that one partition contributes to the merged page.

        If the merge uses only part of the partition's page, repeat the query with a lower limit.
        This yields a `next` cursor that points just past the rows used.
        """
        if taken[number] == len(pages[number]):
            return pages[number]
        rows: list[T] = []
        while len(rows) < taken[number]:
            page = await read(number, taken[number] - len(rows))
            rows += page
            cursors[number] = page.next
            if page.next is None:
                break
        return Page(tuple(rows), cursors[number])

    pages = await gather(cursors, lambda number: read(number, query.limit))
    taken = _taken(pages, query.limit, query.newest_first)
    # An empty page contributes no rows, but its cursor must move on too.
    advancing = [number for number, page in pages.items() if taken[number] or not page]
    used = await gather(advancing, read_first)
    for number, page in used.items():
        cursors[number] = page.next
        if page.next is None:
            del cursors[number]
    listed = tuple(merge(*used.values(), key=_time_of, reverse=query.newest_first))
    cursor = msgspec.json.encode(cursors).decode() if cursors else None
    return Page(listed, cursor, NO_SEQ, max([page.archived_to for page in pages.values()]))


def _taken(pages: Mapping[int, Page[Any]], limit: int, newest_first: bool) -> Counter[int]:
    """Return the number of rows to take from each partition's page.

    The merge stops as soon as any partition would need its next page.
    """
    taken: Counter[int] = Counter()

    def needs_next_page(number: int) -> bool:
        return pages[number].next is not None and taken[number] == len(pages[number])

    times = [[(_time_of(row), number) for row in page] for number, page in pages.items()]
    for _, number in islice(merge(*times, reverse=newest_first), limit):
        if any(needs_next_page(other) for other in pages):
            break  # That partition's next row could come before this one.
        taken[number] += 1
    return taken


def _time_of(row: object) -> datetime:
    if isinstance(row, WithMemo):
        row = row.reservation
    assert isinstance(row, LedgerEntry | Reservation)
    return row.at if isinstance(row, LedgerEntry) else row.created_at


def _cursors(after: Cursor | None, numbers: Collection[int]) -> dict[int, Cursor | None]:
    """Return the cursor of each partition that has more rows. Raises InvalidRequest."""
    if after is None:
        return dict.fromkeys(numbers)
    try:
        cursors = _decode(after) if isinstance(after, str) else {}
    except msgspec.MsgspecError, ValueError:
        cursors = {}
    if not cursors or any(number not in numbers for number in cursors):
        raise InvalidRequest(
            "with partitions, `after` must be the `next` cursor of a previous page of this listing"
        )
    return dict(cursors)
