"""Finds out whether the ledger has receipts of a till that its journal lacks.

A new journal or an older copy takes such a receipt for a new one if it is entered again.

Invariant: unless the search has ended without a match, each receipt is looked up before it is sent.
"""

from __future__ import annotations

from datetime import datetime
from typing import NamedTuple

from msgspec.structs import replace

from distinv.api import paging, query_builders
from distinv.api.arguments import time_us_of
from distinv.api.history.reading import archived_to
from distinv.model import Cursor, LedgerEntry
from distinv.till import claims
from distinv.till.context import LOGGER, Context
from distinv.till.records import KEPT_US, NOTE_PREFIX

_PAGES_AT_ONCE = 3


class _Found(NamedTuple):
    reference: str
    at: datetime


class LedgerSearch:
    """Reads the ledger back to `Position.searched_to`. It must begin before the till books."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._journal = context.journal
        self._prefix = context.reference("")
        self._cursor: Cursor | None = None
        self._newest_us = 0
        self._claims: list[_Found] = []
        self.has_begun = False

    async def advance(self) -> None:
        """Search only a few pages, so that new receipts do not wait long."""
        searched_to = self._journal.position.searched_to
        if searched_to is None:
            return
        if not self.has_begun:
            waiting = await claims.waiting_at_till(self._context)
            self._claims = [_Found(claim.reference or "", claim.created_at) for claim in waiting]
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
            lacked = await self._context.on_disk(self._first_lacked, self._own(page.items))
            self.has_begun = True
            if lacked is not None or page.next is None or self._is_far_enough(page.items):
                claim = await self._context.on_disk(self._first_lacked, self._claims)
                await self._finish([each for each in (lacked, claim) if each is not None])
                return
            self._cursor = page.next

    def _own(self, entries: tuple[LedgerEntry, ...]) -> list[_Found]:
        own = []
        for entry in entries:
            reference = entry.reference or ""
            is_booking = (entry.note or "").startswith(NOTE_PREFIX)
            if is_booking and reference.startswith(self._prefix):
                own.append(_Found(reference, entry.at))
        return own

    def _first_lacked(self, receipts: list[_Found]) -> _Found | None:
        for receipt in receipts:
            known = self._journal.find(receipt.reference.removeprefix(self._prefix))
            if known is None or known.id > self._journal.inherited_id:
                return receipt
        return None

    def _is_far_enough(self, entries: tuple[LedgerEntry, ...]) -> bool:
        """Return whether even an intact journal would have forgotten any earlier receipts."""
        if not entries:
            return False
        self._newest_us = max(self._newest_us, time_us_of(entries[0].at))
        return self._newest_us - time_us_of(entries[-1].at) > KEPT_US

    async def _finish(self, lacked: list[_Found]) -> None:
        position = replace(self._journal.position, searched_to=None)
        for receipt in lacked:
            latest_us = max(position.lacked_receipts_us or 0, time_us_of(receipt.at))
            position = replace(position, lacked_receipts_us=latest_us)
            LOGGER.warning(
                "the journal lacks the receipt %r, so it is new or an older copy; make sure "
                "that no other till has this name, and that no receipt number is used again",
                receipt.reference,
            )
        await self._context.on_disk(self._journal.save_position, position)
