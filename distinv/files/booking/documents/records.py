"""Read purchase orders and shipments, and compare them with the rows of a delivery."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Literal, NamedTuple, Unpack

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
from distinv.model import Incoming, IncomingLine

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


class Balance:
    """A record's figures by SKU, so that the work for a note does not grow with the record."""

    def __init__(self, record: Incoming) -> None:
        self.record = record
        self.outstanding = outstanding_of(record)
        self.received = Counter({line.sku: line.received for line in record.lines})

    def receive(self, note: Iterable[ImportRow]) -> None:
        for sku, units in units_of(note).items():
            self.received[sku] += units
            self.outstanding[sku] -= units
            if self.outstanding[sku] <= 0:
                del self.outstanding[sku]

    def fits(self, note: Sequence[ImportRow]) -> bool:
        """Return whether a note may be booked against the record without anybody choosing it."""
        if any(row.location != self.record.location for row in note):
            return False
        units = units_of(note)
        if self.record.source:  # A shipment would otherwise swallow a supplier's goods.
            return units == self.outstanding
        if not units.keys() <= self.outstanding.keys():
            return False
        return _is_within(units, self.outstanding) or not any(self.received[sku] for sku in units)


def _is_within(units: Counter[str], limits: Counter[str]) -> bool:
    """Return `units <= limits`, without reading all the limits as that operator does."""
    return all(quantity <= limits[sku] for sku, quantity in units.items())


def by_item(balances: Iterable[Balance]) -> defaultdict[str, list[Balance]]:
    """Index records by SKU, so that a note is compared only with those that have its items."""
    index = defaultdict(list)
    for balance in balances:
        for line in balance.record.lines:
            index[line.sku].append(balance)
    return index


class LastDelivery(NamedTuple):
    units: Counter[str]
    locations: set[str]
    import_ids: set[str]
    """The import that has booked it, if any."""


class RecordHistory:
    """The latest commands of records. Each is read once, however many notes need it."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._deliveries: dict[int | None, LastDelivery] = {}
        self._is_recent: dict[int, bool] = {}

    async def last_delivery_of(self, record: Incoming) -> LastDelivery:
        """Return a record's last delivery, which is empty if it has been archived."""
        seq = record.last_delivery
        if seq in self._deliveries:
            return self._deliveries[seq]
        entries = []
        if seq is not None:
            with suppress(InvalidRequest):
                entries = await entries_of(self._backend, [{"since": seq, "until": seq}])
        delivery = self._deliveries[seq] = LastDelivery(Counter(), set(), set())
        for entry in entries:
            if entry.delta > 0:
                delivery.units[entry.sku] += entry.delta
                delivery.locations.add(entry.location)
        for row in await rows_in(self._backend, entries):
            delivery.import_ids.add(row.mark.import_id)
        return delivery

    async def _has_changed_lately(self, record: Incoming) -> bool:
        seq = record.version
        if seq not in self._is_recent:
            command = await read_command(self._backend, seq)
            since_us = self._backend.clock_us() - _LATELY_US
            self._is_recent[seq] = command is not None and command.time_us >= since_us
        return self._is_recent[seq]

    async def finished_by_hand(
        self, newest_first: Iterable[Balance], note: Sequence[ImportRow]
    ) -> Incoming | None:
        """Return a lately finished record whose last delivery, or all deliveries, equal a note."""
        units = units_of(note)
        for balance in newest_first:
            record = balance.record
            is_elsewhere = any(row.has_location and row.location != record.location for row in note)
            if is_elsewhere or not _is_within(units, balance.received):
                continue
            if not await self._has_changed_lately(record):
                return None
            last = await self.last_delivery_of(record)
            if units in (last.units, balance.received) and not last.import_ids:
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


def candidates(
    expecting: Mapping[str, Sequence[Balance]], notes: Iterable[Sequence[ImportRow]]
) -> list[Incoming]:
    """Return the records to which one of the notes may belong, with the best overlap first."""
    overlap: Counter[Balance] = Counter()
    for note in notes:
        units = units_of(note)
        may_be_for_branch = not any(row.has_location for row in note)
        for sku, location in {(row.sku, row.location) for row in note}:
            for balance in expecting.get(sku, ()):
                is_here = balance.record.location == location
                if is_here and sku in balance.outstanding:
                    overlap[balance] += 1
                if (is_here or may_be_for_branch) and balance.outstanding == units:
                    overlap[balance] += 1
    ranked = sorted(overlap, key=lambda balance: (-overlap[balance], balance.record.reference))
    return [balance.record for balance in ranked]
