"""Finds out whether the ledger has receipts of a till that its journal lacks.

A new journal or an older copy takes such a receipt for a new one if it is entered again.

Invariant: unless the search has ended without a match, each receipt is looked up before it is sent.
"""

from __future__ import annotations

from msgspec.structs import replace

from distinv.api import paging, query_builders
from distinv.api.arguments import time_us_of
from distinv.api.history.reading import archived_to
from distinv.model import Cursor, LedgerEntry
from distinv.till.context import LOGGER, Context
from distinv.till.records import KEPT_US, NOTE_PREFIX

_PAGES_AT_ONCE = 3


class LedgerSearch:
    """Reads the ledger backwards, from this process's first contact to `Position.searched_to`."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._journal = context.journal
        self._last_seq = context.journal.position.last.seq
        self._cursor: Cursor | None = None
        self._newest_us = 0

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
            lacked = await self._context.on_disk(self._first_lacked, page.items)
            if lacked is not None or page.next is None or self._is_far_enough(page.items):
                await self._finish(lacked)
                return
            self._cursor = page.next

    def _first_lacked(self, entries: tuple[LedgerEntry, ...]) -> LedgerEntry | None:
        prefix = self._context.reference("")
        for entry in entries:
            reference = entry.reference or ""
            is_own = reference.startswith(prefix) and (entry.note or "").startswith(NOTE_PREFIX)
            if is_own and entry.seq <= self._last_seq:
                known = self._journal.find(reference.removeprefix(prefix))
                if known is None or known.id > self._journal.inherited_id:
                    return entry
        return None

    def _is_far_enough(self, entries: tuple[LedgerEntry, ...]) -> bool:
        """Return whether even an intact journal would have forgotten any earlier receipts."""
        if not entries:
            return False
        self._newest_us = max(self._newest_us, time_us_of(entries[0].at))
        return self._newest_us - time_us_of(entries[-1].at) > KEPT_US

    async def _finish(self, lacked: LedgerEntry | None) -> None:
        position = replace(self._journal.position, searched_to=None)
        if lacked is not None:
            position = replace(position, lacked_receipts_us=time_us_of(lacked.at))
            LOGGER.warning(
                "the journal lacks the booked receipt %r, so it is new or an older copy; make sure "
                "that no other till has this name, and that no receipt number is used again",
                lacked.reference,
            )
        await self._context.on_disk(self._journal.save_position, position)
