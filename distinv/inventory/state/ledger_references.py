"""Finding the commands with a reference, including the reversals that only inherit it.

The reference index lacks those reversals, so they are found through the commands that they reverse.
These can be of any age. A reference with many commands is therefore searched once and then cached.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import NamedTuple

from distinv._util.work import report_work
from distinv.inventory.database.table import Table
from distinv.inventory.protocol.history import Kind
from distinv.inventory.state.ledger_cache import SizedCache
from distinv.inventory.state.ledger_outlines import Outlines, has_kind
from distinv.inventory.state.tables import Tables

_CACHED_BYTES = 16 << 20
_FEW_COMMANDS = 16
"""A reference with fewer commands is not worth caching."""
_MANY_COMMANDS = 200
_SCANNED_BYTES_MAX = 40_000
_SKIPPED_ROWS_MAX = 4
"""Number of unwanted rows after which a new scan is cheaper than continuing."""
_REVERSALS = frozenset([Kind.REVERSE.value])


class _Found(NamedTuple):
    last: int
    seqs: array[int]
    """The candidates up to `last`, in order."""

    def between(self, first: int, last: int, newest_first: bool) -> Iterator[int]:
        seqs = self.seqs[bisect_left(self.seqs, first) : bisect_right(self.seqs, last)]
        return reversed(seqs) if newest_first else iter(seqs)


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
        if self._found.get(reference) is not None:
            return self._searched(reference, first, last, newest_first)
        if not newest_first and first <= self._tables.ledger.horizon.seq + 1:
            return self._from_start(reference, last)
        booked = list(islice(self._booked(reference, last), _MANY_COMMANDS))
        if len(booked) == _MANY_COMMANDS:
            return self._scanned(reference, first, last, newest_first)
        found = self._with_reversals(booked, last)
        if len(booked) >= _FEW_COMMANDS:
            self._remember(reference, found)
        return found.between(first, last, newest_first)

    def _from_start(self, reference: str, last: int) -> Iterator[int]:
        """Search only as far as the page reads, which works because reversals follow originals."""
        booked = self._booked(reference, last)
        pending: list[int] = []
        while batch := list(islice(booked, _FEW_COMMANDS)):
            found = sorted({*pending, *self._with_reversals(batch, last).seqs})
            complete = bisect_right(found, batch[-1])
            yield from found[:complete]
            pending = found[complete:]
        yield from pending

    def _scanned(self, reference: str, first: int, last: int, newest_first: bool) -> Iterator[int]:
        """Scan the first rows, which fill a page of a frequent reference without any search."""
        encoded = reference.encode()
        rows = self._tables.ledger.reader.rows(first, last, newest_first=newest_first)
        scanned_bytes = 0
        for seq, _, _, body in rows:
            if scanned_bytes > _SCANNED_BYTES_MAX:
                rest = (first, seq) if newest_first else (seq, last)
                yield from self._searched(reference, *rest, newest_first)
                return
            scanned_bytes += len(body)
            if encoded in body or self._may_inherit(seq, body, reference):
                yield seq

    def _may_inherit(self, seq: int, body: bytes, reference: str) -> bool:
        for target in self._targets(seq, body):
            original = self._outlines.get(target)
            if original is None:
                continue
            if any(step.reverses or step.reference == reference for step in original.steps):
                return True
        return False

    def _searched(self, reference: str, first: int, last: int, newest_first: bool) -> Iterator[int]:
        found = self._found.get(reference)
        if found is None or last - found.last > len(found.seqs):
            found = self._with_reversals(list(self._booked(reference, last)), last)
        elif last > found.last:
            found = self._extended(reference, found, last)
        self._remember(reference, found)
        return found.between(first, last, newest_first)

    def _remember(self, reference: str, found: _Found) -> None:
        size_bytes = found.seqs.itemsize * len(found.seqs)
        self._found.put(reference, found, min(size_bytes, _CACHED_BYTES // 2))

    def _reversal_tables(self) -> list[Table]:
        database = self._tables.database
        if self._tables.ledger.index is None:  # Older schemas have no partial reversals.
            return [database.reversals]
        return [database.reversals, database.partial_reversals]

    def _booked(self, reference: str, last: int) -> Iterator[int]:
        ledger = self._tables.ledger
        return ledger.seqs_of_reference(reference, ledger.horizon.seq + 1, last)

    def _with_reversals(self, booked: list[int], last: int) -> _Found:
        found = set(booked)
        new = booked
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
        targets = self._targets(seq, body)
        return any(bisect_left(seqs, target) < bisect_right(seqs, target) for target in targets)

    def _targets(self, seq: int, body: bytes) -> list[int]:
        """Return the seqs that a command reverses without a reference of its own."""
        if not has_kind(body, _REVERSALS):
            return []
        self._outlines.focus_on(seq)
        outline = self._outlines.get(seq)
        if outline is None:
            return []
        return [step.reverses for step in outline.steps if step.reverses and not step.reference]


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
