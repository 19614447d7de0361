"""Purchase orders and goods in transit in the reference model.

`stock` has `receive` and `dispatch`, which use this module. Goods in transit are stock at the
location `TRANSIT`.
"""

from collections import Counter
from collections.abc import Container, Iterable, Mapping
from datetime import date
from itertools import starmap

from attrs import evolve

from distinv.model import MAIN, TRANSIT, Line
from distinv.testing.reference.counting import book
from distinv.testing.reference.declarations import Draw, command, query
from distinv.testing.reference.deliveries import check_arrival, check_departed, check_uncounted
from distinv.testing.reference.quantities import LevelKey, Lines, Quantities, by_sku, sums
from distinv.testing.reference.records import Figure, Record, RecordFigure, RecordLine
from distinv.testing.reference.rejections import Rejection, check_within, find
from distinv.testing.reference.rows import Row, matching
from distinv.testing.reference.state import State
from distinv.wire.versions import Since

_OTHER_MEANINGS = ("returned", "correction", "count", "cancelled", "canceled", "delivery corrected")
_LOSSES = ("damaged", "expired", "shrinkage", "own use")


def _draw_order(draw: Draw, state: State) -> Row:
    is_update = draw.one(False, False, True)
    order: Row = {
        "lines": draw.lines((1, 2, 3, 5)),
        "reference": draw.record(state) if is_update else draw.new_record(state),
        "location": draw.one(None, draw.location()),
        "supplier": draw.one(None, None, "Clay Works", ""),
        "due": draw.due(),
        "update": is_update,
    }
    if is_update and state.protocol >= Since.BOOKED_ONCE:
        known = state.records.get(order["reference"])
        version = known.version if known else 0
        order["if_version"] = draw.one(None, None, version, version, version + 1)
    return order


@command(_draw_order, after="put_item")
def expect(
    state: State,
    lines: Lines,
    location: str | None = None,
    supplier: str | None = None,
    due: date | None = None,
    update: bool = False,
    if_version: int | None = None,
) -> None:
    """Create a purchase order, or state all of it again. Its received units stay."""
    before = state.records.get(state.about["reference"])
    version = before.version if before else 0
    if if_version not in (None, version):
        raise Rejection("stale_version", current=version)
    if before is None:
        before = _new_record(state, MAIN)
    elif before.source or (not update and if_version is None):
        raise Rejection("already_exists")
    location = location or before.location
    stated = {}
    for sku, units in by_sku(state.known_sums(lines, location)).items():
        _check_same_unit(state, before, sku)
        if state.items[sku]["discontinued"] and units > before.line(sku).expected:
            raise Rejection("item_discontinued")
        stated[sku] = RecordLine(units, before.line(sku).received)
    for sku, line in before.lines.items():
        if line.received:
            stated.setdefault(sku, RecordLine(0, line.received))
    _check_room(state, before, len(stated))
    order = evolve(before, lines=stated, location=location, is_cancelled=False)
    if supplier is not None:
        order = evolve(order, supplier=supplier or None)
    _put(state, before, evolve(order, due=due or before.due))


def start_shipment(
    state: State, leaving: Quantities, source: str, destination: str, due: date | None
) -> None:
    """Create the record of a dispatch."""
    shipment = evolve(_new_record(state, destination), source=source, due=due)
    shipment = evolve(shipment, left_at=state.about["occurred_at"])
    _check_room(state, shipment, len(leaving))
    if TRANSIT not in state.locations:
        state.locations[TRANSIT] = {"name": TRANSIT, "sellable": False, "version": state.seq}
        state.report("locations", state.locations[TRANSIT])
    add_to(state, shipment, "expected", by_sku(leaving))


