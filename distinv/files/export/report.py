"""The stock report: each item's opening stock, movements and closing stock in a period.

Both ends of the period are fixed as seqs first, so later commands cannot affect the report. The
opening and closing stock are read as with `at`, and the history between them must explain the
difference at every level. Memory grows with the number of levels, but not with the history.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncIterator, Iterator
from datetime import datetime
from functools import partial

from msgspec.structs import replace

from distinv._util.messages import Message
from distinv.api import paging, query_builders
from distinv.api.backend import Backend
from distinv.api.past_arguments import moment_of
from distinv.api.query_builders import PreparedQuery
from distinv.errors import InvalidRequest, Unavailable, VersionMismatch
from distinv.files.export.accounts import Account, Column, ReportRow
from distinv.files.export.cancellations import Cancellations
from distinv.files.export.history import history_changed, history_rows
from distinv.files.export.past_units import Doubt, doubtful_until, find_units
from distinv.inventory.protocol.compatibility import effects_of
from distinv.inventory.protocol.history import NON_MOVING_KINDS, Kind
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.inventory.protocol.queries import (
    HistoryRow,
    LevelListQuery,
    Moment,
    PastLevelListQuery,
    PastLevels,
    ThresholdsQuery,
)
from distinv.model import LedgerEntry

_COLUMN_OF_CAUSE = {
    "received": Column.RECEIVED,
    "sold": Column.SOLD,
    "returned": Column.RETURNED,
    "transferred": Column.TRANSFERRED,
    "adjusted": Column.ADJUSTED,
    "not_restocked": Column.ADJUSTED,
    "counted": Column.COUNT_DIFFERENCE,
}
"""The column for each key of `LedgerEntry.breakdown`."""
_NO_SKU = "\U0010fffd"
"""A prefix for a listing whose rows are not needed."""


class StockReport:
    """The sums of one period, from one inventory or from each of its partitions."""

    def __init__(
        self, since: int | datetime | None, until: int | datetime | None, *, by_location: bool
    ) -> None:
        """Both ends belong to the period. Raises InvalidRequest if they are invalid."""
        first = None if since is None else moment_of("since", since)
        last = None if until is None else moment_of("until", until)
        if first and last and first.is_time == last.is_time and first.value > last.value:
            raise InvalidRequest(Message("the period ends before it starts"))
        self.names_seq = any(not moment.is_time for moment in (first, last) if moment)
        self._first = first
        self._last = last
        self._by_location = by_location
        self._accounts: list[tuple[str, Account]] = []

    async def read(self, backend: Backend) -> int:
        """Add the items of one cluster or store, and return the seq of their closing stock."""
        opening_seq, closing_seq = await self._fix_period(backend)
        reader = _Reader(backend)
        await reader.read_stock(opening_seq, Column.OPENING)
        await reader.read_movements(opening_seq, closing_seq)
        await reader.read_stock(closing_seq, Column.CLOSING)
        await reader.finish(opening_seq)
        await _check_release(backend)  # The client may have moved to another server.
        self._accounts += reader.accounts.items()
        return closing_seq

    async def _fix_period(self, backend: Backend) -> tuple[int, int]:
        """Return the seqs of the opening and the closing stock."""
        closing_seq = await _check_release(backend)
        if self._last is not None:
            closing_seq = await _seq_at(backend, self._last)
        first = self._first or Moment(0, is_time=False)
        just_before = Moment(max(0, first.value - 1), first.is_time)
        opening_seq = await _seq_at(backend, just_before)
        # A period in the future is empty, even if commands arrive between the two queries.
        return min(opening_seq, closing_seq), closing_seq

    def _columns(self) -> list[Column]:
        columns = list(Column)
        if not any(account.has_unknown_entries() for _, account in self._accounts):
            columns.remove(Column.UNKNOWN)
            columns.remove(Column.UNKNOWN_ENTRIES)
        return columns

    def headings(self) -> list[str]:
        location = ["location"] if self._by_location else []
        figures = [column.name.lower() for column in self._columns()]
        return ["sku", "name", *location, "unit", *figures]

    def rows(self) -> Iterator[ReportRow]:
        """Yield the rows that have any figure other than 0, sorted by SKU."""
        columns = self._columns()
        for sku, account in sorted(self._accounts, key=lambda pair: pair[0]):
            yield from account.rows(sku, columns, by_location=self._by_location)


async def _seq_at(backend: Backend, moment: Moment) -> int:
    """Return the last seq at a moment. Raises InvalidRequest if the history lacks the moment."""
    query = PastLevelListQuery(LevelListQuery(_NO_SKU, None, None, None, 1), moment)
    try:
        return (await _past_levels(backend, query)).pins[0].seq
    except InvalidRequest:
        # The server's advice suits `at`, but a period must start one seq later.
        archived_to = (await backend.query(query_builders.history((0, 0), 1))).archived_to
        if not archived_to or (not moment.is_time and moment.value >= archived_to):
            raise
        raise InvalidRequest(
            Message(
                "the history up to seq {seq} has been archived; choose a period that starts later",
                seq=archived_to,
            )
        ) from None


async def _past_levels(backend: Backend, query: PastLevelListQuery) -> PastLevels:
    page: PastLevels = await backend.query(PreparedQuery(query, lambda answer: answer))
    return page


def _without_doubtful_unit(item: ItemRow) -> ItemRow:
    return replace(item, unit="") if doubtful_until(item) else item


async def _check_release(backend: Backend) -> int:
    """Return the latest seq. Reject servers too old to explain corrections and doubtful units.

    They do not know this query, which newer servers answer whatever the protocol of their data.
    """
    query = ThresholdsQuery(None, 1)
    try:
        seq: int = await backend.query(PreparedQuery(query, lambda page: page.seq))
    except (InvalidRequest, VersionMismatch) as error:
        raise _servers_too_old() from error
    return seq


def _servers_too_old() -> InvalidRequest:
    return InvalidRequest(
        Message("a stock report requires servers of release 0.5 or later; upgrade all servers")
    )


class _Reader:
    """Fills the accounts of one cluster, in the order of time."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self.accounts: defaultdict[str, Account] = defaultdict(Account)

    async def read_stock(self, seq: int, column: Column) -> None:
        after = None
        while True:
            query = query_builders.past_stock(seq, after, with_items=True)
            page, items = await self._backend.query(query)
            for item in items:
                self.accounts[item.sku].describe(_without_doubtful_unit(item))
            for level in page:
                self.accounts[level.sku].add(level.location, column, level.on_hand)
            if (after := page.next) is None:
                return

    async def read_movements(self, opening_seq: int, closing_seq: int) -> None:
        """Read the ledger in step with the raw history, which alone shows changes of unit."""
        listing = partial(query_builders.ledger, since=opening_seq + 1, until=closing_seq)
        entries = paging.rows(self._backend, listing)
        async for row in history_rows(self._backend, opening_seq, closing_seq):
            await self._add_command(row, entries)

    async def _add_command(self, row: HistoryRow, entries: AsyncIterator[LedgerEntry]) -> None:
        cancellations = Cancellations(self._backend, row)
        for effect in effects_of(row):
            if effect.item is not None and effect.kind == Kind.DELETE_ITEM:
                self.accounts[effect.item.sku].describe(effect.item)
            elif effect.item is not None:
                self.accounts[effect.item.sku].redefine(effect.item)
            if effect.kind in NON_MOVING_KINDS:
                continue
            for line in effect.lines:
                entry = await anext(entries, None)
                if entry is None or (entry.seq, entry.sku) != (row.seq, line.sku):
                    raise history_changed()
                await self._add_entry(entry, cancellations)

    async def _add_entry(self, entry: LedgerEntry, cancellations: Cancellations) -> None:
        account = self.accounts[entry.sku]
        for cause, delta in entry.breakdown.items():
            if cause == "received" and await cancellations.includes(entry):
                account.add(entry.location, Column.SOLD, delta)
            elif cause in _COLUMN_OF_CAUSE:
                account.add(entry.location, _COLUMN_OF_CAUSE[cause], delta)
            elif entry.reverses is None:  # The client has moved to an older server.
                raise _servers_too_old()
            else:
                account.add(entry.location, Column.UNKNOWN, delta)
                account.add(entry.location, Column.UNKNOWN_ENTRIES, 1)

    async def finish(self, opening_seq: int) -> None:
        """Look up the units that are still unknown, and check that every level adds up."""
        await self._find_units(opening_seq)
        for sku, account in self.accounts.items():
            if not account.adds_up():
                raise Unavailable(
                    Message(
                        "the movements of {sku!r} do not add up to its closing stock; export "
                        "again, and run `distinv verify` if that fails too",
                        sku=sku,
                    )
                )

    async def _find_units(self, opening_seq: int) -> None:
        doubts = {}
        for sku, account in self.accounts.items():
            if account.lacks_unit():
                item = await self._item_at(sku, opening_seq)
                doubts[sku] = Doubt(item, account.opening_stock())
        for item in await find_units(self._backend, opening_seq, doubts):
            self.accounts[item.sku].describe_start(item)

    async def _item_at(self, sku: str, seq: int) -> ItemRow:
        listing = LevelListQuery(sku, None, None, None, 1)
        query = PastLevelListQuery(listing, Moment(seq, is_time=False), with_items=True)
        page = await _past_levels(self._backend, query)
        for item in page.items:
            if item.sku == sku:
                return item
        raise _servers_too_old()
