"""Finding the commands with a reference, including the reversals that only inherit it.

The reference index lacks those reversals, and their originals can be of any age. A search takes the
cheaper of two ways: forwards through the reversal tables, from all commands with the reference, or
backwards from the reversals among the ledger rows that a page covers. If the reversal tables are
short, a scan of them shows which of those rows to read.

Both use only checked reads. Selecting from the reversal tables by `by_seq` would miss damaged rows.
Neither is bounded by the size of the page, so the findings are kept for later pages.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator
from heapq import merge
from itertools import islice

from distinv._util.work import report_work, reporting_work
from distinv.inventory.database.table import Table
from distinv.inventory.protocol.history import Record, decode_effects
from distinv.inventory.state.ledger_blocks import LedgerReader, Row
from distinv.inventory.state.ledger_cache import SizedCache
from distinv.inventory.state.ledger_findings import Findings
from distinv.inventory.state.ledger_outlines import Outlines, may_inherit_reference
from distinv.inventory.state.ledger_reversals import DEPTH_MAX
from distinv.inventory.state.tables import Tables

_FEW_COMMANDS = 100
"""With fewer commands, searching forwards is always cheap enough."""
_FORWARD_COST = 5
"""Cost of searching the reversal tables for a command, as the equivalent number of ledger rows."""
_LINK_COST = 2
"""The same for a row in a scan of the reversal tables."""
_SKIPPED_ROWS_MAX = 1
"""Number of unwanted rows after which a new scan is cheaper than continuing."""


class ReferenceSearch:
    """The search for one page. The tables must be written."""

    def __init__(
        self, tables: Tables, outlines: Outlines, reference: str, cache: SizedCache[str, Findings]
    ) -> None:
        self._cache = cache
        self._findings = cache.get(reference) or Findings()
        self._reference = reference
        self._database = tables.database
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
        if not self._findings.first_use:
            oldest = list(islice(self._booked(0, last), _FEW_COMMANDS))
            if len(oldest) < _FEW_COMMANDS:
                seqs = self._reversals_of(oldest).union(oldest)
                in_range = [seq for seq in seqs if first <= seq <= last]
                return self._read(sorted(in_range, reverse=newest_first))
            self._findings.first_use = oldest[0]
        return self._in_batches(max(first, self._findings.first_use), last, limit, newest_first)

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
        as_of = last
        while first <= last:
            batch = list(islice(self._booked(first, last, newest_first), size))
            is_full = len(batch) == size
            if newest_first:
                start = batch[-1] if is_full else first
                parts = self._findings.split(start, last)[::-1]
                last = start - 1
            else:
                end = batch[-1] if is_full else last
                parts = self._findings.split(first, end)
                first = end + 1
            for start, end in parts:
                booked = {seq for seq in batch if start <= seq <= end}
                yield from self._search(start, end, booked, as_of, newest_first)
            size *= 2

    def _search(
        self, first: int, last: int, booked: set[int], as_of: int, newest_first: bool
    ) -> Iterator[Record]:
        """Iterate over the candidates in a part of `Findings.split`.

        The index lists `booked` for that part. `as_of` is the last seq of the whole listing.
        """
        if self._findings.is_searched(first):
            return self._from_findings(first, last, booked, newest_first)
        other_rows = last - first + 1 - len(booked)
        backward_cost = self._cost_of_links(at_most=other_rows)
        too_many = backward_cost // _FORWARD_COST
        if too_many > len(booked) and self._try_forwards(last, as_of, too_many):
            return self._from_findings(first, last, booked, newest_first)
        if backward_cost < other_rows:
            rows = self._linked_rows(first, last, booked, newest_first)
        else:
            rows = self._ledger.reader.rows(first, last, newest_first=newest_first)
        return self._backwards(rows, first, last, booked, newest_first)

    def _from_findings(
        self, first: int, last: int, booked: set[int], newest_first: bool
    ) -> Iterator[Record]:
        seqs = booked.union(self._findings.reversals(first, last))
        return self._read(sorted(seqs, reverse=newest_first))

    def _cost_of_links(self, at_most: int) -> int:
        """Estimate the cost of scanning the reversal tables, within a factor of two."""
        cost = at_most
        while half := cost // 2:
            if any(table.seems_longer_than(half // _LINK_COST) for table in self._links):
                break
            cost = half
        return cost

    def _try_forwards(self, last: int, as_of: int, too_many: int) -> bool:
        """Search everything up to `last`, unless `too_many` commands would have to be followed."""
        findings = self._findings
        if last > findings.followed_as_of:  # Any command may have been reversed since.
            findings.followed_to = 0
            findings.followed_as_of = as_of
        booked = list(islice(self._booked(findings.followed_to + 1, last), too_many))
        if len(booked) == too_many:
            return False
        self._remember(0, last, self._reversals_of(booked))
        findings.followed_to = last
        return True

    def _reversals_of(self, booked: list[int]) -> set[int]:
        """Return the other commands from which a series of reversals leads to one of `booked`."""
        new = booked
        found = set(new)
        while new:
            reversers: set[int] = set()
            for table in self._links:
                reversers.update(_reversers(table, new))
            new = sorted(reversers - found)
            found.update(new)
        return found.difference(booked)

    def _linked_rows(
        self, first: int, last: int, booked: set[int], newest_first: bool
    ) -> Iterator[Row]:
        """Read `booked`, and the range's reversals that lead to them or to any earlier command."""
        seqs = set(booked)
        links = merge(*[table.bulk_scan() for table in self._links])
        for seq, by_seq, *_ in reporting_work(links):
            if first <= by_seq <= last and (seq < first or seq in seqs):
                seqs.add(by_seq)
        reader = LedgerReader(self._database)  # Reads by the page's reader would shorten the page.
        return filter(None, map(reader.row, sorted(seqs, reverse=newest_first)))

    def _backwards(
        self, rows: Iterator[Row], first: int, last: int, booked: set[int], newest_first: bool
    ) -> Iterator[Record]:
        """`rows` must include all candidates in the range."""
        reversals = set()
        searched = None
        try:
            for seq, time_us, actor, body in rows:
                if seq not in booked:
                    if not (may_inherit_reference(body) and self._leads_to_reference(seq, body)):
                        continue
                    reversals.add(seq)
                searched = (seq, last) if newest_first else (first, seq)
                yield Record(seq, time_us, actor, decode_effects(seq, body))
            searched = first, last
        finally:  # The caller stops iterating when its page is full.
            if searched is not None:
                self._remember(*searched, reversals)

    def _remember(self, first: int, last: int, reversals: set[int]) -> None:
        self._findings.add(first, last, reversals)
        self._cache.put(self._reference, self._findings, self._findings.size_bytes)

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


def _reversers(table: Table, seqs: list[int]) -> Iterator[int]:
    """Yield the commands that a table lists as having reversed any of the sorted `seqs`."""
    seqs = table.without_absent(seqs)
    if not seqs:
        return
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
