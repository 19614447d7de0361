"""The deliveries of a purchase order or shipment, and its other movements of goods.

A delivery has the reference of its note, so no query lists them by record. The search goes back
through the items' ledgers until the movements add up to the record's figures.
"""

from collections import Counter
from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import NamedTuple

from distinv.api import query_builders
from distinv.api.backend import backend_of
from distinv.api.history.commands import PastCommand, PastEffect
from distinv.api.history.names import SALE_ENTRY_KINDS
from distinv.api.history.reading import read_command
from distinv.api.paging import PAGE_ROWS
from distinv.errors import InvalidRequest
from distinv.inventory.protocol.incoming import IncomingChange
from distinv.model import Incoming, datetime_of
from distinv.web.page.frame.visit import READ_TIMEOUT_S, Visit

_FIRST_PAGE_ROWS = 25
"""Most searches end after a few entries. Each further page is larger."""
_PAGE_GROWTH = 8


class Movement(NamedTuple):
    seq: int
    happened_at: datetime
    change: IncomingChange
    cause: PastEffect


async def movements_of(visit: Visit, record: Incoming) -> list[Movement]:
    """Return the record's movements, oldest first.

    Archived movements are missing. A delivery that was undone completely can be missing too.
    """
    search = _Search(visit, record)
    with suppress(InvalidRequest):  # The record's last change may be archived.
        await search.run()
    return [movement for seq in sorted(search.found) for movement in search.found[seq]]


class _Search:
    def __init__(self, visit: Visit, record: Incoming) -> None:
        self._client = visit.client
        self._record = record
        self.found: dict[int, list[Movement]] = {}
        """The record's movements in each command that has been read, by seq."""
        self._unexplained = Counter[str]()
        for line in record.lines:
            no_longer_in_transit = line.expected - line.outstanding
            self._unexplained[line.sku] = no_longer_in_transit if record.source else line.received

    async def run(self) -> None:
        if self._unexplained_sku() is None:
            return
        unread = {self._record.version}  # The last change is often the only delivery.
        while unread:
            for seq in unread:
                await self._read(seq)
            await self._search_ledgers()
            unread = await self._unread_reversals()

    async def _search_ledgers(self) -> None:
        # A delivery has many items, so reading it can end or reopen the search for another one.
        # The loop ends, because each command is read only once.
        while sku := self._unexplained_sku():
            await self._search_ledger(sku)
            del self._unexplained[sku]  # Units that are still unexplained are in the archive.

    def _unexplained_sku(self) -> str | None:
        return next((sku for sku, units in self._unexplained.items() if units), None)

    async def _search_ledger(self, sku: str) -> None:
        record = self._record
        ledger = partial(self._client.ledger, sku=sku, until=record.version, newest_first=True)
        rows = _FIRST_PAGE_ROWS
        page = await ledger(limit=rows)
        while True:
            for entry in page:
                if entry.kind not in SALE_ENTRY_KINDS and entry.seq not in self.found:
                    await self._read(entry.seq)
                if not self._unexplained[sku] or entry.at < record.created_at:
                    return
            if page.next is None:
                return
            rows = min(rows * _PAGE_GROWTH, PAGE_ROWS)
            page = await ledger(limit=rows, after=page.next)

    async def _unread_reversals(self) -> set[int]:
        """Find undone lines that the figures hide, because the same quantity has arrived again."""
        version = self._record.version
        earlier = [seq for seq, movements in self.found.items() if movements and seq < version]
        if not earlier:
            return set()
        query = query_builders.last_reversals(earlier, READ_TIMEOUT_S)
        reversals = await backend_of(self._client).query(query)
        # A reversal after `version` is newer than the figures that the page shows.
        return {seq for seq in reversals if 0 < seq < version and seq not in self.found}

    async def _read(self, seq: int) -> None:
        reference = self._record.reference
        command = await read_command(backend_of(self._client), seq, containing=reference)
        self.found[seq] = _movements_in(command, reference) if command else []
        for movement in self.found[seq]:
            self._unexplained.subtract(movement.change.moved)


def _movements_in(command: PastCommand, reference: str) -> list[Movement]:
    movements = []
    for index, effect in enumerate(command.effects):
        change = effect.subject
        if not isinstance(change, IncomingChange):
            continue
        if change.row.reference != reference or change.figure == "expected":
            continue
        # A record changes before the movement that belongs to it.
        cause = next((later for later in command.effects[index:] if later.is_operation), effect)
        stated_us = cause.about.occurred_at_us or command.time_us
        time_us = min(stated_us, command.time_us)  # Only a fast clock states a later time.
        movements.append(Movement(command.seq, datetime_of(time_us), change, cause))
    return movements
