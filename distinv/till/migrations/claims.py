"""Claims: backorders for units that were sold, but not in the books.

Needed by: journals and stores with the claims that tills of release 0.7 made.

A till no longer makes any. It fulfills those of its receipts, which turns them into shortfalls.
That needs no key, because the servers never fulfill more than is open.
"""

from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import NamedTuple

from distinv.api import calls, paging, query_builders
from distinv.errors import ReservationClosed
from distinv.model import Line, Reservation
from distinv.till.context import TillContext
from distinv.till.records import Claim, JournalEntry, Trace, Units, total
from distinv.till.steps import ReceiptPlan, Step


class Found(NamedTuple):
    claims: tuple[Claim, ...] = ()
    has_gap: bool = False
    """Whether a claim has ended unseen, and is archived."""


async def read(
    context: TillContext, entry: JournalEntry, archived: Trace, seq: int
) -> Found | None:
    """Return all claims of a receipt at a seq, or None if they have changed since."""
    if entry.sale.is_return:
        return Found()
    listing = partial(query_builders.list_reservations, reference=context.reference(entry.number))
    visible = {row.id: _claim_of(row) async for row in paging.rows(context.backend, listing)}
    if any(claim.seq > seq for claim in visible.values()):
        return None
    gone = [claim for claim in archived.claims if claim.id not in visible]
    ended = [Claim(claim.id, claim.seq, fulfilled=claim.fulfilled) for claim in gone]
    return Found((*ended, *visible.values()), has_gap=any(claim.open for claim in gone))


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


def are_likely(entry: JournalEntry) -> bool:
    """Return whether release 0.7 has recorded a receipt. The ledger would omit its claims."""
    return not entry.stamp.run


def open_units(trace: Trace) -> Units:
    return total(claim.open for claim in trace.claims)


def unclaimed(entry: JournalEntry) -> Units:
    return entry.missing - open_units(entry.progress.trace)


def exceed_receipt(entry: JournalEntry) -> bool:
    return bool(open_units(entry.progress.trace) - entry.missing)


async def waiting_receipts(context: TillContext) -> list[tuple[str | None, datetime]]:
    """Return the references and times of backorders, newest first. The ledger omits them."""
    rows = paging.rows(context.backend, partial(query_builders.list_reservations, "waiting"))
    return [(row.reference, row.created_at) async for row in rows][::-1]


def plan_fulfillment(plan: ReceiptPlan, entry: JournalEntry) -> None:
    for claim in entry.progress.trace.claims:
        build = partial(calls.fulfill, claim.id, reason="sold")
        plan.add(Step(build, Counter(claim.open), is_keyed=False))


async def release_unwanted(context: TillContext, entry: JournalEntry) -> bool:
    """Release the claims of a receipt that needs no more units, and return whether it had any."""
    if entry.missing and not entry.progress.is_final:
        return False
    ids = [claim.id for claim in entry.progress.trace.claims if claim.open]
    for claim_id in ids:
        context.journal.file.check_open()
        command = calls.release(claim_id, reference=context.reference(entry.number))
        with suppress(ReservationClosed):
            await context.backend.send(command, None)
    return bool(ids)
