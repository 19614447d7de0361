"""Warnings for an `occurred_at` that a command does not use, although it would change the stock.

On `open_count`, `apply_count` or a plain `set_on_hand`, the time may be that of the count. It may
also be a posting date for figures that are current, and using it would then subtract the later
sales twice. Only the caller knows which is meant, so the command keeps its effect, and warns.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple
from weakref import WeakKeyDictionary

from distinv.api import paging, query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.warnings.delivery import collector, warn_caller
from distinv.config import SECOND
from distinv.errors import DistinvError
from distinv.inventory.protocol.commands import (
    AnyApplyCount,
    Kind,
    Operation,
    SetOnHand,
)
from distinv.inventory.protocol.outcomes import Accepted, CountRow
from distinv.inventory.protocol.queries import CountsQuery
from distinv.inventory.protocol.reasons import COUNT, meaning_of
from distinv.model import LedgerEntry, datetime_of

_TRANSIT_US = SECOND
"""A time that is less than this before its command just means "now"."""
_PAGES_MAX = 20
"""The ledger pages to read before warning without proof, because the caller is waiting."""
_TIMEOUT_SECONDS = 0.25
"""The wait for a query before warning without proof. An outage must not hold up the call."""
_CHECKS_PER_MINUTE = 50
"""A look at the ledger costs more than its command, so a bulk job gets only this many."""

_OPENED = (
    "occurred_at on open_count does not date the stocktake's lines. Pass the time of each count to "
    "record_count, or the goods that were sold since then go on sale again."
)
_APPLIED = (
    "occurred_at on apply_count does not date the stocktake's lines, and {sku!a} may have moved "
    "between that time and its line. If it was counted at that time, its stock is now wrong: "
    "reverse the command, and pass the time to record_count in a new stocktake."
)
_APPLIED_UNCHECKED = (
    "occurred_at on apply_count does not date the stocktake's lines. If they were counted at that "
    "time, reverse the command, and pass the time to record_count in a new stocktake."
)
_OVERWRITTEN = (
    "set_on_hand did not use occurred_at, because its reason is not 'count', and {sku!a} may have "
    "moved since that time. If the quantity dates from that time, the stock is now wrong: reverse "
    "the command, and repeat it with the reason 'count'."
)
_UNCHECKED = (
    "So many calls have an unused occurred_at that the rest of this minute's are not checked. A "
    "quantity from an earlier time needs set_on_hand with the reason 'count', or one record_count "
    "for all shelves of an item. Omit the time for current quantities."
)


class _Period(NamedTuple):
    """The time between a stated time and the one that was used instead."""

    start_us: int
    end_us: int


_Periods = Mapping[tuple[str, str], _Period]
"""A period for each (sku, location)."""


class _Checks(NamedTuple):
    """The number of checks that a client has needed in one minute of log time."""

    minute: int
    needed: int


_checks: WeakKeyDictionary[Backend, _Checks] = WeakKeyDictionary()


def may_ignore_time(operations: Sequence[Operation]) -> bool:
    """Return whether a command needs `warn_of_unused_times`. This runs for every command."""
    for operation in operations:
        if type(operation.about.occurred) is int and not operation.may_be_late:
            return True
    return False


async def warn_of_unused_times(
    backend: Backend, operations: Sequence[Operation], accepted: Accepted
) -> None:
    """Warn about an accepted command whose stated times were not used. This never raises."""
    kinds = {operation.kind for operation in operations}
    back_dated: list[tuple[SetOnHand, _Period]] = []
    for operation in operations:
        stated_us = operation.about.occurred
        if type(stated_us) is not int:
            continue
        stated_us = max(0, min(stated_us, accepted.time_us))
        is_back_dated = accepted.time_us - stated_us >= _TRANSIT_US
        if isinstance(operation, SetOnHand):
            if is_back_dated and operation.about.reason != COUNT:
                back_dated.append((operation, _Period(stated_us, accepted.time_us)))
        elif isinstance(operation, AnyApplyCount) and is_back_dated:
            await _check_applied(backend, operation.count, stated_us, accepted)
        elif operation.kind == Kind.OPEN_COUNT and Kind.RECORD_COUNT not in kinds:
            warn_caller(
                _OPENED
            )  # The lines come later, so nothing shows yet whether the time matters.
    overwritten = await _overwritten(backend, back_dated, accepted)
    await _warn_if_moved(backend, overwritten, accepted, _OVERWRITTEN)


async def _overwritten(
    backend: Backend, back_dated: list[tuple[SetOnHand, _Period]], accepted: Accepted
) -> _Periods:
    """Return the periods of the operations that were not booked as counts."""
    operations = [operation for operation, _ in back_dated]
    were_counts = await backend.run_each(partial(_was_count, accepted=accepted), operations)
    return {
        (operation.sku, operation.location): period
        for (operation, period), was_count in zip(back_dated, were_counts, strict=True)
        if not was_count
    }


async def _was_count(backend: Backend, operation: SetOnHand, accepted: Accepted) -> bool:
    """Return whether a reason other than "count" was booked as a count, as far as is known."""
    reason = operation.about.reason
    if meaning_of(reason) != COUNT:
        return False
    # Another letter case needs protocol 6, which then books the reason in lower case.
    booked = query_builders.ledger(
        sku=operation.sku,
        location=operation.location,
        since=datetime_of(accepted.time_us),
        timeout=_TIMEOUT_SECONDS,
    )
    try:
        entries = await backend.query(booked)
    except DistinvError:
        return False
    return all(entry.reason != reason for entry in entries)


async def _check_applied(backend: Backend, count: int, stated_us: int, accepted: Accepted) -> None:
    """Warn of changes between a stated time and the later lines of an applied stocktake."""
    query = query_builders.PreparedQuery(
        CountsQuery(count), lambda answer: answer.counts[0], {"timeout": _TIMEOUT_SECONDS}
    )
    try:
        stocktake: CountRow = await backend.query(query)
    except DistinvError:  # The ledger would be just as unreadable, so warn without proof.
        warn_caller(_APPLIED_UNCHECKED)
        return
    periods = {
        (line.sku, stocktake.location): _Period(stated_us, line.time_us)
        for line in stocktake.lines
        if line.time_us > stated_us and not line.superseded
    }
    await _warn_if_moved(backend, periods, accepted, _APPLIED)


async def _warn_if_moved(
    backend: Backend, periods: _Periods, accepted: Accepted, template: str
) -> None:
    if not periods or not _admit_check(backend, accepted.time_us):
        return
    sku = await _moved_sku(backend, periods, accepted)
    if sku is not None:
        warn_caller(template.format(sku=sku))


def _admit_check(backend: Backend, now_us: int) -> bool:
    """Count a check, and return whether it may read the ledger. Warn if checks are skipped."""
    minute = now_us // (60 * SECOND)
    earlier = _checks.get(backend)
    needed = 1
    if earlier is not None and earlier.minute == minute:
        needed += earlier.needed
    _checks[backend] = _Checks(minute, needed)
    if needed <= _CHECKS_PER_MINUTE:
        return True
    # One warning is enough for a log, but remote callers do not see each other's responses.
    if needed == _CHECKS_PER_MINUTE + 1 or collector.get() is not None:
        warn_caller(_UNCHECKED)
    return False


async def _moved_sku(backend: Backend, periods: _Periods, accepted: Accepted) -> str | None:
    """Return a SKU whose stock changed in its period, or None if the ledger shows that none did."""
    first_sku, first_location = next(iter(periods))
    start_us = min([period.start_us for period in periods.values()])
    build = partial(query_builders.ledger, since=datetime_of(start_us), timeout=_TIMEOUT_SECONDS)
    if len(periods) == 1:
        build = partial(build, sku=first_sku, location=first_location)
    pages = paging.pages(backend, build)
    # The command has been applied, so its call must not fail, even without the right to read.
    with suppress(DistinvError):
        for _ in range(_PAGES_MAX):
            page = await anext(pages)
            for entry in page:
                if entry.seq != accepted.seq and _is_change_in(periods, entry):
                    return entry.sku
            if page.next is None:
                return None
    return first_sku


def _is_change_in(periods: _Periods, entry: LedgerEntry) -> bool:
    """Return whether an entry changed its level during that level's period."""
    period = periods.get((entry.sku, entry.location))
    if period is None:
        return False
    if entry.kind == "shortfall":  # No goods moved, and the entry lacks the time of its cause.
        return False
    if not entry.delta and entry.reason != COUNT:  # A count matters even without a variance.
        return False
    happened = min(entry.occurred_at or entry.at, entry.at)
    return period.start_us < time_us_of(happened) <= period.end_us
