"""Paging through the ledger: by SKU along the level chains, by reference, or unfiltered.

Each page scans a bounded number of rows, so a page can be short and still have a `next` cursor.
"""

from collections.abc import Iterator, Sequence

from distinv.config import Limits
from distinv.errors import InvalidRequest
from distinv.inventory.ledger.ledger_blocks import LedgerReader
from distinv.inventory.ledger.ledger_facts import KINDS_WITH_FACTS, LedgerFacts
from distinv.inventory.ledger.ledger_of_item import BLOCK_LINES, Entries, ItemHistory
from distinv.inventory.ledger.ledger_undos import is_undo
from distinv.inventory.ledger.moments import check_not_a_date, pin_of
from distinv.inventory.protocol.causes import may_override_evident
from distinv.inventory.protocol.history import Record, ledger_rows
from distinv.inventory.protocol.queries import LedgerQuery, LedgerUntilQuery
from distinv.inventory.protocol.query_results import (
    EntryFacts,
    LedgerPage,
    LedgerPageWithFacts,
    LedgerRow,
)
from distinv.inventory.state.horizon import Horizon
from distinv.inventory.state.numbering import SkippedRange
from distinv.inventory.state.tables import Tables

_LAST_LINE = 1 << 40
_WHOLE_RECORD = 1 << 32
"""A cursor with at least this line number follows all lines of its record."""


def ledger_page(
    tables: Tables,
    query: LedgerQuery,
    last_seq: int,
    limits: Limits,
    skipped_ranges: Sequence[SkippedRange],
    facts: LedgerFacts | None = None,
) -> LedgerPage:
    """Run a ledger query against the state at `last_seq`.

    Without `facts`, the entries are as they were booked, which is what released clients expect.
    """
    reader = tables.ledger.reader
    horizon = tables.ledger.horizon
    if horizon.seq and _asks_for_archived(query, horizon):
        raise InvalidRequest(
            f"The ledger up to seq {horizon.seq} has been archived. Start after that seq, and read "
            "earlier entries from the archive with `distinv ledger --file`."
        )
    check_not_a_date(query.since_seq or 0, last_seq, skipped_ranges)
    first, last = _bounds(reader, query, horizon.seq + 1, last_seq)
    if isinstance(query, LedgerUntilQuery):
        last = min(last, pin_of(tables, query.until, last_seq, skipped_ranges).seq)
    page = _Page(query, limits, facts)
    # With a reference, its index finds the commands, and the SKU is only a filter.
    if query.sku is not None and query.reference is None:
        _fill_from_item(page, ItemHistory(tables, query, limits), first, last)
    else:
        _fill_from_records(page, _records(tables, query, first, last, facts), reader, limits)
    if any(page.facts):
        rows = tuple(page.rows)
        return LedgerPageWithFacts(last_seq, rows, page.next, horizon.seq, tuple(page.facts))
    return LedgerPage(last_seq, tuple(page.rows), page.next, horizon.seq)


def _fill_from_item(page: _Page, history: ItemHistory, first: int, last: int) -> None:
    for seq, entries in history.commands(first, last):
        if entries and page.add(entries):
            break
        if history.is_spent and seq != page.begun:
            page.stop_after(seq)
            break
    if page.next is not None:
        history.keep_for_next_page()


def _fill_from_records(
    page: _Page, records: Iterator[Record], reader: LedgerReader, limits: Limits
) -> None:
    scanned = 0
    blocks_read = reader.blocks_read
    for record in records:
        # The previous page has paid for the record in which it ended. A large one would otherwise
        # use up this page's budget too, and the cursor might never advance.
        if record.seq != page.begun:
            scanned += _lines_of(record) + (reader.blocks_read - blocks_read) * BLOCK_LINES
        if page.may_list(record) and page.add(list(enumerate(ledger_rows(record)))):
            break
        blocks_read = reader.blocks_read
        if scanned >= limits.page_scan_rows:
            page.stop_after(record.seq)
            break


