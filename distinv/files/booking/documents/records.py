"""Read purchase orders and shipments, and compare them with the rows of a delivery."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial

from attrs import evolve

from distinv.api import query_builders
from distinv.api.backend import Backend
from distinv.api.history.reading import read_command
from distinv.api.paging import pages
from distinv.errors import InvalidRequest, UnknownIncoming, VersionMismatch
from distinv.files.booking.history.booked_rows import entries_of, rows_in
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.files.reading.rows.spans import DAY_US
from distinv.model import Incoming, IncomingLine, LedgerEntry

_LATELY_US = 7 * DAY_US
"""Time for which the note of a delivery may still be imported after its goods were scanned."""


async def has_records(backend: Backend) -> bool:
    if not backend.is_partitioned:
        with suppress(VersionMismatch):  # Older servers have none.
            return bool(await backend.query(query_builders.list_incoming(None, limit=1)))
    return False


async def record_named(backend: Backend, reference: str) -> Incoming | None:
    with suppress(UnknownIncoming):
        return await backend.query(query_builders.get_incoming(reference))
    return None


async def open_records(backend: Backend) -> list[Incoming]:
    listing = partial(query_builders.list_incoming, "open")
    return [record async for page in pages(backend, listing) for record in page]


async def last_delivery_of(backend: Backend, record: Incoming) -> list[LedgerEntry]:
    """Return the entries of a record's last delivery, or none if it has been archived."""
    seq = record.last_delivery
    if seq is not None:
        with suppress(InvalidRequest):
            return await entries_of(backend, [{"since": seq, "until": seq}])
    return []


async def finished_by_hand(backend: Backend, note: Sequence[ImportRow]) -> Incoming | None:
    """Return a lately finished record whose last delivery, or all deliveries, equal the note."""
    units = units_of(note)
    listing = partial(query_builders.list_incoming, None, sku=note[0].sku)
    records = [record async for page in pages(backend, listing) for record in page]
    for record in sorted(records, key=lambda record: -record.version):
        received = Counter({line.sku: line.received for line in record.lines})
        is_elsewhere = any(row.has_location and row.location != record.location for row in note)
        if record.state == "open" or is_elsewhere or not units <= received:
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
        lines.append(evolve(line, received=received, outstanding=outstanding))
    if record.state != "closed":
        is_open = any(line.outstanding for line in lines)
        record = evolve(record, state="open" if is_open else "received")
    return evolve(record, lines=tuple(lines))


def fits(record: Incoming, note: Sequence[ImportRow]) -> bool:
    """Return whether a note may be booked against a record without anybody choosing it."""
    if any(row.location != record.location for row in note):
        return False
    if record.source:  # A shipment would otherwise swallow a supplier's goods.
        return units_of(note) == outstanding_of(record)
    if surplus_of(record, note) and received_before(record, note):
        return False
    return units_of(note).keys() <= outstanding_of(record).keys()


def candidates(records: Sequence[Incoming], notes: Iterable[Sequence[ImportRow]]) -> list[Incoming]:
    """Return the records to which one of the notes may belong, with the best overlap first."""
    outstanding = {record.reference: outstanding_of(record) for record in records}
    overlap: Counter[str] = Counter()
    for note in notes:
        levels = {(row.sku, row.location) for row in note}
        units = units_of(note)
        may_be_for_branch = not any(row.has_location for row in note)
        for record in records:
            expected = outstanding[record.reference]
            overlap[record.reference] += sum((sku, record.location) in levels for sku in expected)
            if expected == units and (may_be_for_branch or fits(record, note)):
                overlap[record.reference] += len(units)
    overlapping = [record for record in records if overlap[record.reference]]
    return sorted(overlapping, key=lambda record: -overlap[record.reference])
