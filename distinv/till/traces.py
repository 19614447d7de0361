"""Reads what the inventory has of a receipt, and decides whether it may have more than it shows."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from itertools import groupby

from attrs import frozen

from distinv.api import paging, query_builders
from distinv.api.backend import Backend
from distinv.api.history.reading import is_archived
from distinv.errors import NotFound
from distinv.inventory.protocol.rules import GRACE_US
from distinv.model import LedgerEntry, Line, Reservation
from distinv.till.context import Context
from distinv.till.records import (
    NOTE_PREFIX,
    UNKNOWN_INVENTORY,
    Claim,
    Entry,
    Movement,
    Sale,
    Trace,
    Units,
    total,
)
from distinv.till.shelf import Shelf


@frozen
class Entries:
    """The ledger entries that have one reference."""

    entries: list[LedgerEntry]
    seq: int
    archived_to: int


@frozen
class Reading:
    trace: Trace
    ledger: Entries
    has_lost_claim: bool
    """Whether a claim has ended unseen, and is archived."""
    has_other_sale: bool
    """Whether the receipt's number was also used for other goods."""


async def read_entries(backend: Backend, reference: str) -> Entries:
    listing = partial(query_builders.ledger, reference=reference)
    pages = [page async for page in paging.pages(backend, listing)]
    entries = [entry for page in pages for entry in page]
    return Entries(entries, pages[0].as_of, pages[0].archived_to)


async def read_trace(context: Context, entry: Entry) -> Reading:
    """Read a receipt's trace at one seq. The journal supplies the part that is archived."""
    ledger, reservations = await _read_at_one_seq(context, entry)
    archived = _out_of_sight(context, entry, ledger.archived_to)
    claims = {claim.id: claim for claim in archived.claims}
    claims |= {reservation.id: claim_of(reservation) for reservation in reservations}
    visible = {reservation.id for reservation in reservations}
    lost = [claim for claim in claims.values() if claim.open and claim.id not in visible]
    for claim in lost:
        claims[claim.id] = Claim(claim.id, claim.seq, fulfilled=claim.fulfilled)
    movements = archived.movements + _movements_of(entry.sale, ledger.entries)
    notes = {each.note for each in ledger.entries if (each.note or "").startswith(NOTE_PREFIX)}
    return Reading(
        trace=Trace(movements, tuple(claims.values())),
        ledger=ledger,
        has_lost_claim=bool(lost),
        has_other_sale=bool(notes - {entry.sale.note}),
    )


async def _read_at_one_seq(context: Context, entry: Entry) -> tuple[Entries, list[Reservation]]:
    reference = context.reference(entry.number)
    listing = partial(query_builders.list_reservations, reference=reference)
    while True:
        ledger = await read_entries(context.backend, reference)
        if entry.sale.is_return:
            return ledger, []
        reservations = [each async for each in paging.rows(context.backend, listing)]
        if all(reservation.version <= ledger.seq for reservation in reservations):
            return ledger, reservations


def _out_of_sight(context: Context, entry: Entry, archived_to: int) -> Trace:
    known = entry.progress.trace.up_to(entry.checked_seq)
    if entry.inventory in (context.journal.position.inventory, UNKNOWN_INVENTORY):
        return known.up_to(archived_to)
    # The opening stock of a new inventory reflects what was booked in the old one.
    return Trace((Movement(0, dict(known.booked)),)) if known.booked else Trace()


def _movements_of(sale: Sale, entries: list[LedgerEntry]) -> tuple[Movement, ...]:
    """Return the bookings among some entries. They count even if the office has reversed them."""
    note = sale.note
    movements = []
    bookings = [entry for entry in entries if _is_booking(entry, sale.is_return, note)]
    for seq, group in groupby(bookings, key=lambda entry: entry.seq):
        lines = list(group)
        units = total({line.sku: abs(line.delta)} for line in lines)
        movements.append(Movement(seq, dict(units), lines[0].note == note, lines[0].reverses))
    return tuple(movements)


def _is_booking(entry: LedgerEntry, is_return: bool, note: str) -> bool:
    if entry.note != note and (entry.note or "").startswith(NOTE_PREFIX):
        return False
    if not is_return:
        return entry.kind == "ship"  # The claims say what they have fulfilled.
    return entry.kind == "receive" or (entry.kind == "reverse" and entry.note == note)


def claim_of(reservation: Reservation) -> Claim:
    is_open = reservation.state in ("waiting", "committed", "held")
    return Claim(
        id=reservation.id,
        seq=reservation.version,
        open=dict(units_of(reservation.lines)) if is_open else {},
        fulfilled=dict(units_of(reservation.fulfilled)),
        is_committed=reservation.state == "committed",
    )


def units_of(lines: Iterable[Line]) -> Units:
    return total({line.sku: line.quantity} for line in lines)


async def may_be_archived(context: Context, entry: Entry, reading: Reading) -> bool:
    """Return whether the archive may have units of a receipt that the journal does not know.

    A journal cannot tell that it is an older copy, so its lack of progress proves nothing.
    """
    archived_to = reading.ledger.archived_to
    if archived_to <= entry.checked_seq:
        return False
    unknown = Counter(entry.sale.lines) - reading.trace.booked - reading.trace.claimed
    if not await is_archived(context.backend, context.clock.time_of(entry) - GRACE_US):
        return False
    for sku in unknown:
        with suppress(NotFound):
            query = query_builders.level(sku, context.location, at=archived_to)
            if (await context.backend.query_fully(query)).version > entry.checked_seq:
                return True
    return False


async def read_original(context: Context, returned: Entry) -> dict[int, Units]:
    """Return the units of a return's sale by seq. Those that cannot be reversed have the seq 0."""
    reference = returned.sale.original
    assert reference is not None
    ledger = await read_entries(context.backend, reference)
    sold: dict[int, Units] = {}
    for entry in ledger.entries:
        if entry.kind in ("ship", "fulfill"):
            sold.setdefault(entry.seq, Counter())[entry.sku] -= entry.delta
    prefix = context.reference("")
    if reference.startswith(prefix):
        own = await context.on_disk(context.journal.find, reference.removeprefix(prefix))
        if own is not None and not own.sale.is_return:
            sold[0] = _out_of_sight(context, own, ledger.archived_to).booked
    if sold.get(0):  # The servers cannot limit the returns of these units.
        for other in await context.on_disk(context.journal.returns_of, reference):
            for movement in other.progress.trace.up_to(other.checked_seq).movements:
                if other.id != returned.id and movement.reverses not in sold:
                    sold[0] -= Counter(movement.units)
    return sold


class ClaimWatch:
    """Finds the claims that others have changed, with at most one listing for each item."""

    def __init__(self, context: Context, unchanged_to: int) -> None:
        self._context = context
        self._unchanged_to = unchanged_to
        self._versions: dict[str, dict[int, int]] = {}

    async def has_changed(self, entry: Entry, shelf: Shelf) -> bool:
        known_to = max(self._unchanged_to, entry.checked_seq)
        for claim in entry.progress.trace.claims:
            levels = [shelf.levels[sku] for sku in claim.open if sku in shelf.levels]
            changed = [level.sku for level in levels if level.version > known_to]
            if changed and (await self._waiting(changed[0])).get(claim.id) != claim.seq:
                return True
        return False

    async def _waiting(self, sku: str) -> dict[int, int]:
        if sku not in self._versions:
            listing = partial(query_builders.list_reservations, "waiting", sku=sku)
            rows = paging.rows(self._context.backend, listing)
            self._versions[sku] = {each.id: each.version async for each in rows}
        return self._versions[sku]
