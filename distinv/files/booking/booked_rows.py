"""Read the rows that earlier imports have booked from the ledger."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from attrs import evolve

from distinv.api import query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.entries import ledger_as_booked
from distinv.api.many_lists import rows_of_each
from distinv.api.paging import PAGE_ROWS, pages
from distinv.files.booking.marks import ImportMark, read_mark, undo_reference
from distinv.files.booking.senders import Senders
from distinv.inventory.protocol.kits import Kits
from distinv.inventory.protocol.level_key import LevelKey
from distinv.model import LedgerEntry

_MOVEMENTS = ("receive", "adjust", "ship", "fulfill")
"""The kinds of entry that book a row. A sale across partitions is fulfilled."""
_FIRST_PAGE_ROWS = 20
"""Most searches end early, so they begin with a small page."""


class BookedRow(NamedTuple):
    entry: LedgerEntry
    mark: ImportMark
    units: int
    """The change of stock, without the part that has been reversed or undone."""

    @property
    def level(self) -> LevelKey:
        return self.entry.sku, self.entry.location

    @property
    def booked_us(self) -> int:
        return time_us_of(self.entry.at)

    @property
    def moved_us(self) -> int:
        """The end of the row's span, which begins at `mark.document.since_us`."""
        return time_us_of(self.entry.occurred_at or self.entry.at)


async def rows_at(
    backend: Backend, since_us: Mapping[LevelKey, int], limit: int | None = None
) -> list[BookedRow]:
    """Return the rows booked at each level since its time, among its latest `limit` entries."""

    async def search(backend: Backend, level: LevelKey) -> list[LedgerEntry]:
        sku, location = level
        cluster = backend.cluster_of(sku)
        return await latest_entries(cluster, since_us[level], limit, sku=sku, location=location)

    found = await backend.run_each(search, list(since_us))
    return await rows_in(backend, [entry for entries in found for entry in entries])


async def latest_entries(
    backend: Backend, since_us: int, limit: int | None = None, **filters: Any
) -> list[LedgerEntry]:
    """Return the entries that were booked since a time, newest first.

    The ledger's own filter `since` would be rejected if that time is archived.
    """
    found: list[LedgerEntry] = []
    listing = partial(ledger_as_booked, newest_first=True, **filters)
    page = await backend.query(listing(limit=_FIRST_PAGE_ROWS))
    while True:
        recent = [entry for entry in page if time_us_of(entry.at) >= since_us]
        found += recent
        if page.next is None or len(recent) < len(page) or (limit and len(found) >= limit):
            return found[:limit]
        rows = min(PAGE_ROWS, _FIRST_PAGE_ROWS + 4 * len(found), limit or PAGE_ROWS)
        page = await backend.query(listing(after=page.next, limit=rows))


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
        if entry.kind in _MOVEMENTS and entry.note:
            mark = read_mark(entry.note)
            if mark.import_id:
                rows.append(BookedRow(entry, mark, entry.delta))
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
