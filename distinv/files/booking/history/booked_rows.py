"""Read the rows that earlier imports have booked from the ledger."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from attrs import evolve

from distinv.api import query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.entries import ledger_as_booked
from distinv.api.history.latest import entries_at
from distinv.api.many_lists import rows_of_each
from distinv.api.paging import pages
from distinv.files.booking.history.marks import (
    NO_MARK,
    UNNUMBERED,
    ImportMark,
    imported_kind,
    read_mark,
    undo_reference,
)
from distinv.files.booking.history.senders import Senders
from distinv.inventory.protocol.kits import Kits
from distinv.inventory.protocol.level_key import LevelKey
from distinv.inventory.protocol.reasons import may_settle_record
from distinv.model import TRANSIT, LedgerEntry, Page

MOVEMENTS = ("receive", "adjust", "ship", "fulfill")
"""The kinds of entry that book a row. A sale across partitions is fulfilled."""
_NO_SALES = ("receive", "adjust", "transfer")


class BookedRow(NamedTuple):
    entry: LedgerEntry
    mark: ImportMark
    units: int
    """The change of stock, without the part that has been reversed or undone."""

    @property
    def level(self) -> LevelKey:
        return self.entry.sku, self.entry.location

    @property
    def number(self) -> str:
        """The number of the row's document, or ""."""
        return "" if self.entry.reference == UNNUMBERED else self.entry.reference or ""

    @property
    def booked_us(self) -> int:
        return time_us_of(self.entry.at)

    @property
    def moved_us(self) -> int:
        """The end of the row's span, which begins at `mark.document.since_us`."""
        return time_us_of(self.entry.occurred_at or self.entry.at)


async def sales_at(
    backend: Backend, since_us: Mapping[LevelKey, int], limit: int | None = None
) -> list[BookedRow]:
    """Return the sales booked at each level since its time, among its latest `limit` entries."""
    entries = await entries_at(backend, since_us, limit)
    return await rows_in(backend, [entry for entry in entries if entry.kind not in _NO_SALES])


async def undone_among(backend: Backend, import_ids: Collection[str]) -> set[str]:
    """Return the imports that may have been undone, at least in part."""
    first_pages = await backend.run_each(_first_page_of_undo, import_ids)
    return {each for each, page in zip(import_ids, first_pages, strict=True) if page or page.next}


async def _first_page_of_undo(backend: Backend, import_id: str) -> Page[LedgerEntry]:
    reference = undo_reference(import_id)
    return await backend.query_page(
        lambda cursor: ledger_as_booked(reference=reference, after=cursor, limit=1), None
    )


async def rows_in(backend: Backend, entries: Sequence[LedgerEntry]) -> list[BookedRow]:
    """Return the rows of imports among some entries, oldest first."""
    rows = await backend.run_blocking(partial(_marked, entries))
    # Anyone can type a mark, so one command of each import must prove its sender.
    samples = {row.mark.import_id: row.entry for row in rows}
    senders = Senders(backend)
    await senders.load(samples.values())
    import_ids = set()
    for import_id, entry in samples.items():
        sender = await senders.of(entry)
        if sender.writes_marks or sender.import_id == import_id:
            import_ids.add(import_id)
    undos = await entries_of(backend, [{"reference": undo_reference(each)} for each in import_ids])
    rows = [row for row in rows if row.mark.import_id in import_ids]
    return _without_reversed(rows, await _reversals_in(backend, [*undos, *entries]))


async def levels_by_hand(backend: Backend, numbers: Iterable[str]) -> dict[str, set[LevelKey]]:
    """Return the levels of the unreversed deliveries under each number that no import has sent."""
    entries = await entries_of(backend, [{"reference": number} for number in numbers])
    imported = {(row.entry.seq, row.level) for row in await rows_in(backend, entries)}
    rows = [BookedRow(entry, NO_MARK, entry.delta) for entry in entries]
    deliveries = [row for row in rows if imported_kind(row.entry.kind, row.units) == "receive"]
    levels: dict[str, set[LevelKey]] = {}
    for row in _without_reversed(deliveries, await _reversals_in(backend, entries)):
        entry = row.entry
        has_arrived = row.units and entry.location != TRANSIT and may_settle_record(entry.reason)
        if has_arrived and entry.reference and (entry.seq, row.level) not in imported:
            levels.setdefault(entry.reference, set()).add(row.level)
    return levels


async def entries_of(backend: Backend, filters: Iterable[Mapping[str, Any]]) -> list[LedgerEntry]:
    """Return the entries for each set of filters, including reversals that inherit a reference."""
    ledgers = [partial(ledger_as_booked, **each) for each in filters]
    return [entry async for _, entry in rows_of_each(backend, ledgers)]


async def _reversals_in(backend: Backend, entries: Iterable[LedgerEntry]) -> list[LedgerEntry]:
    """Read the commands of reversals again, because only their facts say what they reverse."""
    commands = {
        (backend.cluster_of(entry.sku), entry.seq) for entry in entries if entry.kind == "reverse"
    }
    reversals: list[LedgerEntry] = []
    for cluster, seq in commands:
        async for page in pages(cluster, partial(query_builders.ledger, since=seq, until=seq)):
            reversals += page
    return reversals


def with_parts(rows: Iterable[BookedRow], kits: Kits) -> list[BookedRow]:
    """Replace the items that have become kits by their parts, as the rows of a file have them."""
    replaced = []
    for row in rows:
        if row.entry.sku not in kits:
            replaced.append(row)
            continue
        for sku, units in kits[row.entry.sku]:
            entry = evolve(row.entry, sku=sku, delta=units * row.entry.delta)
            replaced.append(BookedRow(entry, row.mark, units * row.units))
    return replaced


def _marked(entries: Iterable[LedgerEntry]) -> list[BookedRow]:
    rows = []
    for entry in entries:
        kind = imported_kind(entry.kind, entry.delta)
        if kind in MOVEMENTS and entry.note:
            mark = read_mark(entry.note)
            if mark.import_id:
                booked = entry if kind == entry.kind else evolve(entry, kind=kind)
                rows.append(BookedRow(booked, mark, entry.delta))
    return sorted(rows, key=lambda row: (row.entry.at, row.entry.seq))


def _without_reversed(rows: list[BookedRow], reversals: Iterable[LedgerEntry]) -> list[BookedRow]:
    """Subtract the reversals. Each applies to a command's level, which may have several rows."""
    reversed_units: Counter[tuple[int | None, LevelKey]] = Counter()
    for entry in reversals:
        if entry.kind == "reverse":
            reversed_units[entry.reverses, (entry.sku, entry.location)] -= entry.delta
    if not reversed_units:
        return rows
    left: Counter[tuple[int | None, LevelKey]] = Counter()
    for row in rows:
        left[row.entry.seq, row.level] += row.units
    remaining = []
    for row in rows:
        place = row.entry.seq, row.level
        share = 0
        if reversed_units[place] and reversed_units[place] == left[place]:
            share = row.units  # All rows are reversed, whatever their signs.
        elif reversed_units[place] * row.units > 0:
            share = min(reversed_units[place], row.units, key=abs)
        reversed_units[place] -= share
        left[place] -= row.units
        remaining.append(row._replace(units=row.units - share))
    return remaining
