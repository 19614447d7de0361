"""Read the latest ledger entries as they were booked, back to a time that may be archived."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, TypeAlias

from distinv.api import query_builders
from distinv.api.backend import WINDOW, Backend
from distinv.api.many_lists import page_rows_for
from distinv.api.paging import PAGE_ROWS
from distinv.api.query_builders import PreparedQuery
from distinv.api.values import ledger_entries_of
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.query_results import LedgerPage, LedgerRow
from distinv.model import LedgerEntry, Page, datetime_of

BriefEntry: TypeAlias = LedgerRow
"""An entry with plain fields. Making a `LedgerEntry` of it costs more than reading it."""
_FIRST_PAGE_ROWS = 20
"""Most searches end early, so they begin with a small page."""


async def entries_at(
    backend: Backend, since_us: Mapping[LevelKey, int], limit: int | None = None
) -> list[LedgerEntry]:
    """Return the entries of each level since its time, but no more than its latest `limit`."""
    earliest_us = min(since_us.values(), default=0)
    clusters = dict.fromkeys(backend.cluster_of(sku) for sku, _ in since_us)
    first_seqs = {cluster: await seq_before(cluster, earliest_us) for cluster in clusters}
    # A blocking client runs the searches with another backend, so they look their seqs up by SKU.
    seq_by_sku = {sku: first_seqs[backend.cluster_of(sku)] for sku, _ in since_us}

    async def search(backend: Backend, level: LevelKey) -> list[LedgerEntry]:
        sku, location = level
        cluster = backend.cluster_of(sku)
        since = seq_by_sku[sku]
        return await latest_entries(
            cluster, since_us[level], limit, sku=sku, location=location, since=since
        )

    found = await backend.run_each(search, list(since_us))
    return [entry for entries in found for entry in entries]


async def seq_before(cluster: Backend, time_us: int) -> int | None:
    """Return a value of the filter `since` that leaves out no entry from a time on.

    The servers would have to search for a time again in each query.
    """
    if time_us <= 0:
        return None
    try:
        page = await cluster.query(_ledger_rows(since=datetime_of(time_us), limit=1))
    except InvalidRequest:  # The ledger refuses a start in archived history.
        return None
    if page:
        return page.items[0].seq
    is_after_all = page.next is None and page.as_of > page.archived_to
    return page.as_of if is_after_all else None


async def latest_entries(
    backend: Backend, since_us: int, limit: int | None = None, **filters: Any
) -> list[LedgerEntry]:
    """Return the entries that were booked since a time, newest first."""
    return full_entries(await _latest_rows(backend, since_us, limit, **filters))


async def brief_entries_since(cluster: Backend, since_us: int, **filters: Any) -> list[BriefEntry]:
    """Like `latest_entries`, but for a caller that will need only a few of them in full."""
    try:
        return await _latest_rows(cluster, 0, since=datetime_of(max(0, since_us)), **filters)
    except InvalidRequest:  # The ledger refuses a start in archived history.
        return await _latest_rows(cluster, since_us, **filters)


async def brief_entries_of(cluster: Backend, seq: int) -> list[BriefEntry]:
    """Return the entries of one command, last first."""
    return await _latest_rows(cluster, 0, since=seq, until=seq)


def full_entries(entries: Sequence[BriefEntry]) -> list[LedgerEntry]:
    return list(ledger_entries_of(entries, ()))


async def _latest_rows(
    backend: Backend, since_us: int, limit: int | None = None, **filters: Any
) -> list[BriefEntry]:
    found: list[BriefEntry] = []
    listing = partial(_ledger_rows, newest_first=True, **filters)
    rows = _FIRST_PAGE_ROWS
    if not since_us or filters.get("since"):  # The servers stop at the right entry by themselves.
        rows = page_rows_for(WINDOW) if "sku" in filters else PAGE_ROWS
    after = None
    while True:
        page = await backend.query(listing(after=after, limit=min(rows, limit or rows)))
        recent = [row for row in page if row.time_us >= since_us]
        found += recent
        if page.next is None or len(recent) < len(page) or (limit and len(found) >= limit):
            return found[:limit]
        after = page.next
        rows = min(PAGE_ROWS, rows + 4 * len(found))


def _ledger_rows(**filters: Any) -> PreparedQuery[Page[BriefEntry]]:
    def read(page: LedgerPage) -> Page[BriefEntry]:
        return Page(page.entries, page.next, page.seq, page.archived_to)

    prepared = query_builders.ledger(**filters)
    return PreparedQuery(prepared.query, read, prepared.options)
