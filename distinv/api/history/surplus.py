"""Counts that may include a delivery that nobody had entered.

Such a count has booked the goods as a surplus, so receiving them now would add them again. The
methods and the page ask whether it included them.
"""

from collections.abc import Collection, Iterable
from datetime import datetime, timedelta
from functools import partial

from attrs import frozen

from distinv.api import paging, query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.counts import LatestCount, latest_counts
from distinv.api.history.latest import seq_before
from distinv.api.history.names import is_count
from distinv.model import Incoming, LedgerEntry, datetime_of


@frozen
class CountWithSurplus:
    at: datetime
    """The time of the earliest count that found a surplus."""
    skus: list[str]
    last_counted_at: datetime
    """The time of the latest count of any of the goods, with or without a surplus."""

    @property
    def time_before(self) -> datetime:
        """The time for goods that the count included. Send it with `happened=True`."""
        return self.at - timedelta(microseconds=1)

    @property
    def has_later_count(self) -> bool:
        """Whether goods that came after this count may be part of another. They need their time."""
        return self.last_counted_at.replace(second=0, microsecond=0) > self.at


async def count_with_surplus(
    backend: Backend, record: Incoming, location: str, skus: Collection[str] | None = None
) -> CountWithSurplus | None:
    """Return the count since the record began that found too many of its outstanding items.

    `skus` limits the search to the items of one delivery.
    """
    lines = [line for line in record.lines if skus is None or line.sku in skus]
    levels = [(line.sku, location) for line in lines if line.outstanding]
    return await surplus_at(backend, levels, record.created_at)


async def surplus_at(
    backend: Backend, levels: list[tuple[str, str]], since: datetime
) -> CountWithSurplus | None:
    """Return the count that found too many units at some levels, reading no older history."""
    counts = await latest_counts(backend, levels)
    recent = [count for count in counts.values() if datetime_of(count.time_us) > since]
    if not recent:
        return None
    since_seq = await seq_before(backend, time_us_of(since))

    async def search(backend: Backend, count: LatestCount) -> datetime | None:
        return await _time_of_surplus(backend, count, since, since_seq)

    times = await backend.run_each(search, recent)
    found = [(count.sku, at) for count, at in zip(recent, times, strict=True) if at]
    if not found:
        return None
    skus = list(dict.fromkeys(sku for sku, _ in found))
    last_us = max(count.time_us for count in recent)
    return CountWithSurplus(min(at for _, at in found), skus, datetime_of(last_us))


async def _time_of_surplus(
    backend: Backend, latest: LatestCount, since: datetime, since_seq: int | None
) -> datetime | None:
    """Return when an applied count or an open stocktake found a level's surplus."""
    listing = partial(query_builders.ledger, sku=latest.sku, location=latest.location)
    listing = partial(listing, since=since_seq, newest_first=True)
    entries = []
    async for entry in paging.rows(backend, lambda after, limit: listing(after=after)):
        if entry.at < since:
            break
        entries.append(entry)
    latest_at = datetime_of(latest.time_us)
    if found_at := _time_of_booked_surplus(reversed(entries), since, latest_at):
        return found_at
    is_open_surplus = not latest.applied_seq and (latest.known_variance or 0) > 0
    return latest_at if is_open_surplus else None


def _time_of_booked_surplus(
    entries: Iterable[LedgerEntry], since: datetime, latest_at: datetime
) -> datetime | None:
    """Return when a surplus was found, unless later entries have taken all of it back.

    The latest count is not enough, because a recount confirms a surplus without a variance.
    """
    surplus = 0
    found_at = None
    counted_at = latest_at
    for entry in entries:
        if entry.kind == "already_counted" and entry.occurred_at and entry.occurred_at < since:
            continue  # An older count may have included these goods, so they explain nothing.
        # An `already_counted` entry only changes the variance of an earlier count.
        if is_count(entry) and entry.kind != "already_counted":
            counted_at = entry.counted_at or entry.at
        if not surplus:
            found_at = counted_at
            if not is_count(entry) or found_at <= since:
                continue
        # An undone count lowers this figure, and so does a delivery that the count included.
        surplus = max(0, surplus + entry.breakdown.get("counted", 0))
    return found_at if surplus else None
