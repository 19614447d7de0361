"""Finding the commands with a reference, including the reversals that only inherit it.

The reference index lacks those reversals. The reversal tables link them to their originals, which
can be of any age. A search follows these links from the smaller side: forwards from all commands
with the reference, or backwards from the reversals in the range of seqs that a page covers.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from itertools import islice

from distinv._util.work import report_work
from distinv.inventory.database.table import Table
from distinv.inventory.state.ledger_reversals import DEPTH_MAX
from distinv.inventory.state.tables import Tables

_FEW_COMMANDS = 100
"""With fewer commands, searching forwards is so cheap that the reversals are not counted."""
_FORWARD_COST = 10
"""Cost of searching from a command, as the equivalent number of reversals."""
_SKIPPED_ROWS_MAX = 4
"""Number of unwanted rows after which a new scan is cheaper than continuing."""
_SKIPPED_SEQS_MAX = 4
"""The same for the reference index."""


class ReferenceSearch:
    """The search for one page. The tables must be written."""

    def __init__(self, tables: Tables, reference: str) -> None:
        self._reference = reference
        self._ledger = tables.ledger
        self._database = tables.database
        links = [tables.database.reversals]
        if tables.ledger.index is not None:  # Older schemas have no partial reversals.
            links.append(tables.database.partial_reversals)
        self._links = [table for table in links if table.last_key()]

    def seqs(self, first: int, last: int, limit: int, *, newest_first: bool) -> Iterator[int]:
        """Iterate over the seqs of the commands that may have or inherit the reference.

        `limit` is the number of seqs that the caller expects to need.
        """
        if not self._links:
            return self._booked(first, last, newest_first)
        found = self._forwards(first, last, _FEW_COMMANDS)
        if found is None:
            return self._in_batches(first, last, limit, newest_first)
        return iter(sorted(found, reverse=newest_first))

    def _booked(self, first: int, last: int, newest_first: bool = False) -> Iterator[int]:
        ledger = self._ledger
        first = max(first, ledger.horizon.seq + 1)
        return ledger.seqs_of_reference(self._reference, first, last, newest_first=newest_first)

    def _in_batches(self, first: int, last: int, limit: int, newest_first: bool) -> Iterator[int]:
        """Read the index in batches, and add the reversals in the range of each."""
        size = limit + 2  # A page also reads the command before it and the one after it.
        while first <= last:
            batch = list(islice(self._booked(first, last, newest_first), size))
            is_full = len(batch) == size
            if newest_first:
                start = batch[-1] if is_full else first
                found = self._search(start, last, batch)
                last = start - 1
            else:
                end = batch[-1] if is_full else last
                found = self._search(first, end, batch)
                first = end + 1
            yield from sorted(found.union(batch), reverse=newest_first)
            size *= 2

    def _search(self, first: int, last: int, booked: list[int]) -> set[int]:
        """Return candidates in a range. With `booked`, they include all that the page needs."""
        in_range = f"WHERE seq < {last:d} AND by_seq BETWEEN {first:d} AND {last:d}"
        reversals: set[int] = set()
        for table in self._links:
            rows = self._database.execute(f"SELECT by_seq FROM {table.name} {in_range}")
            reversals.update([by_seq for (by_seq,) in rows])
        reversals.difference_update(booked)
        if not reversals:
            return set()
        found = self._forwards(first, last, len(reversals) // _FORWARD_COST)
        if found is None:
            return self._backwards(reversals)
        return found

    def _forwards(self, first: int, last: int, too_many: int) -> set[int] | None:
        """Return the candidates in a range, or None if the reference has `too_many` commands."""
        new = list(islice(self._booked(0, last), too_many))
        if len(new) == too_many:
            return None
        found = set(new)
        while new:
            reversers: set[int] = set()
            for table in self._links:
                reversers.update(_reversers(table, new))
            new = [seq for seq in sorted(reversers - found) if seq <= last]
            found.update(new)
        return {seq for seq in found if seq >= first}

    def _backwards(self, seqs: set[int], depth: int = 0) -> set[int]:
        """Return those of `seqs` that are reversals and lead back to the reference."""
        report_work()
        listed = ",".join([f"{int(seq)}" for seq in sorted(seqs)])
        where = f"WHERE by_seq IN ({listed})"
        links = [row[:2] for table in self._links for row in table.select(where)]
        originals = {seq for seq, _ in links}
        matching = set(self._booked_among(sorted(originals)))
        others = originals - matching
        if others and depth < DEPTH_MAX:  # These may be reversals themselves.
            matching |= self._backwards(others, depth + 1)
        return {by_seq for seq, by_seq in links if seq in matching}

    def _booked_among(self, seqs: Sequence[int]) -> Iterator[int]:
        """Yield those of the sorted `seqs` that the index lists for the reference."""
        index = 0
        while index < len(seqs):
            report_work()
            skipped = 0
            for seq in self._booked(seqs[index], seqs[-1]):
                passed = bisect_right(seqs, seq, index)
                if passed > index:
                    index = passed
                    skipped = 0
                else:
                    skipped += 1
                if seqs[index - 1] == seq:
                    yield seq
                if skipped > _SKIPPED_SEQS_MAX:
                    break
            else:
                return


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
