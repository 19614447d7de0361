"""Finding the commands with a reference, including the reversals that only inherit it.

The reference index lacks those reversals, and their originals can be of any age. A search takes the
cheaper of two ways: forwards through the reversal tables, from all commands with the reference, or
backwards from the reversals among the ledger rows that a page covers.

Both use only checked reads. Selecting from the reversal tables by `by_seq` would miss damaged rows.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

from distinv._util.work import report_work
from distinv.inventory.database.table import Table
from distinv.inventory.protocol.history import Record, decode_effects
from distinv.inventory.state.ledger_outlines import Outlines, may_inherit_reference
from distinv.inventory.state.ledger_reversals import DEPTH_MAX
from distinv.inventory.state.tables import Tables

_FEW_COMMANDS = 100
"""With fewer commands, searching forwards is always cheap enough."""
_FORWARD_COST = 30
"""Cost of searching the reversal tables for a command, as the equivalent number of ledger rows."""
_LINK_COST = 8
"""The same for reading the next row of a reversal table, or the next entry of the index."""
_SKIPPED_ROWS_MAX = 4
"""Number of unwanted rows after which a new scan is cheaper than continuing."""


class ReferenceSearch:
    """The search for one page. The tables must be written."""

    def __init__(self, tables: Tables, outlines: Outlines, reference: str) -> None:
        self._reference = reference
        self._ledger = tables.ledger
        self._outlines = outlines
        links = [tables.database.reversals]
        if tables.ledger.index is not None:  # Older schemas have no partial reversals.
            links.append(tables.database.partial_reversals)
        self._links = [table for table in links if table.last_key()]

    def records(self, first: int, last: int, limit: int, *, newest_first: bool) -> Iterator[Record]:
        """Iterate over the commands that may have or inherit the reference.

        `limit` is the number of commands that the caller expects to need.
        """
        if not self._links:
            return self._read(self._booked(first, last, newest_first))
        oldest = list(islice(self._booked(0, last), _FEW_COMMANDS))
        if len(oldest) < _FEW_COMMANDS:
            return self._forwards(first, last, oldest, newest_first)
        return self._in_batches(max(first, oldest[0]), last, limit, newest_first)

    def _read(self, seqs: Iterable[int]) -> Iterator[Record]:
        return filter(None, map(self._ledger.reader.record, seqs))

    def _booked(self, first: int, last: int, newest_first: bool = False) -> Iterator[int]:
        ledger = self._ledger
        first = max(first, ledger.horizon.seq + 1)
        return ledger.seqs_of_reference(self._reference, first, last, newest_first=newest_first)

    def _in_batches(
        self, first: int, last: int, limit: int, newest_first: bool
    ) -> Iterator[Record]:
        """Read the index in batches, and add the reversals in the range of each."""
        size = limit + 2  # A page also reads the command before it and the one after it.
        while first <= last:
            batch = list(islice(self._booked(first, last, newest_first), size))
            is_full = len(batch) == size
            if newest_first:
                start = batch[-1] if is_full else first
                yield from self._search(start, last, set(batch), newest_first)
                last = start - 1
            else:
                end = batch[-1] if is_full else last
                yield from self._search(first, end, set(batch), newest_first)
                first = end + 1
            size *= 2

    def _search(
        self, first: int, last: int, booked: set[int], newest_first: bool
    ) -> Iterator[Record]:
        """Iterate over the candidates in a range, for which the index lists `booked`."""
        other_rows = last - first + 1 - len(booked)
        too_many = other_rows // _LINK_COST
        if any(table.seems_longer_than(too_many) for table in self._links):
            too_many = other_rows // _FORWARD_COST
        if too_many > len(booked):
            all_booked = list(islice(self._booked(0, last), too_many))
            if len(all_booked) < too_many:
                return self._forwards(first, last, all_booked, newest_first)
        return self._backwards(first, last, booked, newest_first)

    def _forwards(
        self, first: int, last: int, all_booked: list[int], newest_first: bool
    ) -> Iterator[Record]:
        """`all_booked` are the commands with the reference, including those before `first`."""
        new = all_booked
        found = set(new)
        while new:
            reversers: set[int] = set()
            for table in self._links:
                reversers.update(_reversers(table, new))
            new = [seq for seq in sorted(reversers - found) if seq <= last]
            found.update(new)
        in_range = [seq for seq in found if seq >= first]
        return self._read(sorted(in_range, reverse=newest_first))

    def _backwards(
        self, first: int, last: int, booked: set[int], newest_first: bool
    ) -> Iterator[Record]:
        rows = self._ledger.reader.rows(first, last, newest_first=newest_first)
        for seq, time_us, actor, body in rows:
            if seq in booked or (
                may_inherit_reference(body) and self._leads_to_reference(seq, body)
            ):
                yield Record(seq, time_us, actor, decode_effects(seq, body))

    def _leads_to_reference(self, seq: int, body: bytes) -> bool:
        """Return whether a series of reversals leads from a command to one with the reference."""
        self._outlines.focus_on_row(seq, body)
        seqs = {seq}
        for _ in range(DEPTH_MAX + 1):
            outlines = filter(None, map(self._outlines.get, sorted(seqs)))
            steps = [step for outline in outlines for step in outline.steps]
            if any(step.reference == self._reference for step in steps):
                return True
            seqs = {step.reverses for step in steps if step.reverses}
            if not seqs:
                break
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
