"""Paging through the ledger: by SKU along the level chains, by reference, or unfiltered.

Each page scans a bounded number of rows, so a page can be short and still have a `next` cursor.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from distinv.config import Limits
from distinv.errors import InvalidRequest, StoreDamaged
from distinv.inventory.protocol.history import NON_MOVING_KINDS, Record, ledger_rows
from distinv.inventory.protocol.queries import LedgerPage, LedgerQuery, LedgerRow, LedgerUntilQuery
from distinv.inventory.state.horizon import Horizon
from distinv.inventory.state.ledger_blocks import LedgerReader
from distinv.inventory.state.moments import check_not_a_date, pin_of
from distinv.inventory.state.numbering import Skip
from distinv.inventory.state.tables import Tables

_LAST_LINE = 1 << 40
_WHOLE_RECORD = 1 << 32
"""A cursor with at least this line number follows all lines of its record."""
_BLOCK_LINES = 6
"""Cost of decompressing a block, expressed as the equivalent number of scanned lines."""


def ledger_page(
    tables: Tables, query: LedgerQuery, last_seq: int, limits: Limits, skips: Sequence[Skip]
) -> LedgerPage:
    """Run a ledger query against the state at `last_seq`."""
    reader = tables.ledger.reader
    horizon = tables.ledger.horizon
    if horizon.seq and _asks_for_archived(query, horizon):
        raise InvalidRequest(
            f"The ledger up to seq {horizon.seq} has been archived. Start after that seq, and read "
            "earlier entries from the archive with `distinv ledger --file`."
        )
    check_not_a_date(query.since_seq or 0, last_seq, skips)
    first, last = _bounds(reader, query, horizon.seq + 1, last_seq)
    if isinstance(query, LedgerUntilQuery):
        last = min(last, pin_of(tables, query.until, last_seq, skips).seq)
    page = _Page(query, limits)
    begun = None if query.after is None else query.after[0]
    scanned = 0
    records = _records(tables, query, first, last, limits)
    blocks_read = reader.blocks_read
    for record in records:
        # The previous page already counted the first record. Counting it again could prevent any
        # progress.
        if record.seq != begun:
            scanned += _lines_of(record) + (reader.blocks_read - blocks_read) * _BLOCK_LINES
        blocks_read = reader.blocks_read
        if page.add(record):
            break
        if scanned >= limits.page_scan_rows:
            page.stop_after(record.seq)
            break
    return LedgerPage(last_seq, tuple(page.rows), page.next, horizon.seq)


def _asks_for_archived(query: LedgerQuery, horizon: Horizon) -> bool:
    """Return whether the query names a start that is archived.

    Such a caller would miss entries without noticing. A query from the very beginning just lists
    what remains.
    """
    after = None if query.newest_first else query.after
    return (
        1 < (query.since_seq or 0) <= horizon.seq
        or (query.since_us is not None and query.since_us <= horizon.time_us)
        or (after is not None and (1, 0) <= after < (horizon.seq, _WHOLE_RECORD))
    )


def _lines_of(record: Record) -> int:
    """Return the cost of scanning a record, in lines."""
    return 1 + sum([len(effect.lines) for effect in record.effects])


class _Page:
    """Collects matching lines until the page is full."""

    def __init__(self, query: LedgerQuery, limits: Limits) -> None:
        self.rows: list[LedgerRow] = []
        self.next: tuple[int, int] | None = None
        self._query = query
        self._room_bytes = limits.page_bytes
        self._last: tuple[int, int] | None = None

    def add(self, record: Record) -> bool:
        """Add a record's lines to the page. If the page becomes full, set `next` and return
        True.
        """
        query = self._query
        numbered = list(enumerate(ledger_rows(record)))
        for line, row in reversed(numbered) if query.newest_first else numbered:
            position = (record.seq, line)
            if not self._matches(row) or not self._is_after(position):
                continue
            if len(self.rows) == query.limit or self._room_bytes <= 0:
                self.next = self._last
                return True
            self.rows.append(row)
            self._room_bytes -= 4 * (len(row.note) + len(row.reference) + len(row.sku)) + 100
            self._last = position
        return False

    def stop_after(self, seq: int) -> None:
        self.next = (seq, 0 if self._query.newest_first else _LAST_LINE)

    def _matches(self, row: LedgerRow) -> bool:
        query = self._query
        return (
            (query.sku is None or row.sku == query.sku)
            and (query.location is None or row.location == query.location)
            and (query.reference is None or row.reference == query.reference)
        )

    def _is_after(self, position: tuple[int, int]) -> bool:
        after = self._query.after
        if after is None:
            return True
        return position < after if self._query.newest_first else position > after


def _bounds(
    reader: LedgerReader, query: LedgerQuery, first_seq: int, last_seq: int
) -> tuple[int, int]:
    """Return the first and last seq that the page may contain."""
    first, last = max(first_seq, query.since_seq or 1), last_seq
    if query.since_us is not None:
        first = max(first, reader.first_seq_at(query.since_us, last_seq))
    if query.after is not None:
        if query.newest_first:
            last = min(last, query.after[0])
        else:
            first = max(first, query.after[0])
    return first, last


def _records(
    tables: Tables, query: LedgerQuery, first: int, last: int, limits: Limits
) -> Iterator[Record]:
    reader, newest_first = tables.ledger.reader, query.newest_first
    if first > last:
        return iter(())
    if query.reference is not None:
        candidates = tables.ledger.seqs_of_reference(
            query.reference, first, last, newest_first=newest_first
        )
        return filter(None, map(reader.record, candidates))
    if query.sku is not None:
        chain = _Chain(tables, query.sku, query.location)
        if chain.skip_to(last, limits.page_scan_rows):
            if newest_first:
                return chain.walk(first)
            records = chain.records(first, limits.page_scan_rows)
            if records is not None:
                return reversed(records)
    return reader.records(first, last, newest_first=newest_first)


class _Chain:
    """The history of a SKU, newest first, merged from the chains of its levels."""

    def __init__(self, tables: Tables, sku: str, location: str | None) -> None:
        self._ledger = tables.ledger
        self._reader = tables.ledger.reader
        self._sku = sku
        self._salvaged = tables.database.state.salvage.seq
        key = (sku,) if location is None else (sku, location)
        self._heads = {row[1]: row[6] for row in tables.database.levels.scan(key, key)}

    def skip_to(self, last: int, most: int) -> bool:
        """Skip the records after the seq `last`.

        Return False if that would require scanning more than about `most` lines.
        """
        self._jump(last)
        ledger = self._ledger
        most += self._reader.blocks_read * _BLOCK_LINES + ledger.index_cost
        for location, seq in self._heads.items():
            if most <= self._reader.blocks_read * _BLOCK_LINES + ledger.index_cost:
                return False
            sample = ledger.sample_after(self._sku, location, last, seq, moved=True)
            self._heads[location] = sample or seq
        for record in self.walk(last + 1):
            if most <= self._reader.blocks_read * _BLOCK_LINES + ledger.index_cost:
                return False
            most -= _lines_of(record)
        return True

    def walk(self, first: int) -> Iterator[Record]:
        """Yield the remaining records, down to the seq `first`."""
        heads = self._heads
        while heads:
            seq = max(heads.values())
            if seq < first:
                return
            record = self._reader.record(seq)
            if record is None and seq < self._salvaged:
                # The link is lost, so try each earlier record until the chain resumes.
                earlier = next(self._reader.rows(last=seq, newest_first=True), (0,))[0]
                heads.update({name: min(head, earlier) for name, head in heads.items()})
                continue
            if record is None:
                raise StoreDamaged(
                    f"the ledger is damaged: a line links to seq {seq}, which is missing"
                )
            self._step(record)
            yield record

    def records(self, first: int, most: int) -> list[Record] | None:
        """Return the remaining records, down to the seq `first`.

        Return None if that would require scanning more than about `most` lines.
        """
        found: list[Record] = []
        most += self._reader.blocks_read * _BLOCK_LINES
        for record in self.walk(first):
            if most <= self._reader.blocks_read * _BLOCK_LINES:
                return None
            most -= _lines_of(record)
            found.append(record)
        return found

    def _jump(self, last: int) -> None:
        """Skip ahead to the record at seq `last`, if possible.

        Skipping requires that only one level is being read, and that the record is part of that
        level's history.
        """
        if len(self._heads) == 1:
            record = self._reader.record(last)
            (location,) = self._heads
            if record is not None and self._previous(record, location) is not None:
                self._heads[location] = last

    def _step(self, record: Record) -> None:
        for location, seq in list(self._heads.items()):
            if seq == record.seq:
                previous = self._previous(record, location)
                if previous is None and seq < self._salvaged:
                    previous = seq - 1
                if previous is not None and previous >= seq:
                    raise StoreDamaged(f"the ledger is damaged: cycle at seq {seq}")
                if previous:
                    self._heads[location] = previous
                else:
                    del self._heads[location]

    def _previous(self, record: Record, location: str) -> int | None:
        """Return the seq of the level's last change before `record`.

        Return None if `record` did not change the level.
        """
        for effect in record.effects:
            for line in effect.lines if effect.kind not in NON_MOVING_KINDS else ():
                if line.sku == self._sku and line.location == location:
                    return line.previous
        return None