def draw_delivery(draw: Draw, state: State) -> Row:
    """Draw a `receive` that names a record, usually with a part of what is outstanding."""
    reference = draw.record(state)
    record = state.records.get(reference) or Record(reference, MAIN, 0, 0)
    everything = [Line(sku, units) for (sku, _), units in record.incoming.items()]
    lines = draw.one(everything, []) or draw.part(record.incoming)
    location = draw.one(record.location, record.location, draw.location())
    earlier = state.history.get(record.last_delivery or 0)
    if earlier and earlier.deliveries and draw.one(False, True):  # A note is entered again.
        (reference, number), (units, *_) = next(iter(earlier.deliveries.items()))
        return {"lines": [*starmap(Line, units.items())], "against": reference, "reference": number}
    if draw.one(True, True, False):
        return {"lines": lines, "against": reference, "location": draw.one(None, location)}
    reason = draw.one(None, None, None, "Transfer", "late truck", "returned")
    return {"lines": lines, "reference": reference, "location": location, "reason": reason}


def may_settle(state: State) -> bool:
    """Return whether the reason of a `receive` leaves it a delivery."""
    return state.about["reason"].lower() not in (*_OTHER_MEANINGS, *_LOSSES)


def named_record(state: State, lines: Lines, location: str) -> Record | None:
    """Return the record that a `receive` without `against` settles, if there is one."""
    record = state.records.get(state.about["reference"])
    levels = sums(lines, location)
    if record is None or not any(sku in record.lines for sku, _ in levels):
        return None
    if not may_settle(state):
        return None
    if _was_finished(state, record) or any(name != record.location for _, name in levels):
        raise Rejection("rejected")
    return record


def settle_record(state: State, record: Record, lines: Lines, location: str) -> None:
    """Book a delivery against its record."""
    if _was_finished(state, record) and not state.has_happened:
        raise Rejection("rejected")
    arrived = state.known_sums(lines, location)
    for sku, name in arrived:
        if name == record.source:
            raise Rejection("rejected")
        _check_same_unit(state, record, sku)
        is_unwanted = state.items[sku]["discontinued"] and not record.line(sku).expected
        if is_unwanted and not state.has_happened:
            raise Rejection("item_discontinued")
    if state.books_once:
        check_arrival(state, record, arrived)
    units = by_sku(arrived)
    arrived_in = record.arrived_in | {sku: state.unit(sku) for sku in units}
    record = evolve(record, last_delivery=state.seq, arrived_in=arrived_in)
    add_to(state, record, "received", units, booked=arrived)
    state.about["reference"] = state.about["reference"] or record.reference
    note = record.reference, state.about["reference"]
    state.effects.deliveries.setdefault(note, []).append(units)
    if record.source:
        _book_as_transfer(state, {(sku, TRANSIT): -units[sku] for sku in units} | arrived)
    else:
        book(state, arrived)


def _draw_closing(draw: Draw, state: State) -> Row:
    reference = draw.record(state)
    is_shipment = reference in state.records and state.records[reference].source
    fitting = draw.one("lost", "returned") if is_shipment else None
    goods = draw.one(fitting, fitting, draw.one(None, "lost", "returned"))
    return {"incoming": reference, "goods": goods}


@command(_draw_closing, after="dispatch")
def close_incoming(state: State, incoming: str, goods: str | None = None) -> None:
    """Stop expecting the rest of a record. Goods in transit are written off, or go back."""
    record = find(state.records, incoming, "unknown_incoming")
    state.about["reference"] = state.about["reference"] or incoming
    if goods is None:
        if record.source and record.incoming:
            raise Rejection("rejected")
        _put(state, record, evolve(record, is_cancelled=True) if record.incoming else record)
        return
    if record.source is None:
        raise Rejection("rejected")
    if goods == "lost":
        state.about["reason"] = state.about["reason"] or "shrinkage"
    units = by_sku(record.incoming)
    if not units:
        return
    if goods == "returned" and state.books_once:
        returned = {(sku, record.source): quantity for sku, quantity in units.items()}
        state.check_known(returned)
        check_departed(state, record, returned)
        check_uncounted(state, returned)
    add_to(state, record, "removed", units)
    deltas: Quantities = {}
    for sku in units:
        deltas[sku, TRANSIT] = -units[sku]
        if goods == "returned":
            deltas[sku, record.source] = units[sku]
    state.check_known(deltas)  # The source may have been deleted while the record was finished.
    if goods == "returned":
        _book_as_transfer(state, deltas)
    else:
        state.about["kind"] = "adjust"
        book(state, deltas)


