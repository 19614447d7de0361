"""The claims of release 0.7: backorders for units that were sold, but not in the books.

A till no longer makes any. It fulfills those of its receipts, which turns them into shortfalls.
That needs no key, because the servers never fulfill more than is open.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from functools import partial

from distinv.api import calls, paging, query_builders
from distinv.errors import ReservationClosed
from distinv.model import Level, Line, Reservation
from distinv.till.context import Context
from distinv.till.records import Claim, Entry, Units, total
from distinv.till.steps import Plan, Step


async def read(context: Context, entry: Entry) -> list[Claim]:
    if entry.sale.is_return:
        return []
    listing = partial(query_builders.list_reservations, reference=context.reference(entry.number))
    return [_claim_of(reservation) async for reservation in paging.rows(context.backend, listing)]


def _claim_of(reservation: Reservation) -> Claim:
    is_open = reservation.state in ("waiting", "committed", "held")
    return Claim(
        id=reservation.id,
        seq=reservation.version,
        open=_units_of(reservation.lines) if is_open else {},
        fulfilled=_units_of(reservation.fulfilled),
        is_committed=reservation.state == "committed",
    )


def _units_of(lines: Iterable[Line]) -> dict[str, int]:
    return dict(total({line.sku: line.quantity} for line in lines))


def merge(remembered: Iterable[Claim], visible: list[Claim]) -> tuple[tuple[Claim, ...], bool]:
    """Return all claims of a receipt, and whether one has ended unseen and is archived."""
    visible_ids = {claim.id for claim in visible}
    archived = [claim for claim in remembered if claim.id not in visible_ids]
    ended = [Claim(claim.id, claim.seq, fulfilled=claim.fulfilled) for claim in archived]
    return (*ended, *visible), any(claim.open for claim in archived)


async def waiting_at_till(context: Context) -> list[Reservation]:
    """Return a till's claims, newest first. A receipt may have no other trace."""
    prefix = context.reference("")
    rows = paging.rows(context.backend, partial(query_builders.list_reservations, "waiting"))
    return [claim async for claim in rows if (claim.reference or "").startswith(prefix)][::-1]


def plan_fulfillment(plan: Plan, entry: Entry) -> Units:
    """Add a step for each open claim, and return the missing units that have none."""
    trace = entry.progress.trace
    for claim in trace.claims:
        build = partial(calls.fulfill, claim.id, reason="sold")
        plan.add(Step(build, Counter(claim.open), is_keyed=False))
    return entry.missing - trace.claimed


def usable_units(entry: Entry, level: Level) -> int:
    """Return the units that older servers give a receipt. A claim comes before other backorders."""
    own = [claim for claim in entry.progress.trace.claims if level.sku in claim.open]
    if not own:
        return level.available
    committed = sum(claim.open[level.sku] for claim in own if claim.is_committed)
    return committed + level.on_hand - level.reserved - level.committed


async def release(context: Context, entry: Entry) -> bool:
    """Release a receipt's open claims, and return whether it had any."""
    ids = [claim.id for claim in entry.progress.trace.claims if claim.open]
    for claim_id in ids:
        context.journal.file.check_open()
        command = calls.release(claim_id, reference=context.reference(entry.number))
        with suppress(ReservationClosed):
            await context.backend.send(command, None)
    return bool(ids)
