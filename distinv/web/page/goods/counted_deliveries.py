"""Counts that may include a delivery that nobody had entered.

Such a count has booked the goods as a surplus, so receiving them now would add them again.
`templates/goods/counted_deliveries.html` asks whether it included them.
"""

from collections.abc import Collection, Iterable
from datetime import datetime, timedelta
from functools import partial

from attrs import frozen

from distinv.api import paging, query_builders
from distinv.api.backend import Backend, backend_of
from distinv.api.history.counts import LatestCount, latest_counts
from distinv.api.history.names import is_count
from distinv.files.booking.documents.records import outstanding_of
from distinv.model import Count, Incoming, LedgerEntry, datetime_of
from distinv.web.page.frame.visit import Visit

ANSWER_FIELD = "counted"
"""The form field with the answer: "yes", "no", or nothing."""


@frozen
class CountWithSurplus:
    at: datetime
    """The time of the earliest count that found a surplus."""
    skus: list[str]

    @property
    def time_before(self) -> datetime:
        """The time for goods that the count included. Send it with `happened=True`."""
        return self.at - timedelta(microseconds=1)


async def count_with_surplus(
    visit: Visit, record: Incoming, location: str, skus: Collection[str] | None = None
) -> CountWithSurplus | None:
    """Return the count since the record began that found too many of its outstanding items.

    `skus` limits the search to the items of one delivery.
    """
    levels = [(sku, location) for sku in outstanding_of(record) if skus is None or sku in skus]
    backend = backend_of(visit.client)
    counts = await latest_counts(backend, levels)
    recent = [count for count in counts.values() if datetime_of(count.time_us) > record.created_at]

    async def search(backend: Backend, count: LatestCount) -> datetime | None:
        return await _time_of_surplus(backend, count, record.created_at)

    times = await backend.run_each(search, recent)
    found = {count.sku: at for count, at in zip(recent, times, strict=True) if at}
    if not found:
        return None
    return CountWithSurplus(min(found.values()), list(found))


async def records_of_surplus(visit: Visit, count: Count) -> list[str]:
    """Return the references of the open records that may explain a stocktake's surplus."""
    found = [line.sku for line in count.lines if line.variance > 0 and not line.superseded]
    skus = {sku for sku in found if visit.stock.copy.level(sku, count.location).incoming}
    if not skus:
        return []
    return [
        record.reference
        async for record in visit.client.iter_incoming(location=count.location)
        if skus & outstanding_of(record).keys()
    ]


async def _time_of_surplus(
    backend: Backend, latest: LatestCount, since: datetime
) -> datetime | None:
    """Return when an applied count or an open stocktake found a level's surplus."""
    listing = partial(
        query_builders.ledger, sku=latest.sku, location=latest.location, newest_first=True
    )
    entries = []
    async for entry in paging.rows(backend, lambda after, limit: listing(after=after)):
        if entry.at < since:
            break
        entries.append(entry)
    if found_at := _time_of_booked_surplus(reversed(entries), since):
        return found_at
    is_open_surplus = not latest.applied_seq and (latest.known_variance or 0) > 0
    return datetime_of(latest.time_us) if is_open_surplus else None


def _time_of_booked_surplus(entries: Iterable[LedgerEntry], since: datetime) -> datetime | None:
    """Return when a surplus was found, unless later entries have taken all of it back.

    The latest count is not enough, because a recount confirms a surplus without a variance.
    """
    surplus = 0
    found_at = None
    for entry in entries:
        if not surplus:
            found_at = entry.counted_at or entry.at
            if not is_count(entry) or found_at <= since:
                continue
        # An undone count lowers this figure, and so does a delivery that the count included.
        surplus = max(0, surplus + entry.breakdown.get("counted", 0))
    return found_at if surplus else None
