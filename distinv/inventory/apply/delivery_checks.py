"""Refusals of deliveries that may be booked already, or whose time or place would lose goods.

They apply only if `Transaction.books_once`. None of them changes anything, so
`incoming.preview` can run them for a client that wants to know before it sends.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress

from distinv.config import SECOND
from distinv.inventory.apply.allowances import Allowance, charge_pass
from distinv.inventory.apply.shortfalls import Units
from distinv.inventory.apply.stocktake_rows import open_lines_of
from distinv.inventory.apply.timeline import Timeline
from distinv.inventory.apply.transaction import OperationRejected, Transaction
from distinv.inventory.ledger.ledger_index import key_use
from distinv.inventory.protocol.commands import Kind, Metadata
from distinv.inventory.protocol.history import PAGE_KEY, UNNUMBERED, Effect, Record
from distinv.inventory.protocol.incoming import Figure, IncomingChange, IncomingRow
from distinv.inventory.protocol.rejections import Reason
from distinv.inventory.protocol.rules import GRACE_US
from distinv.inventory.state.cells import LevelCell

_RECORDS_NAMED = 5
_MINUTE_US = 60 * SECOND


def units_by_sku(quantities: Units) -> Counter[str]:
    units: Counter[str] = Counter()
    for cell, quantity in quantities:
        units[cell.item.sku] += quantity
    return units


def check_against_record(
    transaction: Transaction, row: IncomingRow, about: Metadata, arrived: Units
) -> None:
    check_follows_dispatch(transaction, row, about, arrived)
    if transaction.has_happened:
        return
    _check_note_is_new(transaction, row, about.reference, units_by_sku(arrived))
    _check_spares_backorders(transaction, row, arrived)
    check_no_recent_count(transaction, about, arrived, Reason.COUNTED_SINCE_ARRIVAL)


# --- where the goods belong -------------------------------------------------------------------


def check_not_expected(transaction: Transaction, arrived: Units) -> None:
    """Reject a delivery that names no record, although one expects some of its goods."""
    expected = [cell for cell, _ in arrived if cell.incoming]
    if not expected:
        return
    levels = {cell.key for cell in expected}
    names = []
    for row in transaction.tables.incoming.open.values():
        if any((sku, row.location) in levels and row.outstanding(sku) for sku in row.lines):
            names.append(row.reference)
    names.sort()
    listed = ", ".join(names[:_RECORDS_NAMED])
    if len(names) > _RECORDS_NAMED:
        listed += ", ..."
    raise OperationRejected(Reason.RECORD_NEEDED, listed, names[0])


def _check_spares_backorders(transaction: Transaction, row: IncomingRow, arrived: Units) -> None:
    """Reject a delivery that puts goods on sale elsewhere, while its location has promised them."""
    units = units_by_sku(arrived)
    at_home = units_by_sku([each for each in arrived if each[0].location.name == row.location])
    for cell, _ in arrived:
        if cell.location.name == row.location or not cell.location.sellable:
            continue
        sku = cell.item.sku
        diverted = min(units[sku], row.outstanding(sku)) - at_home[sku]
        if diverted <= 0:
            continue
        home = transaction.tables.level(sku, row.location)
        if _uncovered(home, home.projected - diverted) > _uncovered(home, home.projected):
            raise OperationRejected(Reason.PROMISED_AT_DESTINATION, row.location, sku)


def _uncovered(cell: LevelCell, projected: int) -> int:
    return min(cell.waiting, max(0, -projected))


# --- delivery notes ---------------------------------------------------------------------------


def _check_note_is_new(
    transaction: Transaction, row: IncomingRow, number: str, units: Counter[str]
) -> None:
    if number in ("", row.reference, UNNUMBERED):
        return
    if not all(sku in row.lines and row.lines[sku].received for sku in units):
        return
    earlier_seq = None
    # A label such as "walk-in" may have more commands than the budget allows, and is no number.
    with Timeline.optional(transaction) as timeline, suppress(OperationRejected):
        if not timeline.is_exhausted:
            earlier_seq = _equal_delivery(transaction, row, number, units)
    if earlier_seq is not None:
        raise OperationRejected(Reason.NOTE_IS_BOOKED, number, row.reference, earlier_seq)


def _equal_delivery(
    transaction: Transaction, row: IncomingRow, number: str, units: Counter[str]
) -> int | None:
    """Return an unreversed command that brought a record these units under a number.

    The batches of an import are added up, because a long note has several.
    """
    own_import_id, _, _ = transaction.key.rpartition(":")
    totals: defaultdict[str | int, Counter[str]] = defaultdict(Counter)
    ledger = transaction.tables.ledger
    first = max(row.created_seq, ledger.horizon.seq + 1)
    for seq in ledger.seqs_of_reference(number, first, transaction.seq - 1, newest_first=True):
        # The index is not replicated, so a false candidate must not be charged.
        record = ledger.record(seq)
        if record is None or all(effect.about.reference != number for effect in record.effects):
            continue
        charge_pass(transaction, record)
        received = _movements(record.effects, row, "received")
        deliveries = [moved for moved, about in received if about.reference == number]
        import_id = _import_id_of(record)
        if not deliveries or (import_id and import_id == own_import_id):
            continue
        allowance = Allowance(transaction, record)
        left = allowance.left(allowance.totals_at(transaction.seq))
        if not any(rest and line.sku in units for line, rest in left.items()):
            continue
        total = totals[import_id or seq]
        for delivery in deliveries:
            total.update(delivery)
        if units in (*deliveries, total):
            return seq
    return None


def _movements(
    effects: Iterable[Effect], row: IncomingRow, figure: Figure
) -> Iterator[tuple[Counter[str], Metadata]]:
    """Yield the units and metadata of each movement that has added to a figure of a record."""
    change = None
    for effect in effects:
        if isinstance(effect.subject, IncomingChange):
            change = effect.subject
        elif change and effect.kind in (Kind.RECEIVE, Kind.TRANSFER, Kind.REVERSE):
            is_wanted = change.row.reference == row.reference and change.figure == figure
            if is_wanted and effect.kind != Kind.REVERSE:
                yield Counter(change.moved), effect.about
            change = None


def _import_id_of(record: Record) -> str:
    """Return the id of the import whose batch a command is, or "".

    The key of a batch is that id, a colon and a number. The id also ends its note.
    """
    import_id, _, _ = _key_of(record).rpartition(":")
    is_marked = any(effect.about.note.endswith(f"import {import_id}") for effect in record.effects)
    return import_id if is_marked else ""


def _key_of(record: Record) -> str:
    use = key_use(record)
    return "" if use is None else use.key


# --- times ------------------------------------------------------------------------------------


def check_no_recent_count(
    transaction: Transaction, about: Metadata, arrived: Units, reason: Reason
) -> None:
    """Reject goods that are dated before a count, but which the five-minute rule would add."""
    time_us = about.occurred
    if type(time_us) is not int or time_us <= transaction.time_us - GRACE_US:
        return
    for cell, _ in arrived:
        if any(time_us < counted_us for counted_us in _count_times(transaction, cell)):
            raise OperationRejected(reason, *cell.key)


def check_follows_dispatch(
    transaction: Transaction, row: IncomingRow, about: Metadata, arrived: Units
) -> None:
    """Reject goods that arrive before they left. A count between the two would swallow them."""
    time_us = about.occurred_at_us
    if not row.is_shipment or time_us is None or time_us >= row.created_us - GRACE_US:
        return
    left_us, is_stated = _departure(transaction, row)
    if time_us >= left_us - GRACE_US:
        return
    if is_stated:
        raise OperationRejected(Reason.ARRIVES_BEFORE_DISPATCH, row.reference)
    if type(about.occurred) is not int:  # With `late="apply"`, no count contains the goods.
        return
    for cell, _ in arrived:
        if any(time_us < counted_us < left_us for counted_us in _count_times(transaction, cell)):
            values = row.reference, *cell.key, row.created_seq
            raise OperationRejected(Reason.COUNTED_BEFORE_DISPATCH, *values)


def _departure(transaction: Transaction, shipment: IncomingRow) -> tuple[int, bool]:
    """Return when a shipment left, and whether somebody has stated that time."""
    booking = Timeline.of(transaction).booking(shipment.created_seq)
    if booking is None:  # It is archived or lost.
        return shipment.created_us, False
    dispatches = _movements(booking.effects, shipment, "expected")
    time_us = next((about.occurred_at_us for _, about in dispatches), None)
    if time_us is None or time_us > shipment.created_us:
        return shipment.created_us, False
    # The page's queue gives each entry the moment of the click. Typed times are in minutes.
    is_queued = _key_of(booking.record).startswith(PAGE_KEY) and time_us % _MINUTE_US
    return time_us, not is_queued


def _count_times(transaction: Transaction, cell: LevelCell) -> list[int]:
    """Return the times of a level's last applied count, and of its lines in open stocktakes."""
    times = [line.time_us for line in open_lines_of(transaction, cell) if line.seq]
    last = transaction.tables.last_counts.get(cell.key)
    if last is not None and last.seq:
        times.append(last.time_us)
    return times
