"""Entries from the browser's queue, which may arrive long after they were made.

`static/queue.js` adds these fields to the form of a scan or a booking:

- `made_at` is the cluster time of the entry in milliseconds.
- `doubt_ms` says how much earlier it may have been, if the device slept and had its clock set.
- `made_by` is the `Visit.owner` who made it.
- `is_delayed` is set if a request failed while a booking was in the queue.
- `scanned_after` is the last seq that the browser knew at the time of a scan.
"""

from collections.abc import Collection
from datetime import datetime, timedelta
from functools import partial

from attrs import evolve, frozen

from distinv.api import query_builders
from distinv.api.backend import Backend, backend_of
from distinv.api.history.counts import dated_lines
from distinv.api.history.entries import units_replaced_after
from distinv.api.history.reading import read_command
from distinv.api.many_lists import rows_of_each
from distinv.config import KEYS_KEPT_LEAST_US
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.rules import GRACE_US
from distinv.model import LedgerEntry, datetime_of
from distinv.web.idempotency import is_stored
from distinv.web.page.frame.language import FormError
from distinv.web.page.frame.visit import READ_TIMEOUT_S, Visit

SAME_MOMENT = timedelta(seconds=0.5)
"""Nobody counts a shelf within this time, so a younger entry cannot have been overtaken."""
_SAME_CUSTOMER = timedelta(seconds=5)
"""The author of a younger entry is still waiting for the answer; see `static/scan.js`."""
_GRACE = timedelta(microseconds=GRACE_US)
_CLOCK_ERROR = timedelta(seconds=5)
"""Margin for the difference between the cluster time and the page's estimate of it."""
AGE_MAX = timedelta(microseconds=KEYS_KEPT_LEAST_US)
"""An older entry may have been archived with its idempotency key, and would be booked again."""
_TIME_DIGITS = 13
SEQ_DIGITS = 17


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


async def scanned_units(visit: Visit, skus: Collection[str]) -> dict[str, str]:
    """Return the unit at `scanned_after` of each item whose unit or scale has changed since."""
    text = visit.form.get("scanned_after", "")
    if not text.isdecimal() or len(text) > SEQ_DIGITS:
        return {}
    seq = int(text)
    edited = [sku for sku in skus if visit.item(sku).version > seq]
    return await units_replaced_after(backend_of(visit.client), edited, seq, READ_TIMEOUT_S)


def too_old(visit: Visit) -> FormError:
    """Return the error for an entry that may have been booked under a key that is forgotten."""
    _ = visit.language
    return FormError(_("This entry is over a week old. Check the history before you repeat it."))


def can_report(visit: Visit) -> bool:
    """Return whether every movement takes `happened`. Otherwise, the page can only request it."""
    return not backend_of(visit.client).is_partitioned


def grace_left(visit: Visit, time: datetime) -> timedelta:
    """Return for how long the servers would still book a movement in spite of a later count."""
    return time + _GRACE + _CLOCK_ERROR - visit.now()


def has_waited(visit: Visit, time: datetime) -> bool:
    return visit.now() - time > SAME_MOMENT


def is_live(visit: Visit, time: datetime) -> bool:
    """Return whether a booking has its time only because the queue dates every entry."""
    if time != made_at(visit) or visit.form.get("is_delayed"):
        return False
    return visit.now() - time < _SAME_CUSTOMER


@frozen
class QueuedMovement:
    """A queued or dated booking, which a count of its goods may have overtaken.

    Such a count already contains the movement. Unless it is reported, the servers recognize that
    only once it is five minutes old, because they distrust a till's clock.
    """

    _visit: Visit
    _time: datetime
    _skus: Collection[str]
    _locations: Collection[str]

    async def is_repetition(self, key: str) -> bool:
        """Return whether the key is used. Raises FormError if it may have been forgotten."""
        visit = self._visit
        is_repetition = await is_stored(visit.client, key)
        queued_at = made_at(visit)
        is_old = queued_at is not None and visit.now() - queued_at > AGE_MAX
        if is_old and not is_repetition and await self._may_be_in_ledger():
            raise too_old(visit)
        return is_repetition

    def servers_may_ignore_a_count(self) -> bool:
        """Return whether there may be a later count, which the servers ignore for a request."""
        visit = self._visit
        return has_waited(visit, self._time) and grace_left(visit, self._time) > timedelta(0)

    async def has_later_count(self) -> bool:
        return bool(await self._later_counts())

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
        """Return whether another process counted between `has_later_count` and the request."""
        if not SAME_MOMENT < booked_at - self._time < _GRACE:
            return False
        # A replay does not tell whether the first attempt was a report, but the history does.
        command = await read_command(backend_of(self._visit.client), booked_seq)
        if command is not None and any(effect.is_exact for effect in command.effects):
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
        numbers = []
        async for count in self._visit.client.iter_counts():
            is_open_here = count.state == "open" and count.location in self._locations
            if is_open_here or count.version in applied_seqs:
                numbers.append(count.id)
        for later in await backend_of(self._visit.client).run_each(self._later_lines, numbers):
            seqs += later
        return sorted(seqs)

    async def _later_lines(self, backend: Backend, number: int) -> list[int]:
        """Return the seqs of one stocktake's lines that saw the goods after they had moved."""
        return [
            line.seq
            for line in await dated_lines(backend, number)
            if line.sku in self._skus and datetime_of(line.time_us) > self._time
        ]

    async def _entries_since(self) -> list[LedgerEntry]:
        """Return the ledger entries that the movement's levels have received since its time."""
        ledgers = [
            partial(query_builders.ledger, sku=sku, since=self._time)
            for sku in dict.fromkeys(self._skus)
        ]
        entries = rows_of_each(backend_of(self._visit.client), ledgers)
        return [entry async for _, entry in entries if entry.location in self._locations]
