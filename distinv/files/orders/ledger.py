"""Find out from the ledger what has been booked under the references of a file's orders.

Idempotency keys expire, but the ledger does not, and it also has the sales that other programs and
earlier releases have booked.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Collection, Iterable, Iterator
from contextlib import suppress
from datetime import datetime
from functools import partial
from hashlib import sha256
from sys import intern
from typing import Any, NamedTuple

from attrs import Factory, define

from distinv.api import paging, query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.errors import InvalidRequest, VersionMismatch
from distinv.files.booking.import_history import (
    ORDER_KEY,
    import_in_note,
    import_of,
    undo_reference,
)
from distinv.files.checking.preview import Key
from distinv.files.orders.days import day_in
from distinv.files.reversal_totals import ReversalTotals
from distinv.inventory.protocol.history import (
    KIND_NAMES,
    SALE_KINDS,
    Effect,
    Kind,
    Reversed,
)
from distinv.inventory.protocol.queries import HistoryRow
from distinv.inventory.protocol.rules import LIMITS, is_text
from distinv.model import LedgerEntry, Page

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
_SALES = [KIND_NAMES[kind] for kind in SALE_KINDS]


@define
class Booked:
    """The balance of one order: what is sold, open and back, excluding what was undone."""

    sales: dict[int, Counter[Key]] = Factory(dict)
    """The units of each sale, by seq."""
    open: Counter[str] = Factory(Counter)
    """Units of each SKU that open reservations will sell."""
    amended: Counter[Key] = Factory(Counter)
    """Units that were taken back because the order had changed, or were cancelled and resold."""
    is_extended: bool = False
    """Whether a sale has added to the order because it had changed."""
    back: Counter[str] = Factory(Counter)
    """Units of each SKU that were returned or cancelled."""
    cancelled: Counter[Key] = Factory(Counter)
    """The part of `back` that an import has cancelled. These goods never left."""
    elsewhere: Counter[str] = Factory(Counter)
    """Units of each SKU that came back under other references. See `load_reversals`."""
    return_times: set[int | None] = Factory(set)
    """The `occurred_at` of the returns."""
    reversible: dict[int, Counter[Key]] = Factory(dict)
    """Units that can still be reversed, by the seq of a sale or of the undo of a return."""
    times: set[int | None] = Factory(set)
    """The `occurred_at` of the sales."""
    days: set[str] = Factory(set)
    imported: set[int] = Factory(set)
    """Seqs of the sales that an import has booked. Any other command may cover several orders."""


class _Comeback(NamedTuple):
    seq: int
    reversed_seq: int
    """Seq of the command that this one reverses, or 0 if the goods were simply received."""
    units: Counter[Key]
    is_amendment: bool
    reference: str
    occurred_us: int | None
    reason: str | None
    import_id: str
    effect: int = 0
    """Index of the reversal among the effects of its command."""

    @property
    def is_cancellation(self) -> bool:
        return bool(self.import_id) and self.reason == "correction" and not self.is_amendment


@define
class _Sale:
    units: Counter[Key]
    occurred_us: int | None
    day: str
    import_id: str
    is_extension: bool


@define
class _Entries:
    """The ledger entries with one reference. Tuples save memory when a large file is repeated."""

    sales: dict[int, _Sale] = Factory(dict)
    comebacks: tuple[_Comeback, ...] = ()
    stamps: tuple[tuple[int, datetime], ...] = ()
    """Seq and time of each command. With partitions, a seq alone does not identify a command."""

    def units(self, seq: int) -> Counter[Key]:
        return self.sales[seq].units if seq in self.sales else Counter()


def order_key(reference: str, state: Iterable[object] = ()) -> str:
    """Return the idempotency key for the command that follows a state of an order's entries.

    All imports that have seen the same entries choose the same key. Only one of their commands is
    applied, and the others must read its entries before they get another key.
    """
    return ORDER_KEY + sha256(repr((reference, *state)).encode()).hexdigest()[:32]


class OrderLedger:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._entries: dict[str, _Entries] = {}
        self._totals = ReversalTotals()
        self._exhausted: dict[int, dict[Key, int] | None] = {}
        self._undone: dict[int, dict[int, Counter[Key]]] = {}
        """Units of each command that an undo has reversed, by the seq of the undo."""
        self._void: set[int] = set()
        """Seqs of the commands of which an undo has left nothing."""
        self._undos: dict[int, str] = {}
        """The import that each command of an undo takes back."""
        self._imports: set[str] = set()
        """Ids of the imports that have been found, but not yet checked for an undo."""
        self._undone_imports: set[str] = set()
        self._cancellations: dict[str, set[str]] = {}
        """The imports that have recorded an unsold order as cancelled, by reference."""
        self._unread: dict[int, set[str]] = {}
        """Commands whose entries do not say enough, and their references."""
        self._reversals: dict[int, list[_Comeback]] = {}
        """The reversals that `load_reversals` has found, by the seq that they reverse."""
        self._reversal_seqs: set[int] = set()
        self._withdrawn: dict[int, set[str]] = {}
        """SKUs of each sale that its import had taken back itself, before it was undone."""
        self._forms: list[tuple[str, int, str]] = []
        """The ways in which recent sales write their numbers: prefix, padded width and suffix."""
        self._is_archived = False
        self._begins_us: int | None = None
        self._open: dict[str, Counter[str]] = {}
        self._keys: dict[Key, Key] = {}
        """One shared copy of each level's key."""

    # --- reading --------------------------------------------------------------------------------

    async def load(self, references: Collection[str]) -> None:
        """Read the entries with these references."""
        backend = self._backend
        first = await backend.query_page(lambda at: query_builders.ledger(after=at, limit=1), None)
        self._is_archived = first.archived_to > 0
        for entry in () if backend.is_partitioned else first:
            self._begins_us = time_us_of(entry.at)
        if not backend.is_partitioned:
            latest = query_builders.ledger(limit=_RECENT_ENTRIES, newest_first=True)
            sales = [at for at in await backend.query(latest) if at.kind in _SALES]
            numbers = filter(None, [_NUMBER.fullmatch(at.reference or "") for at in sales])
            forms = Counter([(at[1], len(at[2]) * (at[2][0] == "0"), at[3]) for at in numbers])
            self._forms = [form for form, _ in forms.most_common(_FORMS_MAX)]
            references = {*references, *[at for each in references for at in self._spelled(each)]}
        # In this sequence, a reservation that is fulfilled meanwhile is not missed by both.
        await self._load_reservations(references)
        await self._load_entries(references, first.as_of - first.archived_to)
        await self._load_withdrawn()
        # A return may have been reversed by hand, and so without the order's reference.
        await self.load_reversals(
            (each.seq, sku)
            for found in self._entries.values()
            for each in found.comebacks
            for sku, _ in each.units or found.units(each.reversed_seq)
            if each.reversed_seq
        )

    async def _load_entries(self, references: Collection[str], commands: int) -> None:
        """Scan the ledger if that is cheaper than looking up each reference."""
        pages = len(references) // LOOKUPS_PER_PAGE
        if pages and commands <= pages * LIMITS.page_rows:
            async for page in self._pages(query_builders.ledger):
                self._add([each for each in page if each.reference in references])
                if page.next is None:
                    await self._complete()
                    return
                if not (pages := pages - 1):
                    break
        await self.refresh(references)

    async def _load_withdrawn(self) -> None:
        """Find the sales of undone imports that left nothing for the undo to reverse."""
        sales = [
            (seq, sku, sale.import_id, sale.units)
            for found in self._entries.values()
            for seq, sale in found.sales.items()
            if sale.import_id in self._undone_imports
            for sku in by_sku(sale.units).keys() - self._undone_skus(seq, None)
        ]
        await self.load_reversals([(seq, sku) for seq, sku, _, _ in sales])
        for seq, sku, import_id, units in sales:
            own = [at for at in self._reversals.get(seq, ()) if at.import_id == import_id]
            if any(by_sku(at.units)[sku] for at in own) and not by_sku(self._left(seq, units))[sku]:
                self._withdrawn.setdefault(seq, set()).add(sku)

    async def _load_reservations(self, references: Collection[str], **only: str) -> None:
        found: dict[int, Any] = {}
        for state in ("waiting", "held", "committed"):
            with suppress(InvalidRequest, VersionMismatch):  # Older servers have no backorders.
                async for page in self._pages(
                    query_builders.list_reservations, state=state, **only
                ):
                    found |= {at.id: at for at in page if at.reference in references}
        for each in found.values():
            for line in each.lines:
                self._open.setdefault(each.reference, Counter())[line.sku] += line.quantity

    async def load_reversals(self, sales: Iterable[tuple[int, str]]) -> None:
        """Find the reversals, under any reference, of the sales with these seqs and SKUs."""
        seqs: set[int] = set()
        for sku, since in {sku: seq for seq, sku in sorted(sales, reverse=True)}.items():
            async for page in self._pages(query_builders.ledger, sku=sku, since=since):
                seqs |= {each.seq for each in page if each.kind == "reverse"}
        seqs -= self._reversal_seqs
        self._reversal_seqs |= seqs
        for seq in sorted(seqs):
            for row in (await self._backend.query(query_builders.command_at(seq))).rows:
                self._imports.update(filter(None, [import_of(row)]))
                for at, effect, subject in self._totals.read(row):
                    if not effect.about.reference.startswith(undo_reference("")):
                        comeback = _comeback(seq, at, subject.seq, effect)
                        self._reversals.setdefault(subject.seq, []).append(comeback)
        await self._complete()

    async def refresh(self, references: Iterable[str]) -> None:
        """Read the entries with these references again."""
        for reference in references:
            if not is_text(reference, LIMITS.reference_chars, 1):
                continue  # Nothing can be booked under it, and the query would be rejected.
            if self._open.pop(reference, None):
                await self._load_reservations([reference], reference=reference)
            self._entries.pop(reference, None)
            async for page in self._pages(query_builders.ledger, reference=reference):
                self._add(page)
        await self._complete()

    def _pages(self, listing: Any, **filters: Any) -> AsyncIterator[Page[Any]]:
        return paging.pages(self._backend, partial(listing, **filters))

    def _add(self, entries: Iterable[LedgerEntry]) -> None:
        has_history = not self._backend.is_partitioned
        for each in entries:
            seq, key, note = each.seq, (each.sku, each.location), each.note or ""
            import_id, is_sale = import_in_note(note), each.kind in _SALES
            if each.kind == "adjust" and note.startswith(CANCELLED) and each.reference:
                self._cancellations.setdefault(each.reference, set()).add(import_id)
                self._imports.update([import_id] if has_history else ())
            is_return = each.reason == "returned" or (import_id and each.reason == "correction")
            if not (is_sale or each.kind == "reverse" or (each.kind == "receive" and is_return)):
                continue
            assert each.reference is not None
            if (found := self._entries.get(each.reference)) is None:
                found = self._entries[each.reference] = _Entries()
            found.stamps = tuple({*found.stamps, (seq, each.at)})
            occurred_us = None if each.occurred_at is None else time_us_of(each.occurred_at)
            if is_sale:
                if seq not in found.sales:
                    marks = intern(day_in(note)), intern(import_id), note.startswith(AMENDED)
                    found.sales[seq] = _Sale(Counter(), occurred_us, *marks)
                found.sales[seq].units[self._keys.setdefault(key, key)] -= each.delta
            elif each.kind == "receive" or not has_history:
                units = +Counter({key: each.delta})
                about = note.startswith(AMENDED), each.reference, occurred_us, each.reason
                found.comebacks += (_Comeback(seq, 0, units, *about, import_id),)
            if has_history and import_id:
                self._imports.add(import_id)
            # Earlier releases named the import only in the key if the rows had their own notes.
            if has_history and (each.kind == "reverse" or (note and not import_id)):
                self._unread.setdefault(seq, set()).add(each.reference)

    async def _complete(self) -> None:
        """Read from the history which commands have been reversed, and by how much."""
        unread, self._unread = self._unread, {}
        for seq, references in sorted(unread.items()):
            for row in (await self._backend.query(query_builders.command_at(seq))).rows:
                self._read_command(row, references)
        imports, self._imports = self._imports, set()
        for import_id in sorted(imports):
            seqs: set[int] = set()
            reference = undo_reference(import_id)
            async for page in self._pages(query_builders.ledger, reference=reference):
                seqs |= {each.seq for each in page if each.kind == "reverse"}
                self._undone_imports.update([import_id] if page else ())
            for seq in sorted(seqs - self._undos.keys()):
                self._undos[seq] = import_id
                for row in (await self._backend.query(query_builders.command_at(seq))).rows:
                    self._read_undo(row)

    def _read_command(self, row: HistoryRow, references: Collection[str]) -> None:
        if import_id := import_of(row):
            self._imports.add(import_id)
            for reference in references:
                if sale := self._entries[reference].sales.get(row.seq):
                    sale.import_id = import_id
        for at, effect, subject in self._totals.read(row):
            # A decrease reverses a delivery whose number is the same as the order's.
            if effect.about.reference in references and all(by.delta >= 0 for by in effect.lines):
                found = self._entries[effect.about.reference]
                found.comebacks += (_comeback(row.seq, at, subject.seq, effect),)

    def _read_undo(self, row: HistoryRow) -> None:
        for _, effect, subject in self._totals.read(row):
            undone = self._undone.setdefault(subject.seq, {})
            undone[row.seq] = undone.get(row.seq, Counter()) + _units_of(effect)
            if isinstance(subject, Reversed):
                self._void.add(subject.seq)

    # --- results --------------------------------------------------------------------------------

    def has(self, reference: str) -> bool:
        return reference in self._entries or reference in self._open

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
        found = self._entries.get(reference)
        if found is None or len(found.stamps) != 1 or found.comebacks:
            return False
        return any(
            sold.units.items() == units.items()
            and (sold.occurred_us, sold.day) == when
            and seq not in self._undone
            and seq not in self._withdrawn
            for seq, sold in found.sales.items()
        )

    def sales_of(self, import_id: str, references: Iterable[str]) -> set[int]:
        """Return the seqs of the sales with these references that an import has booked."""
        found = [self._entries[each].sales for each in references if each in self._entries]
        return {seq for sales in found for seq, at in sales.items() if at.import_id == import_id}

    def may_be_archived(self, reference: str, occurred_us: int | None) -> bool:
        """Return whether the archived history could contain a part of an order."""
        is_later = occurred_us is not None and occurred_us > (self._begins_us or occurred_us)
        found = self._entries.get(reference)
        # Any sale may be a later parcel, except the one with which an import began the order.
        first = next(iter(found.sales.values()), None) if found else None
        is_whole = first and first.import_id and not first.is_extension
        return self._is_archived and not is_later and not is_whole

    def next_key(self, reference: str) -> str:
        found = self._entries.get(reference) or _Entries()
        seqs = {seq for seq, _ in found.stamps} | {each.reversed_seq for each in found.comebacks}
        undos = sorted([undo for seq in seqs for undo in self._undone.get(seq, ())])
        undos += sorted([by for seq in seqs for by in self._totals.withdrawals(seq)])
        stamps = sorted([(seq, time_us_of(at)) for seq, at in found.stamps])
        return order_key(reference, [*stamps, *undos])

    def booked(self, reference: str) -> Booked:
        found, booked = self._entries.get(reference), Booked()
        booked.open.update(self._open.get(reference, ()))
        if found is None:
            return booked
        imports = {seq: at.import_id for seq, at in found.sales.items() if at.import_id}
        booked.imported = set(imports)
        comebacks = [*found.comebacks, *self._elsewhere(reference, found.sales)]
        comebacks = list(self._standing(sorted(comebacks, key=lambda each: each.seq), found))
        void = {seq: self._undone_skus(seq, imports.get(seq)) for seq in found.sales}
        for seq in found.sales:
            sold = found.units(seq)
            if any(
                sold <= self._totals.of(seq, sold, (at + 1, 0)) for at in self._undone.get(seq, ())
            ):
                self._void.add(seq)
        sale_of: dict[int, int] = {}
        for each in comebacks:
            sale = sale_of.get(each.reversed_seq, each.reversed_seq)
            void.setdefault(sale, self._undone_skus(sale, None))
            for undo in self._undone.get(each.seq, ()) if sale else ():
                # The sale stays reversed, so the undo of its return is reversed in its place.
                sale_of[undo] = sale
                void[sale] |= self._undone_skus(undo, imports.get(sale, ""))

        def kept(sale: int, units: Counter[Key]) -> Counter[Key]:
            levels = () if sale in self._void else units.items()
            return Counter({key: each for key, each in levels if key[0] not in void[sale]})

        for seq, entry in found.sales.items():
            if units := kept(seq, entry.units):
                booked.sales[seq] = units
                booked.reversible[seq] = self._left(seq, units)
                booked.is_extended |= entry.is_extension
                booked.times.add(entry.occurred_us)
                booked.days.update([] if entry.is_extension and not entry.day else [entry.day])
        resales = {at: +units for at, units in booked.sales.items() if found.sales[at].is_extension}
        for each in comebacks:
            units = kept(sale := sale_of.get(each.reversed_seq, each.reversed_seq), each.units)
            if each.reversed_seq != sale:
                booked.reversible[each.reversed_seq] -= units
            for undo, undone in self._undone.get(each.seq, {}).items():
                if sale:
                    booked.reversible.setdefault(undo, Counter()).update(units & undone)
                units -= undone
            if each.reference == reference and each.is_cancellation:
                for seq in sorted([seq for seq in resales if seq > each.seq]):
                    reinstated = units & resales[seq]
                    resales[seq] -= reinstated
                    units -= reinstated
                    booked.amended += reinstated
                booked.cancelled += units
            if each.reference != reference:
                booked.elsewhere += by_sku(units)
            elif each.is_amendment:
                booked.amended += units
            elif units:
                booked.back += by_sku(units)
                booked.return_times.add(each.occurred_us)
        return booked

    def _standing(self, comebacks: Iterable[_Comeback], found: _Entries) -> Iterator[_Comeback]:
        """Yield the comebacks with the units that have not been withdrawn."""
        totals, taken = self._totals, defaultdict[int, Counter[Key]](Counter)
        for each in comebacks:
            units, sale = each.units, each.reversed_seq
            if not units and (sold := found.units(sale)):  # The goods were not restocked.
                units = totals.of(sale, sold, (each.seq, each.effect + 1))
                units -= totals.of(sale, sold, (each.seq, each.effect))
            if totals.withdrawals(each.seq):
                earlier = taken[each.seq]
                share = totals.of(each.seq, units + earlier, is_sale=False) - earlier
                earlier.update(share)
                units = units - share
            yield each._replace(units=units)

    def _elsewhere(self, reference: str, sales: Iterable[int]) -> Iterator[_Comeback]:
        """Yield the reversals under other references, also those that repeat an undone one."""
        sources = [(seq, "") for seq in sales]
        for seq, name in sources:
            for each in self._reversals.get(seq, ()):
                if name and each.reference not in (name, reference) and self._is_shared(seq, each):
                    continue
                undos = [(undo, each.reference) for undo in self._undone.get(each.seq, ())]
                sources += [undo for undo in undos if undo not in sources]
                if each.reference != reference:
                    yield each

    def _is_shared(self, undo: int, reversal: _Comeback) -> bool:
        """Return whether an undo has reversed several commands at the levels of its reversal."""
        return (
            sum([bool(at[undo] & reversal.units) for at in self._undone.values() if undo in at]) > 1
        )

    def _undone_skus(self, seq: int, import_id: str | None) -> set[str]:
        """Return the SKUs of a command that the undo of an import, or any undo, has reversed."""
        undos = self._undone.get(seq, {}).items()
        return self._withdrawn.get(seq, set()) | {
            sku for at, units in undos if import_id in (None, self._undos[at]) for sku, _ in units
        }

    def _left(self, seq: int, units: Counter[Key]) -> Counter[Key]:
        if (most := self._exhausted.get(seq, {})) is None:
            return Counter()
        return (units - self._totals.of(seq, units)) & Counter({**units, **most})

    def note_exhausted(self, seq: int, left: dict[Key, int] | None) -> None:
        """Record that the servers would reverse only `left` of a sale, or nothing if it is None.

        A reversal with a reference of its own is not among the order's entries.
        """
        self._exhausted[seq] = left and {**(self._exhausted.get(seq) or {}), **left}


def _comeback(seq: int, at: int, reversed_seq: int, effect: Effect) -> _Comeback:
    about = effect.about
    is_amendment = about.note.startswith(AMENDED)
    occurred_us = about.occurred_at_us if about.occurred else None
    return _Comeback(
        seq,
        reversed_seq,
        _units_of(effect),
        is_amendment,
        about.reference,
        occurred_us,
        about.reason,
        import_in_note(about.note),
        at,
    )


def _units_of(effect: Effect) -> Counter[Key]:
    units: Counter[Key] = Counter()
    for line in effect.lines if effect.kind == Kind.REVERSE else ():
        units[line.sku, line.location] += abs(line.delta)
    return +units


def by_sku(units: Counter[Key]) -> Counter[str]:
    total: Counter[str] = Counter()
    for (sku, _), each in units.items():
        total[sku] += each
    return total