def add_to(
    state: State,
    record: Record,
    figure: Figure,
    units: Mapping[str, int],
    booked: Container[LevelKey] = (),
) -> None:
    """Change a record for a movement, which is booked next, and which a reversal can take back."""
    lines = dict(record.lines)
    for sku, delta in units.items():
        total = getattr(record.line(sku), figure) + delta
        if total < 0:
            raise Rejection("rejected")
        lines[sku] = record.line(sku)._replace(**{figure: total})
    if record.source:
        direction = -1 if figure == "expected" else 1
        leaving = {(sku, record.location): direction * delta for sku, delta in units.items()}
        check_within(leaving, record.incoming)
    _put(state, record, evolve(record, lines=lines), units, booked)
    changed = RecordFigure(record.reference, record.created_seq, bool(record.source), figure)
    state.effects.record_changes.setdefault(changed, Counter()).update(units)


def _put(
    state: State,
    before: Record,
    record: Record,
    changed_skus: Iterable[str] = (),
    booked: Container[LevelKey] = (),
) -> None:
    """Store a record, and update its levels, except for those that are about to be `booked`."""
    record = evolve(record, version=state.seq)
    state.records[record.reference] = record
    for sku in changed_skus or before.lines | record.lines:
        for key in (sku, before.location), (sku, record.location):
            if before.incoming.get(key) != record.incoming.get(key):
                state.check_known([key])
                if key not in booked:
                    state.touch(key)
    state.report("records", record.row(() if _was_finished(state, before) else changed_skus))


def _new_record(state: State, location: str) -> Record:
    return Record(state.about["reference"], location, state.seq, state.time_us)


def _was_finished(state: State, record: Record) -> bool:
    """Return whether an earlier command has finished a record."""
    return not record.incoming and record.version != state.seq


def _check_same_unit(state: State, record: Record, sku: str) -> None:
    """Reject if a record has received an item in another unit than today's."""
    if record.line(sku).received and record.arrived_in[sku] != state.unit(sku):
        raise Rejection("rejected")


def _check_room(state: State, before: Record, lines: int) -> None:
    """Reject if giving a record this many lines leaves too many open lines."""
    more = lines - len(before.lines) if before.incoming else lines
    open_lines = sum(len(record.lines) for record in state.records.values() if record.incoming)
    if more > 0 and open_lines + more > state.limits.reservations_max:
        raise Rejection("rejected")


def _book_as_transfer(state: State, deltas: Quantities) -> None:
    state.about["kind"] = "transfer"
    state.about["reason"] = state.effects.given_reasons[-1] or "transfer"
    book(state, deltas)


# --- queries ----------------------------------------------------------------------------------


@query(lambda draw, state: {"reference": draw.record(state)})
def get_incoming(state: State, reference: str) -> Row:
    return find(state.records, reference, "unknown_incoming").row()


def _draw_search(draw: Draw, state: State) -> Row:
    return {
        "state": draw.one(None, None, "open", "received", "closed"),
        "sku": draw.one(None, None, draw.sku()),
        "location": draw.one(None, None, draw.location()),
    }


@query(_draw_search)
def list_incoming(state: State, /, sku: str | None = None, **filters: str | None) -> list[Row]:
    records = [state.records[reference] for reference in sorted(state.records)]
    rows = [record.row() for record in records if sku is None or sku in record.lines]
    return matching(rows, **{"state": "open"} | filters)
