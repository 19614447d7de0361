"""Tell which orders may have been booked before the stock was moved into partitions.

The move leaves the ledger behind. It is recognized by its steps: an import of exported items, and
then a `set` import as the first booking.

An order is new if it is dated after the move. Where no date decides, it is new if its number is
above all those of an earlier import, whose orders were new by their dates or by the user's answer.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import partial
from typing import NamedTuple

from distinv.api import paging, query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.files.booking.marks import looks_marked
from distinv.files.booking.moved_items import was_moved
from distinv.files.booking.senders import Senders
from distinv.files.orders.order import Order
from distinv.files.reading.import_rows import ImportRow
from distinv.files.timing.spellings import read_time
from distinv.inventory.protocol.commands import Metadata
from distinv.inventory.protocol.history import KIND_NAMES, SALE_KINDS
from distinv.model import LedgerEntry

_NUMBER = re.compile(r"[0-9]{1,100}")
_SALES = [KIND_NAMES[kind] for kind in SALE_KINDS]
_PAGES_MAX = 100
"""Maximum number of ledger pages to search for earlier imports. Beyond that, the import asks."""


class _Serial(NamedTuple):
    """A reference as a position in a series. Each sales channel has its own series."""

    series: str
    position: tuple[int, ...]

    @classmethod
    def of(cls, reference: str) -> _Serial:
        """Split a reference such as `WEB-17` or `2026/17`. Any other has no position."""
        numbers = _NUMBER.findall(reference)
        if not 1 <= len(numbers) <= 2:
            return cls("", ())
        return cls(_NUMBER.sub("0", reference), tuple(map(int, numbers)))


class Move:
    """The move with which a partitioned inventory began."""

    def __init__(self, time_us: int) -> None:
        self.time_us = time_us
        self._highest: dict[str, dict[str, tuple[int, ...]]] = {}
        """The highest position that has been booked, by series and import id."""

    @classmethod
    async def find(cls, backend: Backend, first: LedgerEntry) -> Move | None:
        """Return the move that booked the ledger's first entry, or None if there was no move."""
        if first.kind != "set_on_hand" or not looks_marked(first.note or ""):
            return None
        if not await was_moved(backend):
            return None
        return cls(time_us_of(first.at))

    def precedes(self, order: Order) -> bool:
        """Return whether an order is known to be later than the move."""
        rows = [*order.of(*order.rows), *[line.row for line in order.emptied]]
        verdicts = {self._is_dated_later(row) for row in rows} - {None}
        if verdicts:
            return all(verdicts)
        return self._is_numbered_later(_Serial.of(order.reference))

    def undated(self, rows: Iterable[ImportRow]) -> set[str]:
        """Return the references of the orders that only their numbers can show to be new."""
        references = set()
        dated = set()
        for row in rows:
            references.add(row.about.reference)
            if self._is_dated_later(row) is not None:
                dated.add(row.about.reference)
        return references - dated

    async def load_numbers(self, backend: Backend, references: Iterable[str]) -> None:
        """Read the ledger backwards, until earlier imports show that these references are new."""
        doubtful = [serial for serial in map(_Serial.of, references) if serial.position]
        senders = Senders(backend)
        listing = partial(query_builders.ledger, newest_first=True, limit=paging.PAGE_ROWS)
        cursor = None
        for _ in range(_PAGES_MAX):
            doubtful = [serial for serial in doubtful if not self._is_numbered_later(serial)]
            if not doubtful:
                return
            page = await backend.query_page(lambda after: listing(after=after), cursor)
            for entry in page:
                await self._note_number(entry, senders)
            cursor = page.next
            if cursor is None:
                return

    async def _note_number(self, entry: LedgerEntry, senders: Senders) -> None:
        """Record an entry's number if an import of orders has sold it."""
        if not entry.reference or not entry.note or not looks_marked(entry.note):
            return
        if entry.kind not in _SALES:
            return  # A return can have the number of a sale before the move.
        sender = await senders.of(entry)
        if not sender.writes_marks:
            return
        import_id = sender.mark_of(Metadata(note=entry.note), is_sale=True).import_id
        serial = _Serial.of(entry.reference)
        highest = self._highest.setdefault(serial.series, {})
        highest[import_id] = max(highest.get(import_id, ()), serial.position)

    def _is_numbered_later(self, serial: _Serial) -> bool:
        if not serial.position:
            return False
        by_import = self._highest.get(serial.series, {})
        return any(serial.position >= highest for highest in by_import.values())

    def _is_dated_later(self, row: ImportRow) -> bool | None:
        """Return whether a row is dated after the move, or None if its date leaves that open."""
        if row.about.occurred_at_us is not None:
            return row.about.occurred_at_us > self.time_us
        date, _, _ = row.day.partition("; ")
        verdicts: set[bool] = set()
        for month_first in (False, True):
            if written := read_time(date, month_first=month_first):
                verdicts.update(time_us > self.time_us for time_us in written.period())
        return verdicts.pop() if len(verdicts) == 1 else None
