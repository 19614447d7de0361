"""Finds out whether the ledger has receipts of a till that its journal lacks.

A new journal or an older copy takes such a receipt for a new one if it is entered again.

Invariant: unless the search has ended without a match, each receipt is looked up before it is sent.
"""

from datetime import datetime

from msgspec.structs import replace

from distinv.api import paging, query_builders
from distinv.api.arguments import time_us_of
from distinv.api.history.reading import archived_to
from distinv.model import Cursor, LedgerEntry
from distinv.till.context import LOGGER, TillContext
from distinv.till.migrations import claims
from distinv.till.records import KEPT_US, NOTE_PREFIX

_PAGES_AT_ONCE = 3


class LedgerSearch:
    """Reads the ledger back to `Position.searched_to`. It must begin before the till books."""

    def __init__(self, context: TillContext) -> None:
        self._context = context
        self._journal = context.journal
        self._prefix = context.reference("")
        self._cursor: Cursor | None = None
        self._newest_us = 0
        self.has_begun = False

    async def advance(self) -> None:
        """Search only a few pages, so that new receipts do not wait long."""
        searched_to = self._journal.position.searched_to
        if searched_to is None:
            return
        backend = self._context.backend
        since = max(searched_to, await archived_to(backend)) + 1
        for _ in range(_PAGES_AT_ONCE):
            query = query_builders.ledger(
                location=self._context.location,
                since=since,
                after=self._cursor,
                limit=paging.PAGE_ROWS,
                newest_first=True,
                read="linearizable",
            )
            page = await backend.query(query)
            bookings = [line for line in page if (line.note or "").startswith(NOTE_PREFIX)]
            receipts = [(line.reference, line.at) for line in bookings]
            lacked_us = await self._context.on_disk(self._first_lacked_us, receipts)
            self.has_begun = True
            if lacked_us or page.next is None or self._is_far_enough(page.items):
                await self._finish(lacked_us)
                return
            self._cursor = page.next

    def _first_lacked_us(self, receipts: list[tuple[str | None, datetime]]) -> int:
        """Return the time of this till's first receipt that the journal lacks, or 0."""
        for reference, at in receipts:
            if reference is None or not reference.startswith(self._prefix):
                continue
            known = self._journal.find(reference.removeprefix(self._prefix))
            if known is None or known.id > self._journal.inherited_id:
                LOGGER.warning(
                    "the journal lacks the receipt %r, so it is new or an older copy; make sure "
                    "that no other till has this name, and that no receipt number is used again",
                    reference,
                )
                return time_us_of(at)
        return 0

    def _is_far_enough(self, entries: tuple[LedgerEntry, ...]) -> bool:
        """Return whether even an intact journal would have forgotten any earlier receipts."""
        if not entries:
            return False
        self._newest_us = max(self._newest_us, time_us_of(entries[0].at))
        return self._newest_us - time_us_of(entries[-1].at) > KEPT_US

    async def _finish(self, lacked_us: int) -> None:
        waiting = await claims.waiting_receipts(self._context)
        waiting_us = await self._context.on_disk(self._first_lacked_us, waiting)
        position = self._journal.position
        latest_us = max(position.lacked_receipts_us or 0, lacked_us, waiting_us)
        position = replace(position, searched_to=None, lacked_receipts_us=latest_us or None)
        await self._context.on_disk(self._journal.save_position, position)
