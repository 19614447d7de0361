"""Entries from the browser's queue, which may arrive long after they were made.

`static/queue.js` adds these fields to the form of a scan or a booking:

- `made_at` is the cluster time of the entry in milliseconds.
- `doubt_ms` says how much earlier it may have been, if the device slept and had its clock set.
- `made_by` is the `Visit.owner` who made it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from datetime import datetime, timedelta
from math import ceil
from typing import TypeVar

from attrs import evolve, frozen

from distinv.api.backend import backend_of
from distinv.api.history.counts import dated_lines
from distinv.config import Limits
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.rules import GRACE_US
from distinv.model import LedgerEntry, datetime_of
from distinv.web.idempotency import is_stored
from distinv.web.page.language import FormError
from distinv.web.page.visit import Visit

SAME_MOMENT = timedelta(seconds=0.5)
"""Nobody counts a shelf within this time, so a younger entry cannot have been overtaken."""
_GRACE = timedelta(microseconds=GRACE_US)
_CLOCK_ERROR = timedelta(seconds=5)
"""Margin for the difference between the cluster time and the page's estimate of it."""
AGE_MAX = timedelta(microseconds=Limits().keys_kept_us)
"""The servers forget an idempotency key after this time, and would book a repetition again."""
_LEDGER_ROWS = 1_000
_TIME_DIGITS = 13
_Result = TypeVar("_Result")


class Postponed(Exception):
    """A booking would change stock that a later count has already corrected, unless it waits."""

    def __init__(self, delay: timedelta) -> None:
        self.delay = delay

    def as_form_error(self, visit: Visit) -> FormError:
        """Return the error for a form that no queue will send again."""
        _ = visit.language
        minutes = ceil(self.delay / timedelta(minutes=1))
        return FormError(
            _("Not booked: counted since. Send the form again in {count} min.", count=minutes)
        )


def made_at(visit: Visit) -> datetime | None:
    """Return the time at which an entry was made, or None if the form was not queued."""
    if not visit.form.get("made_at"):
        return None
    return datetime_of(0) + _milliseconds(visit, "made_at")


def doubt(visit: Visit) -> timedelta:
    """Return how long before `made_at` the entry may have been made. This is nearly always 0."""
    return _milliseconds(visit, "doubt_ms")


def is_undated(visit: Visit) -> bool:
    """Return whether the entry's author must be warned that its time is unknown.

    Finding no conflict in the ledger is not enough. Another phone, a till or a file may later
    deliver an entry from the period in doubt, and the servers would then order the two by a guess.
    """
    return doubt(visit) > timedelta(0)


def _milliseconds(visit: Visit, field: str) -> timedelta:
    _ = visit.language
    text = visit.form.get(field) or "0"
    if not text.isdecimal() or len(text) > _TIME_DIGITS:
        raise FormError(_("Invalid form data. Reload the page."))
    return timedelta(milliseconds=int(text))


def too_old(visit: Visit) -> FormError:
    """Return the error for an entry that may have been booked under a key that is forgotten."""
    _ = visit.language
    return FormError(_("This entry is over a week old. Check the history before you repeat it."))


def grace_left(visit: Visit, time: datetime) -> timedelta:
    """Return for how long the servers would still book a movement in spite of a later count."""
    return time + _GRACE + _CLOCK_ERROR - visit.now()


def has_waited(visit: Visit, time: datetime) -> bool:
    return visit.now() - time > SAME_MOMENT


@frozen
class QueuedMovement:
    """A queued or dated booking, which a count of its goods may have overtaken.

    Such a count already contains the movement. The servers recognize that only once the movement is
    five minutes old, because they distrust a till's clock. A younger one would count twice.
    """

    _visit: Visit
    _time: datetime
    _skus: Collection[str]
    _locations: Collection[str]

    async def book(self, key: str, send: Callable[[], Awaitable[_Result]]) -> _Result:
        """Call `send`, or raise Postponed or FormError if the movement would count twice."""
        visit = self._visit
        # This query comes first because it waits out an outage, during which the entry ages.
        is_repetition = await is_stored(visit.client, key)
        queued_at = made_at(visit)
        is_old = queued_at is not None and visit.now() - queued_at > AGE_MAX
        if is_old and not is_repetition and await self._may_be_in_ledger():
            raise too_old(visit)
        delay = grace_left(visit, self._time)
        if is_repetition or delay <= timedelta(0) or not has_waited(visit, self._time):
            return await send()
        async with visit.counting_lock:  # After an outage, all phones send their queues at once.
            if await self._later_counts():
                raise Postponed(delay)
            return await send()

    async def _may_be_in_ledger(self) -> bool:
        """Look for an earlier attempt without its key. It would have exactly the same time."""
        earliest = self._time - doubt(self._visit) - _CLOCK_ERROR
        try:
            entries = await evolve(self, time=earliest)._entries_since()
        except InvalidRequest:  # That part of the ledger has been archived.
            return True
        return any(entry.occurred_at == self._time for entry in entries)

    async def needs_recount(self, booked_seq: int, booked_at: datetime) -> bool:
        """Return whether the booked movement may be on the wrong side of a count."""
        try:
            if await self._has_counted_twice(booked_seq, booked_at):
                return True
            return await self._has_count_in_doubt()
        except InvalidRequest:  # The ledger has been archived, but the booking has succeeded.
            return True

    async def _has_count_in_doubt(self) -> bool:
        """Return whether the goods were counted between the movement's two possible times."""
        earliest = self._time - doubt(self._visit)
        if earliest == self._time:
            return False
        return await evolve(self, time=earliest)._later_counts() != await self._later_counts()

    async def _has_counted_twice(self, booked_seq: int, booked_at: datetime) -> bool:
        """Return whether another process entered a count between `book`'s check and its command."""
        if not SAME_MOMENT < booked_at - self._time < _GRACE:
            return False
        return any(seq < booked_seq for seq in await self._later_counts())

    async def _later_counts(self) -> list[int]:
        """Return the seqs of the counts that saw the goods after they had moved."""
        entries = await self._entries_since()
        seqs = []
        for entry in entries:
            is_count = entry.kind == "set_on_hand" and entry.reason == "count"
            if is_count and (entry.occurred_at or entry.at) > self._time:
                seqs.append(entry.seq)
        # The ledger tells when a stocktake was applied, but only its lines tell when they counted.
        applied_seqs = {entry.seq for entry in entries if entry.kind == "apply_count"}
        async for count in self._visit.client.iter_counts():
            is_open_here = count.state == "open" and count.location in self._locations
            if is_open_here or count.version in applied_seqs:
                seqs += await self._later_lines(count.id)
        return seqs

    async def _later_lines(self, number: int) -> list[int]:
        """Return the seqs of one stocktake's lines that saw the goods after they had moved."""
        return [
            line.seq
            for line in await dated_lines(backend_of(self._visit.client), number)
            if line.sku in self._skus and datetime_of(line.time_us) > self._time
        ]

    async def _entries_since(self) -> list[LedgerEntry]:
        """Return the ledger entries that the movement's levels have received since its time."""
        client = self._visit.client
        page = await client.ledger(since=self._time, limit=_LEDGER_ROWS)
        entries: list[LedgerEntry] = []
        if page.next is None:
            entries += [entry for entry in page if entry.sku in self._skus]
        else:  # The cluster is busy, so a query for each SKU reads less.
            for sku in self._skus:
                entries += [entry async for entry in client.iter_ledger(sku=sku, since=self._time)]
        return [entry for entry in entries if entry.location in self._locations]
