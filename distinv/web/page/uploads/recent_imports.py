"""The latest imports according to the history, whichever program has booked them.

No query lists imports, so each process searches the history backward, and remembers what it has
read. One request reads only a bounded part. The next one goes on, and first reads any new commands.
"""

from datetime import datetime

import anyio
from attrs import Factory, define

from distinv.api.backend import Backend
from distinv.api.history.backward import BackwardReader
from distinv.api.history.commands import PastCommand
from distinv.api.history.names import ORDER_KEY, Kind
from distinv.api.history.reading import archived_to
from distinv.files.booking.history.marks import (
    UNNUMBERED,
    FileMark,
    batch_of,
    import_undone_by,
    read_mark,
)
from distinv.model import UndoReport, datetime_of

IMPORTS_SHOWN = 20
QUERIES_MAX = 25
"""Maximum number of pages of the history that one request reads."""
_NAMES_KEPT = 4
_KIND_OF_EFFECT: dict[int, str] = {
    Kind.RECORD_COUNT: "count",
    Kind.SET_ON_HAND: "set",
    Kind.SHIP: "orders",
    Kind.RECEIVE: "receive",
    Kind.TRANSFER: "receive",  # The delivery was the arrival of a shipment.
    Kind.ADJUST: "adjust",
}
"""The first of these that an import contains decides its kind. Without any, it has listed items."""


@define
class RecentImport:
    """The facts about an import that the searched part of the history shows."""

    id: str
    seq: int = 0
    """Seq of its last command, or 0 if only its undo has been found so far."""
    at: datetime | None = None
    actor: str = ""
    kinds: set[str] = Factory(set)
    locations: set[str] = Factory(set)
    skus: list[str] = Factory(list)
    """A few of its items, by which people can recognize it. So are the `references`."""
    references: list[str] = Factory(list)
    file_name: str | None = None
    is_whole: bool = False
    """Whether its last batch is booked."""
    is_replaced: bool = False
    is_correction: bool = False
    """Whether it has replaced another import."""
    stocktake: int | None = None
    undo_seq: int = 0
    undo: UndoReport | None = None
    """The report of the last undo that this process has made from the list."""
    can_undo_rest: bool = False

    @property
    def kind(self) -> str:
        return next((kind for kind in _KIND_OF_EFFECT.values() if kind in self.kinds), "items")

    @property
    def is_undone(self) -> bool:
        return self.undo_seq > self.seq

    def add(self, command: PastCommand, file: FileMark) -> None:
        if command.seq > self.seq:
            self.seq = command.seq
            self.at = datetime_of(command.time_us)
            self.actor = command.actor
        if command.key.startswith(ORDER_KEY):  # It may only have reserved or cancelled an order.
            self.kinds.add("orders")
        self.file_name = self.file_name or file.name
        self.is_correction = self.is_correction or bool(file.replaces)
        self.is_whole = self.is_whole or not file.has_more
        for effect in command.operations:
            if effect.kind in _KIND_OF_EFFECT:
                self.kinds.add(_KIND_OF_EFFECT[effect.kind])
            if effect.about.reference not in ("", UNNUMBERED):
                _add_name(self.references, effect.about.reference)
            if effect.item is not None:
                _add_name(self.skus, effect.item.sku)
            if effect.stocktake is not None:
                self.stocktake = effect.stocktake.id
            for line in effect.lines_outside_transit:
                self.locations.add(line.location)
                _add_name(self.skus, line.sku)


def _add_name(names: list[str], name: str) -> None:
    if len(names) < _NAMES_KEPT and name not in names:
        names.append(name)


class RecentImports:
    def __init__(self) -> None:
        self._lock = anyio.Lock()
        self._restart(cluster=0)

    def _restart(self, cluster: int) -> None:
        self._cluster = cluster
        self._reader = BackwardReader()
        self._found: dict[str, RecentImport] = {}

    @property
    def newest(self) -> list[RecentImport]:
        """The imports to list, newest first."""
        found = [each for each in self._found.values() if each.seq]
        return sorted(found, key=lambda each: -each.seq)[:IMPORTS_SHOWN]

    @property
    def unread_to(self) -> int:
        """The seq at which the search will go on, or 0 if it is complete."""
        return self._reader.unread_to

    async def search(self, backend: Backend, cluster: int, last_seq: int) -> None:
        """Continue the search in a history that ends at `last_seq`. It is safe to cancel this."""
        async with self._lock:
            if cluster != self._cluster:
                self._restart(cluster)
            if last_seq > self._reader.last_seq:
                archived_seq = await archived_to(backend)
                self._reader.extend_to(last_seq)
                self._forget_up_to(archived_seq)
            for _ in range(QUERIES_MAX):
                if not self.unread_to:
                    break
                for command in await self._reader.read_page(backend):
                    self._add(command)
                if len(newest := self.newest) == IMPORTS_SHOWN:
                    self._forget_up_to(newest[-1].seq - 1)

    def _forget_up_to(self, seq: int) -> None:
        self._reader.skip_up_to(seq)
        self._found = {
            each.id: each for each in self._found.values() if max(each.seq, each.undo_seq) > seq
        }

    def _add(self, command: PastCommand) -> None:
        if import_id := import_undone_by(command):
            undone = self._entry(import_id)
            undone.undo_seq = max(undone.undo_seq, command.seq)
            return
        batch = batch_of(command)
        if batch is None or not batch.import_id:
            return
        if batch.number == "0":  # It only records that the first lines were skipped.
            return
        if not batch.is_proven:
            return
        file = read_mark(command.operations[0].about.note).document.file
        self._entry(batch.import_id).add(command, file)
        if file.replaces:
            self._entry(file.replaces).is_replaced = True

    def _entry(self, import_id: str) -> RecentImport:
        return self._found.setdefault(import_id, RecentImport(import_id))