def _asks_for_archived(query: LedgerQuery, horizon: Horizon) -> bool:
    """Return whether the query names a start that is archived.

    Such a caller would miss entries without noticing. A query from the very beginning just lists
    what remains.
    """
    # Newest first, the cursor is an upper bound, and the listing simply ends at the horizon.
    after = None if query.newest_first else query.after
    # With the horizon at seq 40, `since_seq` may be 1, which is the beginning, or above 40. A
    # cursor within seq 40 is refused, unless it follows all lines of that command.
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

    def __init__(self, query: LedgerQuery, limits: Limits, source: LedgerFacts | None) -> None:
        self.rows: list[LedgerRow] = []
        self.facts: list[EntryFacts | None] = []
        self._source = source
        self.next: tuple[int, int] | None = None
        self.begun = None if query.after is None else query.after[0]
        """Seq at which the previous page ended. Stopping there again would make no progress."""
        self._query = query
        self._is_filtered = (query.sku, query.location, query.reference) != (None, None, None)
        self._room_bytes = limits.page_bytes
        self._last: tuple[int, int] | None = None

    def may_list(self, record: Record) -> bool:
        """Apply the filter by SKU to a whole command, which saves building its entries."""
        sku = self._query.sku
        if sku is None:
            return True
        return sku in [line.sku for effect in record.effects for line in effect.lines]

    def add(self, entries: Entries) -> bool:
        """Add a command's entries. If the page becomes full, set `next` and return True."""
        query = self._query
        for line, row in reversed(entries) if query.newest_first else entries:
            position = (row.seq, line)
            if self._is_filtered and not self._may_match(row):
                continue
            # The previous page may have ended in the middle of this command.
            if row.seq == self.begun and not self._is_after(position):
                continue
            facts = None
            reference = row.reference
            if row.kind in KINDS_WITH_FACTS or may_override_evident(row.kind, row.reason):
                row, facts = self._with_facts(row, line)
                reference = (
                    facts.reference if facts is not None and facts.reference else row.reference
                )
            # This filter comes last, because only the facts show an inherited reference.
            if query.reference not in (None, reference):
                continue
            if len(self.rows) == query.limit or self._room_bytes <= 0:
                self.next = self._last
                return True
            self.rows.append(row)
            self.facts.append(facts)
            self._room_bytes -= 4 * (len(row.note) + len(reference) + len(row.sku)) + 100
            self._last = position
        return False

    def stop_after(self, seq: int) -> None:
        self.next = (seq, 0 if self._query.newest_first else _LAST_LINE)

    def _with_facts(self, row: LedgerRow, line: int) -> tuple[LedgerRow, EntryFacts | None]:
        """Return an entry as it appears under the query's reference, and its facts, if any."""
        if self._source is None:
            return row, None
        wanted = self._query.reference
        # An entry can count for a reference that it does not have. A return inherits that of its
        # sale, and an import's undo has a share for each order that it undoes.
        if wanted and wanted != row.reference and row.kind in KINDS_WITH_FACTS:
            return self._source.under(wanted, row, line) or (row, None)
        return row, self._source.of(row, line)

    def _may_match(self, row: LedgerRow) -> bool:
        """Apply the filters, except to the reference of an entry that may yet inherit another."""
        query = self._query
        return (
            (query.sku is None or row.sku == query.sku)
            and (query.location is None or row.location == query.location)
            and (
                query.reference is None
                or row.reference in ("", query.reference)
                or is_undo(row.reference)
            )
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
    tables: Tables, query: LedgerQuery, first: int, last: int, facts: LedgerFacts | None
) -> Iterator[Record]:
    reader, newest_first = tables.ledger.reader, query.newest_first
    if first > last:
        return iter(())
    if query.reference is None:
        return reader.records(first, last, newest_first=newest_first)
    if facts is not None:
        seqs = facts.search(query.reference).seqs(first, last, newest_first=newest_first)
    else:
        seqs = tables.ledger.seqs_of_reference(
            query.reference, first, last, newest_first=newest_first
        )
    return filter(None, map(reader.record, seqs))
