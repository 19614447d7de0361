"""Finding the commands with a reference, including the reversals that only inherit it.

`heir_index` lists those reversals. While it is incomplete, and in older schemas, a search follows
the reversal tables from every earlier command with the reference.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator
from heapq import merge
from itertools import groupby, islice

from distinv._util.work import report_work
from distinv.inventory.database.table import Table
from distinv.inventory.state.ledger_table import LedgerTable

_FOLLOWED_AT_ONCE = 256
_SKIPPED_ROWS_MAX = 4
"""Number of unwanted rows after which a new scan is cheaper than continuing."""


class ReferenceSearch:
    """The search for one reference. It serves any number of pages, until the next reversal."""

    def __init__(self, ledger: LedgerTable, reference: str) -> None:
        self._ledger = ledger
        self._reference = reference
        self._last_reversal = ledger.last_reversal
        self._followed_to = ledger.horizon.seq
        self._heirs: set[int] = set()
        """The reversals that lead to the reference's commands up to `_followed_to`."""

    def is_valid_for(self, reference: str) -> bool:
        return reference == self._reference and self._last_reversal == self._ledger.last_reversal

    def seqs(self, first: int, last: int, *, newest_first: bool) -> Iterator[int]:
        """Iterate over the written commands that may have or inherit the reference."""
        ledger = self._ledger
        if ledger.heirs_missing_from is not None and ledger.reversal_tables():
            return self._without_index(first, last, newest_first)
        heirs = ledger.heirs.seqs_of(self._reference, first, last, newest_first=newest_first)
        return self._with_booked(heirs, first, last, newest_first)

    def _with_booked(
        self, heirs: Iterable[int], first: int, last: int, newest_first: bool
    ) -> Iterator[int]:
        ledger = self._ledger
        booked = ledger.seqs_of_reference(self._reference, first, last, newest_first=newest_first)
        return (seq for seq, _ in groupby(merge(booked, heirs, reverse=newest_first)))

    def _without_index(self, first: int, last: int, newest_first: bool) -> Iterator[int]:
        while first <= last:
            next_seq = last if newest_first else first
            while self._followed_to < next_seq:
                self._follow_more(last)
            end = min(last, self._followed_to)
            heirs = sorted(
                [seq for seq in self._heirs if first <= seq <= end], reverse=newest_first
            )
            yield from self._with_booked(heirs, first, end, newest_first)
            first = end + 1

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
            new = sorted(reversers - found - self._heirs)
            found.update(new)
        self._heirs.update(found)  # Not earlier, because damage can interrupt the loop.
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
