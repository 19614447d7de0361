"""Read purchase orders and shipments, and compare them with the rows of a delivery."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Literal, Unpack

from attrs import evolve

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.api.history.latest import latest_entries
from distinv.api.history.reading import read_command
from distinv.api.many_lists import rows_of_each
from distinv.api.query_builders import ReadOptions
from distinv.errors import InvalidRequest, UnknownIncoming
from distinv.files.booking.documents.rules import RECENT_US
from distinv.files.booking.history.booked_rows import entries_of, rows_in
from distinv.files.booking.history.marks import UNNUMBERED
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.files.reading.rows.spans import DAY_US
from distinv.model import Incoming, IncomingLine, LedgerEntry

_LATELY_US = 7 * DAY_US
"""Time for which the note of a delivery may still be imported after its goods were scanned."""
_FEW_ITEMS = 20
"""For more items, one list of all open records is faster than a list for each."""


async def has_records(backend: Backend) -> bool:
    if backend.is_partitioned:
        return False
    return bool(await backend.query(query_builders.list_incoming(None, limit=1)))


async def record_named(
    backend: Backend, reference: str, **options: Unpack[ReadOptions]
) -> Incoming | None:
    with suppress(UnknownIncoming):
        return await backend.query(query_builders.get_incoming(reference, **options))
    return None


async def list_records(
    backend: Backend, state: Literal["open"] | None, skus: Collection[str]
) -> list[Incoming]:
    """Return at least the records that have any of these items, sorted by reference."""
    listings = [partial(query_builders.list_incoming, state, sku=sku) for sku in skus]
    # Even a list for one item makes the servers read every record, but the open ones are in memory.
    if len(skus) > (_FEW_ITEMS if state == "open" else 1):
        listings = [partial(query_builders.list_incoming, state)]
    found = {record.reference: record async for _, record in rows_of_each(backend, listings)}
    return [found[reference] for reference in sorted(found)]


def by_item(records: Iterable[Incoming]) -> defaultdict[str, list[Incoming]]:
    """Index records by SKU, so that a note is compared only with those that have its items."""
    index = defaultdict(list)
    for record in records:
        for line in record.lines:
            index[line.sku].append(record)
    return index


async def last_delivery_of(backend: Backend, record: Incoming) -> list[LedgerEntry]:
    """Return the entries of a record's last delivery, or none if it has been archived."""
    seq = record.last_delivery
    if seq is not None:
        with suppress(InvalidRequest):
            return await entries_of(backend, [{"since": seq, "until": seq}])
    return []


async def finished_by_hand(
    backend: Backend, records: Iterable[Incoming], note: Sequence[ImportRow]
) -> Incoming | None:
    """Return a lately finished record whose last delivery, or all deliveries, equal the note."""
    units = units_of(note)
    finished = [record for record in records if record.state != "open"]
    for record in sorted(finished, key=lambda record: -record.version):
        received = Counter({line.sku: line.received for line in record.lines})
        is_elsewhere = any(row.has_location and row.location != record.location for row in note)
        if is_elsewhere or not units <= received:
            continue
        finishing = await read_command(backend, record.version)
        if finishing is None or finishing.time_us < backend.clock_us() - _LATELY_US:
            return None
        entries = await last_delivery_of(backend, record)
        last: Counter[str] = Counter()
        for entry in entries:
            if entry.delta > 0:
                last[entry.sku] += entry.delta
        if units in (last, received) and not await rows_in(backend, entries):
            return record
    return None


async def imported_elsewhere(backend: Backend, note: Sequence[ImportRow]) -> str:
    """Return the record to whose location an import has lately taken the same unnumbered rows.

    Notes are otherwise compared only with those of their own location.
    """
    search = partial(latest_entries, backend, backend.clock_us() - RECENT_US, reference=UNNUMBERED)
    samples = await search(sku=note[0].sku)
    elsewhere = [entry for entry in samples if entry.location != note[0].location]
    settling = [row for row in await rows_in(backend, elsewhere) if row.mark.document.against]
    if not settling:
        return ""
    imported: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for row in await rows_in(backend, await search()):
        imported[row.mark.import_id][row.entry.sku] += row.units
    for row in settling:
        if imported[row.mark.import_id] == units_of(note):
            return row.mark.document.against
    return ""


def units_of(rows: Iterable[ImportRow]) -> Counter[str]:
    units: Counter[str] = Counter()
    for row in rows:
        units[row.sku] += row.quantity
    return units


def outstanding_of(record: Incoming) -> Counter[str]:
    return Counter({line.sku: line.outstanding for line in record.lines if line.outstanding})


def surplus_of(record: Incoming, note: Iterable[ImportRow]) -> Counter[str]:
    """Return the units of each item that a note has beyond the outstanding ones."""
    return units_of(note) - outstanding_of(record)


def received_before(record: Incoming, note: Iterable[ImportRow]) -> set[str]:
    """Return the note's items of which the record has already received some."""
    return {line.sku for line in record.lines if line.received} & {row.sku for row in note}


def after_receiving(record: Incoming, units: Mapping[str, int]) -> Incoming:
    """Return a record as a delivery would leave it. Negative units are taken back."""
    known = {line.sku for line in record.lines}
    unordered = [IncomingLine(sku, 0, 0, 0) for sku in units if sku not in known]
    lines = []
    for line in *record.lines, *unordered:
        received = max(0, line.received + units.get(line.sku, 0))
        outstanding = 0 if record.state == "closed" else max(0, line.expected - received)
        lines.append(IncomingLine(line.sku, line.expected, received, outstanding))
    if record.state != "closed":
        is_open = any(line.outstanding for line in lines)
        record = evolve(record, state="open" if is_open else "received")
    return evolve(record, lines=tuple(lines))


def fits(record: Incoming, note: Sequence[ImportRow]) -> bool:
    """Return whether a note may be booked against a record without anybody choosing it."""
    if any(row.location != record.location for row in note):
        return False
    units = units_of(note)
    outstanding = outstanding_of(record)
    if record.source:  # A shipment would otherwise swallow a supplier's goods.
        return units == outstanding
    if not units.keys() <= outstanding.keys():
        return False
    return units <= outstanding or not received_before(record, note)


def candidates(records: Sequence[Incoming], notes: Iterable[Sequence[ImportRow]]) -> list[Incoming]:
    """Return the records to which one of the notes may belong, with the best overlap first."""
    expecting = by_item(records)
    outstanding = {record.reference: outstanding_of(record) for record in records}
    overlap: Counter[str] = Counter()
    for note in notes:
        units = units_of(note)
        may_be_for_branch = not any(row.has_location for row in note)
        for sku, location in {(row.sku, row.location) for row in note}:
            for record in expecting[sku]:
                expected = outstanding[record.reference]
                is_here = record.location == location
                if is_here and sku in expected:
                    overlap[record.reference] += 1
                if (is_here or may_be_for_branch) and expected.items() == units.items():
                    overlap[record.reference] += 1
    overlapping = [record for record in records if overlap[record.reference]]
    return sorted(overlapping, key=lambda record: -overlap[record.reference])
