"""The unit and scale in which ledger entries were booked, if their items have changed since."""

from __future__ import annotations

from bisect import bisect_left, bisect_right

from distinv._util.work import report_work
from distinv.inventory.protocol.queries import EntryKey, Measure
from distinv.inventory.state.ledger_table import LedgerTable, measure_in


class FormerUnitFinder:
    """The lookups of one query. The tables must be written."""

    def __init__(self, ledger: LedgerTable) -> None:
        self._ledger = ledger
        self._retired: dict[str, list[tuple[int, bytes]]] = {}
        self._redefined: dict[int, dict[EntryKey, Measure]] = {}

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
        if by_seq == entry.seq and (measure := self._redefined_in(by_seq).get(entry)):
            return measure
        retired_at_once = bisect_right(retired, (by_seq + 1,)) - index
        if retired_at_once == 1:
            return measure_in(key)
        report_work()
        item = self._ledger.former_item(entry.sku, by_seq - 1)  # This reads the whole command.
        return None if item is None else (item.unit, item.scale)

    def _redefined_in(self, seq: int) -> dict[EntryKey, Measure]:
        """Return the measures of the entries that follow a change of their item in a command."""
        if seq in self._redefined:
            return self._redefined[seq]
        report_work()
        record = self._ledger.record(seq)
        if record is None:
            return {}
        by_sku: dict[str, Measure] = {}
        by_entry: dict[EntryKey, Measure] = {}
        for effect in record.effects:
            if effect.item is not None:
                by_sku[effect.item.sku] = effect.item.unit, effect.item.scale
            for line in effect.lines:
                if line.sku in by_sku:
                    entry = EntryKey(seq, line.sku, line.location, line.delta, line.on_hand)
                    by_entry[entry] = by_sku[line.sku]
        self._redefined[seq] = by_entry
        return by_entry
