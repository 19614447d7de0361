"""Look up whether the importer has sent the command behind a ledger entry.

Anyone can type the note or the reference of an import. The proof is the command's idempotency key,
which is in the history but not in the ledger entries.
"""

from __future__ import annotations

from collections import Counter
from functools import partial

from distinv.api import paging, query_builders
from distinv.api.backend import Backend
from distinv.api.history.reading import (
    commands_after,
    history_changed,
    read_command,
)
from distinv.files.booking.marks import (
    Sender,
    sender_of,
    undo_reference,
)
from distinv.model import LedgerEntry

_BLOCK_COMMANDS = 100
"""Number of consecutive commands that one query reads."""
_MISSES_BEFORE_BLOCK = 3
"""Number of lookups within a block after which reading all of it is likely to save queries."""


class Senders:
    """A cache of the senders of commands. With partitions, each cluster has its own seqs."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._known: dict[tuple[Backend, int], Sender] = {}
        """The senders by cluster and seq."""
        self._misses: Counter[tuple[Backend, int]] = Counter()
        """The number of lookups that needed a query, by cluster and number of the block."""
        self._blocks_read: set[tuple[Backend, int]] = set()

    async def of(self, entry: LedgerEntry) -> Sender:
        """Return the sender of an entry. Raises Unavailable if it has just been archived."""
        cluster = self._backend.cluster_of(entry.sku)
        command = cluster, entry.seq
        if command not in self._known:
            await self._read_block_if_busy(cluster, entry.seq)
        if command not in self._known:
            found = await read_command(cluster, entry.seq)
            if found is None:
                raise history_changed()
            self._known[command] = sender_of(found)
        return self._known[command]

    async def _read_block_if_busy(self, cluster: Backend, seq: int) -> None:
        """Read all commands around `seq` if several were asked for, or if the previous block was.

        An import's commands are adjacent, so a rerun then needs far less than a query per order.
        """
        number = (seq - 1) // _BLOCK_COMMANDS
        block = cluster, number
        if block in self._blocks_read:
            return  # The command is newer, or did not fit in the response.
        self._misses[block] += 1
        follows_busy_block = (cluster, number - 1) in self._blocks_read
        if follows_busy_block or self._misses[block] == _MISSES_BEFORE_BLOCK:
            self._blocks_read.add(block)
            for command in await commands_after(cluster, number * _BLOCK_COMMANDS, _BLOCK_COMMANDS):
                self._known[cluster, command.seq] = sender_of(command)

    async def has_undo(self, import_id: str) -> bool:
        """Return whether an undo of this import, and not just its reference, is in the ledger."""
        listing = partial(query_builders.ledger, reference=undo_reference(import_id))
        async for page in paging.pages(self._backend, listing):
            for entry in page:
                sender = await self.of(entry)
                if sender.undone_import == import_id:
                    return True
        return False
