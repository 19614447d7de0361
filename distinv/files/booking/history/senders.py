"""Look up whether the importer has sent the command behind a ledger entry.

Anyone can type the note or the reference of an import. The proof is the command's idempotency key,
which is in the history but not in the ledger entries.
"""

from collections import Counter
from collections.abc import Iterable
from functools import partial

from distinv.api import paging, query_builders
from distinv.api.backend import Backend
from distinv.api.history.reading import (
    commands_after,
    history_changed,
    read_command,
)
from distinv.files.booking.history.marks import (
    CommandOrigin,
    sender_of,
    undo_reference,
)
from distinv.model import LedgerEntry

_BLOCK_COMMANDS = 100
"""Number of consecutive commands that one query reads."""
_MISSES_BEFORE_BLOCK = 20
"""Number of lookups within a block after which reading all of it takes less processor time."""


class Senders:
    """A cache of the senders of commands. With partitions, each cluster has its own seqs."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._known: dict[tuple[Backend, int], CommandOrigin] = {}
        """The senders by cluster and seq."""
        self._misses: Counter[tuple[Backend, int]] = Counter()
        """The number of lookups that needed a query, by cluster and number of the block."""

    async def of(self, entry: LedgerEntry) -> CommandOrigin:
        """Return the sender of an entry. Raises Unavailable if it has just been archived."""
        command = self._command_of(entry)
        if command not in self._known:
            await self.load([entry])
        return self._known[command]

    async def load(self, entries: Iterable[LedgerEntry]) -> None:
        """Read the senders of many entries together, so that `of` needs no query for them."""
        wanted = {self._command_of(entry): entry for entry in entries}
        for command in wanted:
            if command not in self._known:
                await self._read_block_if_busy(*command)
        unknown = {command: wanted[command] for command in wanted if command not in self._known}
        senders = await self._backend.run_each(_read_sender, unknown.values())
        self._known.update(zip(unknown, senders, strict=True))

    def _command_of(self, entry: LedgerEntry) -> tuple[Backend, int]:
        return self._backend.cluster_of(entry.sku), entry.seq

    async def _read_block_if_busy(self, cluster: Backend, seq: int) -> None:
        """Read all commands around `seq` once many were asked for. An import's are adjacent."""
        number = (seq - 1) // _BLOCK_COMMANDS
        self._misses[cluster, number] += 1
        if self._misses[cluster, number] == _MISSES_BEFORE_BLOCK:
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


async def _read_sender(backend: Backend, entry: LedgerEntry) -> CommandOrigin:
    command = await read_command(backend.cluster_of(entry.sku), entry.seq)
    if command is None:
        raise history_changed()
    return sender_of(command)
