"""The refusals of protocol 12, which keep a delivery from being booked twice or lost."""

from collections import Counter

from distinv.testing.reference.allowances import left
from distinv.testing.reference.counting import LATE_AFTER_US
from distinv.testing.reference.quantities import LevelKey, Quantities, by_sku
from distinv.testing.reference.records import Record
from distinv.testing.reference.rejections import Rejection
from distinv.testing.reference.state import Effects, State

_MINUTE_US = 60_000_000


def check_arrival(state: State, record: Record, arrived: Quantities) -> None:
    check_departed(state, record, arrived)
    if state.has_happened:
        return
    if _is_repeated(state, record, by_sku(arrived)) or _breaks_promise(state, record, arrived):
        raise Rejection("rejected")
    check_uncounted(state, arrived)


def _is_repeated(state: State, record: Record, units: Counter[str]) -> bool:
    number = state.about["reference"]
    if number in (None, record.reference, "unnumbered"):
        return False
    if not all(record.line(sku).received for sku in units):
        return False
    own_import = state.effects.key.rpartition(":")[0]
    later_notes: dict[str | int, list[Counter[str]]] = {}
    for seq, effects in sorted(state.history.items(), reverse=True):
        notes = effects.deliveries.get((record.reference, number), [])
        if seq < record.created_seq or not notes or _import_of(effects) == own_import:
            continue
        unreversed = [part.level for part, rest in left(state, seq).items() if rest]
        if not any(sku in units for sku, _ in unreversed):
            continue
        together = later_notes.setdefault(_import_of(effects) or seq, [])
        together += notes
        if units in notes or units == sum(together, Counter[str]()):
            return True
    return False


def _import_of(effects: Effects) -> str | None:
    import_id = effects.key.rpartition(":")[0]
    notes = [operation.get("note") or "" for operation in effects.operations]
    is_marked = any(note.endswith(f"import {import_id}") for note in notes)
    return import_id if import_id and is_marked else None


def _breaks_promise(state: State, record: Record, arrived: Quantities) -> bool:
    """Return whether goods go on sale elsewhere, and leave the record's backorders uncovered."""
    for sku, location in arrived:
        if location == record.location or not state.locations[location]["sellable"]:
            continue
        home = state.level((sku, record.location))
        settled = min(record.outstanding(sku), by_sku(arrived)[sku])
        projected = home["projected"] - settled + arrived.get((sku, record.location), 0)
        if min(home["waiting"], -projected) > home["uncovered"]:
            return True
    return False


def check_uncounted(state: State, arrived: Quantities) -> None:
    """Reject goods that are dated before a count, but are too recent to be late."""
    time_us = state.about["occurred_at"]
    if time_us is None or state.about["late"] == "apply":
        return
    if state.time_us - time_us >= LATE_AFTER_US:
        return
    if any(counted_us > time_us for key in arrived for counted_us in _count_times(state, key)):
        raise Rejection("rejected")


def check_departed(state: State, record: Record, arrived: Quantities) -> None:
    """Reject goods that are dated over five minutes before their dispatch."""
    time_us = state.about["occurred_at"]
    if record.source is None or time_us is None:
        return
    left_us = record.created_at
    is_stated = False
    dispatch = state.history.get(record.created_seq)
    if record.created_seq == state.seq:
        dispatch = state.effects
    if dispatch is not None and record.left_at is not None and record.left_at <= left_us:
        left_us = record.left_at
        is_stated = not dispatch.key.startswith("page-") or left_us % _MINUTE_US == 0
    if left_us - time_us <= LATE_AFTER_US:
        return
    times = [counted_us for key in arrived for counted_us in _count_times(state, key)]
    is_swallowed = state.about["late"] != "apply" and any(time_us < at < left_us for at in times)
    if is_stated or is_swallowed:
        raise Rejection("rejected")


def _count_times(state: State, key: LevelKey) -> list[float]:
    """Return the times of a level's open lines, and of its latest applied count."""
    sku, location = key
    counts = [count.occurrence for count in state.applied_counts.get(key, ())]
    times = sorted(count.time_us for count in counts if count.is_dated)[-1:]
    for stocktake in state.open_rows("counts"):
        for line in stocktake["lines"]:
            if (line["sku"], stocktake["location"]) == (sku, location) and not line["superseded"]:
                times.append(state.recordings[stocktake["id"], sku].occurrence.time_us)
    return times
