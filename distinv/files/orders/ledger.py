"""Find out from the ledger what has been booked under the references of a file's orders.

Idempotency keys expire, but the ledger does not, and it also has the sales that other programs and
earlier releases have booked.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import AsyncIterator, Collection, Iterable
from contextlib import suppress
from functools import partial
from hashlib import sha256
from sys import intern
from typing import Any

from distinv.api import paging, query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.errors import InvalidRequest, VersionMismatch
from distinv.files.booking.import_history import with_restoring
from distinv.files.booking.marks import (
    ORDER_KEY,
    import_in_note,
    import_of,
    undo_reference,
)
from distinv.files.checking.preview import Key
from distinv.files.orders.balance import Balance, Movement, Part, after_undo
from distinv.files.orders.days import day_in
from distinv.inventory.protocol.commands import Metadata
from distinv.inventory.protocol.compatibility import effects_of
from distinv.inventory.protocol.history import KIND_NAMES, SALE_KINDS, PartlyReversed, Reversed
from distinv.inventory.protocol.rules import LIMITS, is_text
from distinv.model import LedgerEntry, Page, Reservation

AMENDED = "order changed"
"""Start of the note of a sale or a reversal that changes the lines of an order."""
CANCELLED = "order cancelled"
"""Start of the note of an entry of 0 units, which records that an unsold order was cancelled."""
LOOKUPS_PER_PAGE = 50
"""Number of lookups by reference that take about as long as reading a full page of the ledger."""
_NUMBER = re.compile(r"(#?)([0-9]+)((?:\.0)?)")
"""Matches a reference in the forms between which spreadsheets and other programs convert."""
_RECENT_ENTRIES = 200
_FORMS_MAX = 3
_PARCELS_US = 90 * 86_400 * 10**6
"""The longest time that is expected between two parcels of an order without a reservation."""
_OPEN = ("waiting", "held", "committed")
_SALES = [KIND_NAMES[kind] for kind in SALE_KINDS]


def order_key(reference: str, state: Iterable[object] = ()) -> str:
    """Return the idempotency key for the command that follows a state of an order's entries.

    All imports that have seen the same entries choose the same key. Only one of their commands is
    applied, and the others must read its entries before they get another key.
    """
    return ORDER_KEY + sha256(repr((reference, *state)).encode()).hexdigest()[:32]


class OrderLedger:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._entries: dict[str, list[Movement]] = {}
        self._commands: dict[int, list[Movement]] = {}
        """The sales and reversals of the commands that have been read from the history."""
        self._reversals: dict[int, list[Movement]] = {}
        """The reversals among them, by the seq that they reverse."""
        self._imports: set[str] = set()
        """Ids of the imports that have been found, but not yet checked for an undo."""
        self._undone_imports: set[str] = set()
        self._cancellations: dict[str, set[str]] = {}
        """The imports that have recorded an unsold order as cancelled, by reference."""
        self._forms: list[tuple[str, int, str]] = []
        """The ways in which recent sales write their numbers: prefix, padded width and suffix."""
        self._archived_to = 0
        self._begins_us: int | None = None
        self.reservations: dict[str, dict[int, Reservation]] = {}
        """The open reservations of each order. If there is an archive, also the ended ones."""
        self._keys: dict[Key, Key] = {}
        """One shared copy of each level's key."""

    # --- reading --------------------------------------------------------------------------------

    async def load(self, references: Collection[str]) -> None:
        """Read the entries with these references."""
        backend = self._backend
        first = await backend.query_page(lambda at: query_builders.ledger(after=at, limit=1), None)
        self._archived_to = first.archived_to
        if not backend.is_partitioned:
            self._begins_us = min([time_us_of(entry.at) for entry in first], default=None)
            latest = query_builders.ledger(limit=_RECENT_ENTRIES, newest_first=True)
            sales = [at for at in await backend.query(latest) if at.kind in _SALES]
            numbers = filter(None, [_NUMBER.fullmatch(at.reference or "") for at in sales])
            forms = Counter([(at[1], len(at[2]) * (at[2][0] == "0"), at[3]) for at in numbers])
            self._forms = [form for form, _ in forms.most_common(_FORMS_MAX)]
            references = {*references, *[at for each in references for at in self._spelled(each)]}
        # In this sequence, a reservation that is fulfilled meanwhile is not missed by both.
        await self._load_reservations(references)
        await self._load_entries(references, first.as_of - first.archived_to)
        # Other references may have reversed a return, or what an undo has left of a sale.
        await self.load_reversals(
            (min(each.target or each.seq, found[0].seq), sku)
            for found in self._entries.values()
            for each in found
            if each.kind != "sale" or each.import_id in self._undone_imports
            for sku, _ in each.deltas
        )

    async def _load_entries(self, references: Collection[str], commands: int) -> None:
        """Scan the ledger if that is cheaper than looking up each reference."""
        pages = len(references) // LOOKUPS_PER_PAGE
        if pages and commands <= pages * LIMITS.page_rows:
            async for page in self._pages(query_builders.ledger):
                await self._add([each for each in page if each.reference in references])
                if page.next is None:
                    return await self._load_undos()
                if not (pages := pages - 1):
                    break
        return await self.refresh(references)

    async def _load_reservations(self, references: Collection[str], **only: str) -> None:
        listing = query_builders.list_reservations
        for state in [None] if self._archived_to else _OPEN:
            with suppress(InvalidRequest, VersionMismatch):  # Older servers have no backorders.
                async for page in self._pages(listing, state=state, **only):
                    for each in [each for each in page if each.reference in references]:
                        self.reservations.setdefault(each.reference, {})[each.id] = each

    async def load_reversals(self, sales: Iterable[tuple[int, str]]) -> None:
        """Find the reversals, under any reference, of the sales with these seqs and SKUs."""
        for sku, since in {sku: seq for seq, sku in sorted(sales, reverse=True)}.items():
            await self._read_reversals(sku=sku, since=max(since, self._archived_to + 1))
        await self._load_undos()

    async def _load_undos(self) -> None:
        while self._imports:
            import_id = self._imports.pop()
            if import_id and await self._read_reversals(reference=undo_reference(import_id)):
                self._undone_imports.add(import_id)

    async def _read_reversals(self, **filters: Any) -> bool:
        """Read the reversals among some ledger entries. Return whether there are any entries."""
        found = False
        if not self._backend.is_partitioned:
            async for page in self._pages(query_builders.ledger, **filters):
                found |= bool(page)
                for seq in [each.seq for each in page if each.kind == "reverse"]:
                    await self._read_command(seq)
        return found

    async def refresh(self, references: Iterable[str]) -> None:
        """Read the entries with these references again."""
        for reference in references:
            if not is_text(reference, LIMITS.reference_chars, 1):
                continue  # Nothing can be booked under it, and the query would be rejected.
            if self.reservations.pop(reference, None):
                await self._load_reservations([reference], reference=reference)
            self._entries.pop(reference, None)
            async for page in self._pages(query_builders.ledger, reference=reference):
                await self._add(page)
        await self._load_undos()

    def _pages(self, listing: Any, **filters: Any) -> AsyncIterator[Page[Any]]:
        return paging.pages(self._backend, partial(listing, **filters))

    async def _add(self, entries: Iterable[LedgerEntry]) -> None:
        for each in entries:
            name, note, key = each.reference or "", each.note or "", (each.sku, each.location)
            import_id, is_sale = import_in_note(note), each.kind in _SALES
            self._imports.add(import_id)
            if each.kind == "adjust" and note.startswith(CANCELLED):
                self._cancellations.setdefault(name, set()).add(import_id)
            is_return = each.reason == "returned" or (import_id and each.reason == "correction")
            if not (is_sale or each.kind == "reverse" or (each.kind == "receive" and is_return)):
                continue
            found, stamp = self._entries.setdefault(name, []), (each.seq, time_us_of(each.at))
            if each.kind == "reverse" and not self._backend.is_partitioned:
                read = await self._read_command(each.seq)
                own = [at for at in read if at.target and at.reference == name]
                found += [at for at in own if at not in found]
                continue
            last = found[-1] if is_sale and found and found[-1].kind == "sale" else None
            if last is None or (last.seq, last.time_us) != stamp:
                occurred = None if each.occurred_at is None else time_us_of(each.occurred_at)
                about = Metadata(each.reason, name, note, occurred)
                found.append(last := _movement(*stamp, about, import_id, is_sale=is_sale))
                last.is_parcel = each.kind == "fulfill" and not import_id
                # Earlier releases named the import only in the key if the rows had their own notes.
                if note and not import_id and not self._backend.is_partitioned:
                    for same in await self._read_command(each.seq):
                        last.import_id = same.import_id
            last.deltas[self._keys.setdefault(key, key)] += each.delta

    async def _read_command(self, seq: int) -> list[Movement]:
        """Read a command and those that it reverses, which its ledger entries do not name."""
        if seq in self._commands or seq <= self._archived_to:
            return self._commands.get(seq, [])
        found = self._commands[seq] = []
        for row in (await self._backend.query(query_builders.command_at(seq))).rows:
            self._imports.add(import_id := import_of(row))
            for effect, restores in with_restoring(effects_of(row)):
                subject, is_sale = effect.subject, effect.kind in SALE_KINDS
                each = _movement(seq, row.time_us, effect.about, import_id, is_sale=is_sale)
                for line in effect.lines:
                    each.deltas[line.sku, line.location] += line.delta
                if isinstance(subject, PartlyReversed):
                    each.totals = Counter({at[:2]: abs(at[2]) for at in sorted(subject.lines)})
                if isinstance(subject, Reversed | PartlyReversed) and effect.lines:
                    each.target, each.restores = subject.seq, restores
                    self._reversals.setdefault(subject.seq, []).append(each)
                if each.target or is_sale:
                    found.append(each)
        for target in [each.target for each in found if each.kind != "undo"]:
            await self._read_command(target)
        return found

    # --- results --------------------------------------------------------------------------------

    def has(self, reference: str) -> bool:
        return reference in self._entries or reference in self.reservations

    def is_cancelled(self, reference: str) -> bool:
        """Return whether an import has found the order cancelled before any had sold it."""
        return bool(self._cancellations.get(reference, set()) - self._undone_imports)

    def respellings(self, reference: str) -> list[str]:
        """Return the booked references that write the same number differently, such as `0017`."""
        return [each for each in self._spelled(reference) if each in self._entries]

    def _spelled(self, reference: str) -> list[str]:
        if not self._forms or not (found := _NUMBER.fullmatch(reference)):
            return []
        digits = found[2].lstrip("0")
        names = [start + digits.zfill(width) + end for start, width, end in self._forms]
        return [name for name in names if name != reference]

    def has_only_sale(self, reference: str, units: Counter[Key], when: tuple[object, str]) -> bool:
        """Return whether exactly this sale, and nothing else, has been booked for an order."""
        if len(found := self._entries.get(reference, [])) != 1 or found[0].seq in self._reversals:
            return False
        return -found[0].deltas == units and (found[0].occurred_us, found[0].day) == when

    def may_be_archived(self, occurred_us: int | None) -> bool:
        """Return whether the archived history could contain an event of this time."""
        is_later = occurred_us is not None and occurred_us > (self._begins_us or occurred_us)
        return self._archived_to > 0 and not is_later

    def next_key(self, reference: str) -> str:
        found = self._entries.get(reference, ())
        seqs = {seq for each in found for seq in (each.seq, each.target)}
        undos = [at.seq for seq in seqs for at in self._reversals.get(seq, ()) if at.kind == "undo"]
        # With partitions, a seq alone does not identify a command.
        stamps = sorted({(each.seq, each.time_us) for each in found})
        return order_key(reference, [*stamps, *sorted(undos)])

    def balance(self, reference: str) -> Balance:
        found, balance = self._entries.get(reference, []), Balance()
        parts: list[Part] = []
        rest: dict[Movement, Counter[Key]] = {}
        for each in found:
            if each in rest:
                continue
            if sales := [at for at in self._commands.get(each.target, ()) if -at.deltas]:
                others = [part for sale in sales for part in self._follow(sale, reference, rest)]
                parts += [at for at in others if at.movement in found and not at.is_out]
            elif each.kind == "sale" or not -each.deltas:  # A delivery may have the same number.
                parts += self._follow(each, reference, rest)
        balance.add(reference, parts)
        sales, shipped = [each for each in found if each.kind == "sale"], Counter[Key]()
        for reservation in self.reservations.get(reference, {}).values():
            for line in reservation.fulfilled:
                shipped[line.sku, line.location or ""] += line.quantity
            for line in reservation.lines if reservation.state in _OPEN else ():
                balance.open[line.sku] += line.quantity
        # Any sale may be a later parcel, except the one with which an import began the order.
        is_continued = sales and sales[0].is_amendment
        if self._archived_to and (is_continued or not (sales and sales[0].import_id)):
            is_cut = (
                shipped - sum([-each.deltas for each in sales], Counter[Key]())
                or any(0 < each.target <= self._archived_to and +each.deltas for each in found)
                or (is_continued and reference not in self.reservations)
            )
            is_near = sales and not shipped and self.may_be_archived(sales[0].time_us - _PARCELS_US)
            balance.history = "cut" if is_cut else "near" if is_near else "unsure"
        return balance

    def _follow(self, first: Movement, name: str, rest: dict[Movement, Counter[Key]]) -> list[Part]:
        """Apply all later reversals to a movement of an order, and return the parts in effect.

        `rest` has the changes of each reversal that no part accounts for yet.
        """
        parts = [Part(first, bool(-first.deltas), -first.deltas or +first.deltas)]
        reversals = [*self._reversals.get(first.seq, ())]
        for each in reversals:
            reversals += [at for at in self._reversals.get(each.seq, ()) if at not in reversals]
        for each in sorted(reversals, key=lambda each: each.seq):
            for part in [part for part in parts if part.movement.seq == each.target]:
                if each.reference in ("", name) or not self._is_for_another(each, part):
                    parts.append(part.reverse(each, rest.setdefault(each, each.deltas.copy())))
        parts = [part for part in parts if not part.restores]
        if not parts[0].is_out:
            return [part for part in parts if not part.is_out]
        if first.import_id in self._undone_imports or first.kind == "undo":
            after_undo(parts[0], parts[1:])
        return [part for part in parts if part.units]

    def _is_for_another(self, reversal: Movement, part: Part) -> bool:
        """Return whether a reversal concerns another order that shares a command with a part."""
        shared = [at for at in self._commands.get(reversal.target, ()) if -at.deltas & part.units]
        if part.parent and reversal.import_id:
            return len(shared) > 1 and reversal.reference != part.parent.movement.reference
        return reversal.reference in {at.reference for at in shared} - {part.movement.reference}


def _movement(
    seq: int, time_us: int, about: Metadata, import_id: str, *, is_sale: bool
) -> Movement:
    kind: Any = "cancellation" if import_id and about.reason == "correction" else "return"
    if is_sale or about.reference.startswith(undo_reference("")):
        kind = "sale" if is_sale else "undo"
    marks = intern(import_id), about.note.startswith(AMENDED), intern(day_in(about.note))
    return Movement(seq, time_us, kind, about.reference, about.occurred_at_us, *marks)
