"""Tell which orders may have been booked before the stock was moved into partitions.

The move leaves the ledger behind. See `moved_stock` for how it is recognized.

An order is new if it is dated after the move. Where no date decides, it is new if its number is
above all those of an earlier import, whose orders were new by their dates or by the user's answer.
Those numbers must be close together, which shows that the shop numbers its orders in sequence. With
random ids, a higher number does not mean a later order.
"""

import re
from collections.abc import Iterable
from functools import partial
from itertools import pairwise, starmap
from statistics import median_high
from typing import NamedTuple

from distinv.api import paging, query_builders
from distinv.api.arguments import time_us_of
from distinv.api.backend import Backend
from distinv.api.history.names import SALE_ENTRY_KINDS
from distinv.files.booking.history.marks import looks_marked
from distinv.files.booking.history.moved_stock import end_of_ledger, was_moved
from distinv.files.booking.history.senders import Senders
from distinv.files.booking.orders.reading.days import date_in
from distinv.files.booking.orders.reading.order import FileOrder
from distinv.files.formats.date_spellings import read_time
from distinv.files.reading.rows.import_rows import ImportRow
from distinv.inventory.protocol.commands import Metadata
from distinv.model import LedgerEntry, Page

_NUMBER = re.compile(r"[0-9]{1,100}")
_STEP_MAX = 100
"""Largest usual step between serial numbers. An export may omit most of a shop's orders."""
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


def _step(lower: tuple[int, ...], higher: tuple[int, ...]) -> int:
    """Return the difference in the first number that differs, since later ones may start again."""
    for before, after in zip(lower, higher, strict=True):
        if before != after:
            return after - before
    return 0


class _Run:
    """The positions that one import has booked in one series."""

    def __init__(self) -> None:
        self._positions: set[tuple[int, ...]] = set()
        self._highest: tuple[int, ...] = ()
        self._usual_step: int | None = None
        """The median step between the positions, or None if it must be computed again."""

    def add(self, position: tuple[int, ...]) -> None:
        self._positions.add(position)
        self._highest = max(self._highest, position)
        self._usual_step = None

    def leads_to(self, position: tuple[int, ...]) -> bool:
        """Return whether these are serial numbers, which `position` continues."""
        if position < self._highest:
            return False
        # A single number has no steps that could show a sequence, so the new one must be close to
        # it: 1042 continues 1040, but 58317 does not.
        if len(self._positions) == 1:
            return _step(self._highest, position) <= _STEP_MAX
        if self._usual_step is None:
            self._usual_step = median_high(starmap(_step, pairwise(sorted(self._positions))))
        return self._usual_step <= _STEP_MAX


class MoveIntoPartitions:
    """The move with which a partitioned inventory began."""

    def __init__(self, time_us: int) -> None:
        self.time_us = time_us
        self._runs: dict[str, dict[str, _Run]] = {}
        """The positions that have been booked, by series and import id."""

    @classmethod
    async def find(cls, backend: Backend, oldest: Page[LedgerEntry]) -> MoveIntoPartitions | None:
        """Return the move that booked the first entry, if any. Pass the ledger's first page."""
        # The first page can be empty although entries follow. Finding the first of them is slow, so
        # that is done only if a move was recorded.
        if not oldest and oldest.next is not None and await was_moved(backend):
            oldest = await end_of_ledger(backend, newest=False)
        if not oldest:
            return None
        first = oldest.items[0]
        # A move books the old stock by a `set` import, before anything else.
        if first.kind != "set_on_hand" or not looks_marked(first.note or ""):
            return None
        if not await was_moved(backend):
            return None
        return cls(time_us_of(first.at))

    def precedes(self, order: FileOrder) -> bool:
        """Return whether an order is known to be later than the move."""
        rows = [*order.of(*order.rows), *[line.row for line in order.emptied]]
        verdicts = {self._is_dated_later(row) for row in rows} - {None}
        # Dates are better evidence than the number, and a single earlier date makes the order old.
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
        pages = paging.pages(backend, partial(query_builders.ledger, newest_first=True))
        for _ in range(_PAGES_MAX):
            doubtful = [serial for serial in doubtful if not self._is_numbered_later(serial)]
            if not doubtful:
                return
            page = await anext(pages)
            # A return can have the number of a sale before the move.
            sales = [entry for entry in page if entry.kind in SALE_ENTRY_KINDS and entry.reference]
            marked = [entry for entry in sales if looks_marked(entry.note or "")]
            await senders.load(marked)
            for entry in marked:
                await self._note_number(entry, senders)
            if page.next is None:
                return

    async def _note_number(self, entry: LedgerEntry, senders: Senders) -> None:
        """Record a sale's number if an import of orders has booked it."""
        sender = await senders.of(entry)
        if not sender.writes_marks:
            return
        import_id = sender.mark_of(Metadata(note=entry.note or ""), is_sale=True).import_id
        serial = _Serial.of(entry.reference or "")
        by_import = self._runs.setdefault(serial.series, {})
        by_import.setdefault(import_id, _Run()).add(serial.position)

    def _is_numbered_later(self, serial: _Serial) -> bool:
        if not serial.position:
            return False
        by_import = self._runs.get(serial.series, {})
        return any(run.leads_to(serial.position) for run in by_import.values())

    def _is_dated_later(self, row: ImportRow) -> bool | None:
        """Return whether a row is dated after the move, or None if its date leaves that open."""
        if row.about.occurred_at_us is not None:
            return row.about.occurred_at_us > self.time_us
        date = date_in(row.day)
        verdicts: set[bool] = set()
        for month_first in (False, True):
            if written := read_time(date, month_first=month_first):
                verdicts.update(time_us > self.time_us for time_us in written.period())
        # The date decides only if all its readings agree. 03/04 may be in March or in April, and
        # the day of the move itself begins before the move and ends after it.
        return verdicts.pop() if len(verdicts) == 1 else None
