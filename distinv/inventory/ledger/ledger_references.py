"""Finding the commands with a reference, including the reversals that only inherit it.

`inheritance_index` lists those reversals. While it is incomplete, and in older schemas, a search
follows the reversal tables from the oldest commands with the reference on. If the newest entries
come first, it also scans the ledger from its end.
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator
from heapq import merge
from itertools import groupby, islice

from distinv._util.long_work.signs_of_life import report_work
from distinv.inventory.database.table import Table
from distinv.inventory.ledger.ledger_outlines import Outlines, may_inherit_reference
from distinv.inventory.ledger.ledger_reversals import DEPTH_MAX
from distinv.inventory.ledger.ledger_table import LedgerTable

_FOLLOWED_AT_ONCE = 64
_SCANNED_AT_ONCE = 2_048
"""Scanning this many ledger rows takes about as long as following one batch of commands."""
_SKIPPED_ROWS_MAX = 4
"""Number of unwanted rows after which a new scan is cheaper than continuing."""


class ReferenceSearch:
    """The search for one reference. It serves any number of pages, until the next reversal."""

    def __init__(self, ledger: LedgerTable, outlines: Outlines, reference: str) -> None:
        self._ledger = ledger
        self._outlines = outlines
        self._reference = reference
        self._last_reversal = ledger.last_reversal
        self._followed_to = ledger.horizon.seq
        self._reversals: set[int] = set()
        """The reversals that lead to the reference's commands up to `_followed_to`."""

    def is_valid_for(self, reference: str) -> bool:
        return reference == self._reference and self._last_reversal == self._ledger.last_reversal

    def seqs(self, first: int, last: int, *, newest_first: bool) -> Iterator[int]:
        """Iterate over the written commands that may have or inherit the reference."""
        ledger = self._ledger
        # An incomplete index matters only if something has been reversed.
        if ledger.inheritance_missing_from is not None and ledger.reversal_tables():
            search = self._newest_first if newest_first else self._oldest_first
            return search(first, last)
        reversals = ledger.inheritance.seqs_of(
            self._reference, first, last, newest_first=newest_first
        )
        return self._with_booked(reversals, first, last, newest_first)

    def _with_booked(
        self, reversals: Iterable[int], first: int, last: int, newest_first: bool
    ) -> Iterator[int]:
        ledger = self._ledger
        booked = ledger.seqs_of_reference(self._reference, first, last, newest_first=newest_first)
        return (seq for seq, _ in groupby(merge(booked, reversals, reverse=newest_first)))

    def _oldest_first(self, first: int, last: int) -> Iterator[int]:
        while first <= last:
            while self._followed_to < first:
                self._follow_more(last)
            end = min(last, self._followed_to)
            yield from self._followed(first, end, newest_first=False)
            first = end + 1

    def _newest_first(self, first: int, last: int) -> Iterator[int]:
        """Work from both ends in turn. Following suits a rare reference, and scanning a frequent
        one, so this costs about twice as much as the better of the two.
        """
        while first <= last:
            if self._followed_to < last:
                self._follow_more(last)
            if self._followed_to >= last:
                yield from self._followed(first, last, newest_first=True)
                return
            start = max(first, last - _SCANNED_AT_ONCE + 1)
            yield from self._scanned(start, last)
            last = start - 1

    def _followed(self, first: int, last: int, *, newest_first: bool) -> Iterator[int]:
        reversals = [seq for seq in self._reversals if first <= seq <= last]
        return self._with_booked(sorted(reversals, reverse=newest_first), first, last, newest_first)

    def _scanned(self, first: int, last: int) -> Iterator[int]:
        booked = set(self._ledger.seqs_of_reference(self._reference, first, last))
        for seq, _, _, body in self._ledger.reader.rows(first, last, newest_first=True):
            if seq in booked or (may_inherit_reference(body) and self._inherits(seq, body)):
                yield seq

    def _inherits(self, seq: int, body: bytes) -> bool:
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

    def _follow_more(self, last: int) -> None:
        """Find the reversals of the next commands with the reference, and then theirs in turn."""
        booked = self._ledger.seqs_of_reference(self._reference, self._followed_to + 1, last)
        batch = list(islice(booked, _FOLLOWED_AT_ONCE))
        found: set[int] = set()
        new = batch
        while new:
            reversers: set[int] = set()
            for table in self._ledger.reversal_tables():
                reversers.update(_reversers(table, new))
            new = sorted(reversers - found - self._reversals)
            found.update(new)
        self._reversals.update(found)  # Not earlier, because damage can interrupt the loop.
        self._followed_to = batch[-1] if len(batch) == _FOLLOWED_AT_ONCE else last


def _reversers(table: Table, seqs: list[int]) -> Iterator[int]:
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
