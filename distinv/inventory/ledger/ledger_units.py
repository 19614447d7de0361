"""The unit and scale in which ledger entries were booked, if their items have changed since."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from itertools import pairwise

from distinv._util.long_work.signs_of_life import report_work, reporting_work
from distinv.inventory.database.replay import StoredReplay
from distinv.inventory.ledger.ledger_outlines import has_kind
from distinv.inventory.ledger.ledger_table import measure_in
from distinv.inventory.protocol.history import Effect, Kind, decode_effects
from distinv.inventory.protocol.outcomes import ItemRow, PartSet
from distinv.inventory.protocol.queries import EntryKey
from distinv.inventory.protocol.query_results import Measure
from distinv.inventory.state.tables import Tables

UNKNOWN_MEASURE: Measure = ("?", 0)
"""Shows the stored integer with a question mark, instead of a quantity that may be wrong."""
_PUT_ITEM = frozenset([Kind.PUT_ITEM.value])


def former_item(tables: Tables, sku: str, seq: int) -> ItemRow | None:
    """Return the unit and scale that an item had at `seq`, if a later written command changed
    them or deleted the item. The row has a name and parts only if that command deleted the item.
    """
    retired = [(by_seq, key) for by_seq, key in tables.ledger.retired_units(sku) if by_seq > seq]
    if not retired:
        return None
    first_seq, _ = retired[0]
    record = tables.ledger.reader.record(first_seq)
    if record is None:
        return None
    changes = _changes_of(sku, record.effects)
    measures = {measure_in(key) for by_seq, key in retired if by_seq == first_seq}
    if len(measures) > 1:  # The index does not say in which order a command retired its units.
        measures -= _retired_between(changes)
    # No measure is left if the command retired its first unit twice: kg to g, to kg, and to g.
    unit, scale = measures.pop() if measures else _measure_before(tables, sku, first_seq)
    deleted = [item for kind, item in changes if kind == Kind.DELETE_ITEM]
    name = deleted[0].name if deleted else ""
    part_set = _last_part_set(deleted[0]) if deleted else None
    fixed = deleted[0].components if deleted and deleted[0].part_set else ()
    return ItemRow(sku, name, unit, scale, {}, False, 0, components=fixed, part_set=part_set)


def _last_part_set(deleted: ItemRow) -> PartSet | None:
    """Return the parts of a deleted kit. Its `part_set` is recorded only if they have moved."""
    if deleted.part_set is None and deleted.components:
        return PartSet(tuple([sku for sku, _ in deleted.components]), deleted.version)
    return deleted.part_set


def _changes_of(sku: str, effects: Iterable[Effect]) -> list[tuple[int, ItemRow]]:
    """Return the kind and the row of each effect that defines or deletes an item."""
    return [(each.kind, each.item) for each in effects if each.item and each.item.sku == sku]


def _retired_between(changes: list[tuple[int, ItemRow]]) -> set[Measure]:
    """Return the measures that a command has retired after its first change of an item."""
    retired = set()
    for (earlier_kind, earlier), (kind, item) in pairwise(changes):
        # The item is created again, so it has no measure to retire.
        if earlier_kind == Kind.DELETE_ITEM:
            continue
        measure = earlier.unit, earlier.scale
        if kind == Kind.DELETE_ITEM or measure != (item.unit, item.scale):
            retired.add(measure)
    return retired


def _measure_before(tables: Tables, sku: str, seq: int) -> Measure:
    """Scan the ledger for an item's last definition before a command.

    This is slow, but needed only for a command that has changed the item three times or more.
    """
    rows = tables.ledger.reader.rows(last=seq - 1, newest_first=True)
    for row_seq, _, _, body in reporting_work(rows):
        if not has_kind(body, _PUT_ITEM):
            continue
        if changes := _changes_of(sku, decode_effects(row_seq, body)):
            _, item = changes[-1]
            return item.unit, item.scale
    archived = StoredReplay(tables.database, tables.ledger.horizon).items.get(sku)
    return UNKNOWN_MEASURE if archived is None else (archived.unit, archived.scale)


class FormerUnitFinder:
    """The lookups of one query. The tables must be written."""

    def __init__(self, tables: Tables) -> None:
        self._tables = tables
        self._ledger = tables.ledger
        self._retired: dict[str, list[tuple[int, bytes]]] = {}
        self._within: dict[int, dict[EntryKey, Measure | None]] = {}
        self._before: dict[tuple[str, int], Measure | None] = {}

    def of(self, entry: EntryKey) -> Measure | None:
        """Return an entry's measure, or None if no change since its command is recorded."""
        if entry.sku not in self._retired:
            report_work()
            self._retired[entry.sku] = self._ledger.retired_units(entry.sku)
        retired = self._retired[entry.sku]
        index = bisect_left(retired, (entry.seq,))
        if index == len(retired):
            return None
        by_seq, key = retired[index]
        # The entry's own command changed the unit, and the entry may have followed that change.
        if by_seq == entry.seq and (measure := self._measures_within(by_seq).get(entry)):
            return measure
        retired_at_once = bisect_right(retired, (by_seq + 1,)) - index
        # If one command retired several units, only its effects show which of them came first.
        if retired_at_once == 1:
            return measure_in(key)
        return self._first_retired(entry.sku, by_seq)

    def _first_retired(self, sku: str, seq: int) -> Measure | None:
        if (sku, seq) not in self._before:
            report_work()
            item = former_item(self._tables, sku, seq - 1)  # This reads the whole command.
            self._before[sku, seq] = None if item is None else (item.unit, item.scale)
        return self._before[sku, seq]

    def _measures_within(self, seq: int) -> dict[EntryKey, Measure | None]:
        """Return the measures of a command's entries, or None for those before an item's change."""
        if seq in self._within:
            return self._within[seq]
        report_work()
        record = self._ledger.record(seq)
        if record is None:
            return {}
        by_sku: dict[str, Measure] = {}
        by_entry: dict[EntryKey, Measure | None] = {}
        for effect in record.effects:
            if effect.item is not None:
                by_sku[effect.item.sku] = effect.item.unit, effect.item.scale
            for line in effect.lines:
                entry = EntryKey(seq, line.sku, line.location, line.delta, line.on_hand)
                measure = by_sku.get(line.sku)
                if by_entry.setdefault(entry, measure) != measure:
                    by_entry[entry] = UNKNOWN_MEASURE  # Two entries have the same key.
        self._within[seq] = by_entry
        return by_entry
