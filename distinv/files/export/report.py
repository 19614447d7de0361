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
from distinv._util.times import format_short_time
from distinv.api import paging, query_builders
from distinv.api.backend import Backend
from distinv.api.past_arguments import moment_of
from distinv.api.query_builders import PreparedQuery
from distinv.errors import InvalidRequest, Unavailable
from distinv.files.export.accounts import Account, Column, ReportRow
from distinv.files.export.cancellations import Cancellations
from distinv.inventory.protocol.compatibility import effects_of
from distinv.inventory.protocol.history import NON_MOVING_KINDS, Kind
from distinv.inventory.protocol.outcomes import ItemRow
from distinv.inventory.protocol.queries import (
    HistoryRow,
    LevelListQuery,
    Moment,
    PastLevelListQuery,
    PastLevels,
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
        self._accounts += reader.accounts.items()
        return closing_seq

    async def _fix_period(self, backend: Backend) -> tuple[int, int]:
        """Return the seqs of the opening and the closing stock."""
        if self._last is None:
            closing_seq = (await backend.query(query_builders.history(None, 1))).seq
        else:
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
    """An item of `PastLevels` has a version only if its unit and scale may be later ones."""
    return replace(item, unit="") if item.version else item


def _unit_unknown(sku: str) -> InvalidRequest:
    return InvalidRequest(
        Message(
            "cannot tell which unit {sku!r} had at the start of the period; upgrade any "
            "servers older than release 0.5, or choose a period that starts later",
            sku=sku,
        )
    )


def _history_changed() -> Unavailable:
    return Unavailable(
        Message("the history was archived or restored during the export; export again")
    )


def _cause_unknown(entry: LedgerEntry) -> InvalidRequest:
    return InvalidRequest(
        Message(
            "cannot tell what the entry of {sku!r} at seq {seq} ({time}) undoes; upgrade the "
            "servers to this client's release, or choose a period without this entry",
            sku=entry.sku,
            seq=entry.seq,
            time=format_short_time(entry.at),
        )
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
        async for row in self._history(opening_seq, closing_seq):
            await self._add_command(row, entries)

    def _history(self, after_seq: int, last_seq: int) -> AsyncIterator[HistoryRow]:
        limit = min(paging.PAGE_ROWS, last_seq - after_seq)
        position = after_seq, 0

        async def more() -> list[HistoryRow] | None:
            nonlocal position
            if position >= (last_seq, 0):
                return None
            history = await self._backend.query(query_builders.history(position, limit))
            if history.archived_to or history.lost or history.seq < last_seq:
                raise _history_changed()
            position = history.end
            return [row for row in history.rows if row.seq <= last_seq]

        return paging.AsyncStream(more)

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
                    raise _history_changed()
                await self._add_entry(entry, cancellations)

    async def _add_entry(self, entry: LedgerEntry, cancellations: Cancellations) -> None:
        account = self.accounts[entry.sku]
        for cause, delta in entry.breakdown.items():
            if cause == "received" and await cancellations.includes(entry):
                account.add(entry.location, Column.SOLD, delta)
            elif cause in _COLUMN_OF_CAUSE:
                account.add(entry.location, _COLUMN_OF_CAUSE[cause], delta)
            elif entry.reverses is None:  # A newer server could explain this entry.
                raise _cause_unknown(entry)
            else:
                account.add(entry.location, Column.UNKNOWN, delta)
                account.add(entry.location, Column.UNKNOWN_ENTRIES, 1)

    async def finish(self, opening_seq: int) -> None:
        """Look up the units that are still unknown, and check that every level adds up."""
        for sku, account in self.accounts.items():
            if account.lacks_unit():
                await self._find_unit(sku, opening_seq)
        await self._find_units_in_history(opening_seq)
        for sku, account in self.accounts.items():
            if account.lacks_unit():
                raise _unit_unknown(sku)
            if not account.adds_up():
                raise Unavailable(
                    Message(
                        "the movements of {sku!r} do not add up to its closing stock; export "
                        "again, and run `distinv verify` if that fails too",
                        sku=sku,
                    )
                )

    async def _find_unit(self, sku: str, opening_seq: int) -> None:
        """Read the first unit of an item that the opening stock did not list."""
        account = self.accounts[sku]
        listing = LevelListQuery(sku, None, None, None, 1)
        query = PastLevelListQuery(listing, Moment(opening_seq, is_time=False), with_items=True)
        page = await _past_levels(self._backend, query)
        for item in page.items:
            if item.sku == sku:
                account.describe_start(_without_doubtful_unit(item))

    async def _find_units_in_history(self, opening_seq: int) -> None:
        """Take the units that the server cannot tell from the commands before the period."""
        skus = {sku for sku, account in self.accounts.items() if account.lacks_unit()}
        if not skus:
            return
        start = await self._backend.query(query_builders.history((0, 0), 1))
        latest: dict[str, ItemRow] = {}
        async for row in self._history(start.archived_to, opening_seq):
            for effect in effects_of(row):
                if effect.item is not None and effect.item.sku in skus:
                    latest[effect.item.sku] = effect.item
        for sku, item in latest.items():
            self.accounts[sku].describe_start(item)
