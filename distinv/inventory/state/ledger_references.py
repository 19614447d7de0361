"""Finding the commands with a reference, including the reversals that only inherit it.

The reference index lacks those reversals, so they are found through the commands that they reverse.
These can be of any age. A reference with many commands is therefore searched once and then cached.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from distinv._util.work import report_work
from distinv.inventory.database.table import Table
from distinv.inventory.protocol.history import Kind
from distinv.inventory.state.ledger_cache import SizedCache
from distinv.inventory.state.ledger_outlines import Outlines, has_kind
from distinv.inventory.state.tables import Tables

_CACHED_BYTES = 16 << 20
_CACHED_FROM_COMMANDS = 100
_SKIPPED_ROWS_MAX = 4
"""Number of unwanted rows after which a new scan is cheaper than continuing."""
_REVERSALS = frozenset([Kind.REVERSE.value])


class _Found(NamedTuple):
    last: int
    seqs: array[int]
    """The candidates up to `last`, in order."""


class References:
    def __init__(self, tables: Tables, outlines: Outlines) -> None:
        self._tables = tables
        self._outlines = outlines
        self._found: SizedCache[str, _Found] = SizedCache(_CACHED_BYTES)

    def seqs(self, reference: str, first: int, last: int, *, newest_first: bool) -> Iterator[int]:
        """Iterate over the seqs of the written commands that may have or inherit a reference."""
        if not any(table.last_key() for table in self._reversal_tables()):
            ledger = self._tables.ledger
            return ledger.seqs_of_reference(reference, first, last, newest_first=newest_first)
        found = self._found.get(reference)
        if found is None or last - found.last > len(found.seqs):
            found = self._search(reference, last)
        elif last > found.last:
            found = self._extended(reference, found, last)
        if len(found.seqs) >= _CACHED_FROM_COMMANDS:
            size_bytes = found.seqs.itemsize * len(found.seqs)
            self._found.put(reference, found, min(size_bytes, _CACHED_BYTES // 2))
        seqs = found.seqs[bisect_left(found.seqs, first) : bisect_right(found.seqs, last)]
        return reversed(seqs) if newest_first else iter(seqs)

    def _reversal_tables(self) -> list[Table]:
        database = self._tables.database
        if self._tables.ledger.index is None:  # Older schemas have no partial reversals.
            return [database.reversals]
        return [database.reversals, database.partial_reversals]

    def _search(self, reference: str, last: int) -> _Found:
        ledger = self._tables.ledger
        new = list(ledger.seqs_of_reference(reference, ledger.horizon.seq + 1, last))
        found = set(new)
        while new:
            reversers: set[int] = set()
            for table in self._reversal_tables():
                reversers.update(_reversers(table, new))
            new = [seq for seq in sorted(reversers - found) if seq <= last]
            found.update(new)
        return _Found(last, array("q", sorted(found)))

    def _extended(self, reference: str, found: _Found, last: int) -> _Found:
        """Add the commands since an earlier search, by scanning them."""
        ledger = self._tables.ledger
        first = max(found.last, ledger.horizon.seq) + 1
        indexed = set(ledger.seqs_of_reference(reference, first, last))
        seqs = found.seqs[:]
        for seq, _, _, body in ledger.reader.rows(first, last):
            if seq in indexed or self._reverses_any(seq, body, seqs):
                seqs.append(seq)
        return _Found(last, seqs)

    def _reverses_any(self, seq: int, body: bytes, seqs: Sequence[int]) -> bool:
        if not has_kind(body, _REVERSALS):
            return False
        self._outlines.focus_on(seq)
        outline = self._outlines.get(seq)
        if outline is None:
            return False
        for step in outline.steps:
            if bisect_left(seqs, step.reverses) < bisect_right(seqs, step.reverses):
                return True
        return False


def _reversers(table: Table, seqs: Sequence[int]) -> Iterator[int]:
    """Yield the commands that a table lists as having reversed any of the sorted `seqs`."""
    index = 0
    while True:
        report_work()
        skipped = 0
        for seq, by_seq, *_ in table.scan((seqs[index],), (seqs[-1],)):
            index = bisect_left(seqs, seq, index)
            if seqs[index] == seq:
                yield by_seq
            else:
                skipped += 1
            if skipped > _SKIPPED_ROWS_MAX:
                break
        else:
            return
