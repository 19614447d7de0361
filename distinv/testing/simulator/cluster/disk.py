"""A simulated disk, with slow, stalled and failed syncs and with bit rot."""

from collections.abc import Callable, Sequence
from copy import deepcopy
from random import Random
from typing import NamedTuple

from distinv.entry import NO_BALLOT, Entry, follows
from distinv.errors import CorruptLog, StorageError
from distinv.storage.api import (
    EntryRecord,
    IdentityRecord,
    PromiseRecord,
    Record,
    Recovered,
    Scrubbed,
)
from distinv.storage.index import position_of
from distinv.storage.memory import MemoryStorage
from distinv.storage.remains import Remains
from distinv.testing.simulator.cluster.world import World

_SCRUBBED_BYTES = 50_000
"""The size that each scrub reports, which makes a server scrub twice a second."""


class _Write(NamedTuple):
    write_id: int
    ticket: int
    """The storage's number for the write."""
    records: Sequence[Record]


class Disk:
    """A server's disk. Synced writes survive a crash, and unsynced writes may be lost."""

    def __init__(self, world: World, name: str, sync_us: int) -> None:
        self._world = world
        self._random = Random(f"disk of {name} {world.seed} {world.plan.stream}")
        self.sync_us = sync_us
        """Nominal sync time. Each sync takes between 0.5 and 3 times this long."""
        self._storage = MemoryStorage()
        self._incarnation = 0
        self._synced: Callable[[int], None] = lambda write_id: None
        self._syncing = False
        self._staged: list[_Write] = []
        """Writes that are not durable yet."""
        self._last_write: Sequence[Record] = ()
        """The records of the last durable write."""
        self._has_lost_last_write = False
        self._damaged: MemoryStorage | None = None
        """The damaged journal, while a server runs on an empty stand-in."""
        self.stalled_until = 0
        self.full_until = 0
        self.rotten = False
        """Whether a fault has damaged the journal since it was last read in full."""

    def format(self, records: Sequence[Record]) -> None:
        """Write the initial records before the run begins."""
        self._storage.recover()
        self.commit(records)
        self._storage.crash()

    def commit(self, records: Sequence[Record]) -> None:
        """Write records synchronously, before the server starts running."""
        self._storage.commit(records)
        self._last_write = records

    def wipe(self) -> None:
        """Replace the disk with an empty one."""
        self._incarnation += 1
        self._storage = MemoryStorage()
        self._syncing, self.rotten = False, False
        self._last_write = ()
        self._has_lost_last_write = False
        self._damaged = None
        self._staged.clear()
        self.stalled_until = self.full_until = 0

    def copy(self, other: Disk) -> None:
        """Replace this disk's contents with the durable contents of `other`."""
        self._storage = deepcopy(other._storage)
        self._storage.crash()

    def recover(self, synced: Callable[[int], None]) -> Recovered:
        """Recover the journal, or raise CorruptLog. `synced(write_id)` reports each later sync."""
        self._synced = synced
        if self._has_lost_last_write:
            raise CorruptLog("the last write is unreadable")
        recovered = self._storage.recover()
        self.rotten = False  # Compaction has removed any damage.
        return recovered

    def read(self, first: int, last: int, max_bytes: int) -> list[Entry]:
        """Return durable entries. Raise CorruptLog if one of them is corrupted."""
        return self._storage.read(first, last, max_bytes)

    @property
    def last_index(self) -> int:
        """Index of the last durable entry."""
        return self._storage.last_index

    @property
    def writing(self) -> int:
        """Number of writes that are not durable yet."""
        return len(self._staged)

    def write(self, write_id: int, records: tuple[Record, ...]) -> None:
        """Start a write. If the disk is full, discard the write and raise StorageError."""
        if self._world.now < self.full_until:
            self._storage.fail("the disk is full")
            raise StorageError("the disk is full")
        self._staged.append(_Write(write_id, self._storage.stage(records), records))
        if not self._syncing:
            self._start_sync()

    def stall(self, until: int) -> None:
        """Prevent all syncs from completing before `until`."""
        self.stalled_until = max(self.stalled_until, until)

    # --- damage and repair --------------------------------------------------------------------

    def rot(self, fraction: float) -> int:
        """Corrupt one log entry and return its index, or 0 if the log is empty.

        `fraction` selects the entry: 0 is the start of the log, and 1 is the end.
        """
        base = self._storage.base_index
        index = base + int(fraction * (self.last_index - base)) + 1
        if index > self.last_index:
            return 0
        self._storage.flip(index)
        self.rotten = True
        return index

    def destroy_last_write(self) -> None:
        """Make the last write of a stopped server unreadable, although it was synced."""
        self._has_lost_last_write = True
        self.rotten = True

    def scrub(self) -> Scrubbed:
        """Check the whole journal, as the built-in journal does in steps."""
        corrupted = self._corrupted_indexes() if self.rotten else []
        if not corrupted:
            return Scrubbed(_SCRUBBED_BYTES)
        return Scrubbed(_SCRUBBED_BYTES, "an entry does not match its hash.", corrupted[-1])

    @property
    def has_corrupted_entries(self) -> bool:
        return self.rotten and bool(self._corrupted_indexes())

    def _corrupted_indexes(self) -> list[int]:
        contents = self._storage.contents()
        previous = position_of(contents.base)
        corrupted = []
        for entry in contents.entries:
            if not follows(previous, (entry,)):
                corrupted.append(entry.index)
            previous = entry.position
        return corrupted

    def remains(self) -> Remains:
        """Return what `read_remains` would find in a journal with the same damage."""
        contents = self._storage.contents()
        corrupted = self._corrupted_indexes()
        remains = Remains(
            node=contents.node,
            cluster_name=contents.cluster_name,
            promised=contents.promised,
            birth=None,
            base=contents.base,
            entries={each.index: each for each in contents.entries if each.index not in corrupted},
            end=contents.entries[-1].position if contents.entries else position_of(contents.base),
            has_damaged_writes=True,
        )
        last_entries = [each.entry for each in self._last_write if isinstance(each, EntryRecord)]
        if self._has_lost_last_write or any(each.index in corrupted for each in last_entries):
            _forget(remains, self._last_write)
        return remains

    def rewrite(self, contents: Recovered) -> None:
        """Replace the journal of a stopped server with an intact one."""
        records: list[Record] = [PromiseRecord(contents.promised), contents.birth]
        if contents.node is not None and contents.cluster_name is not None:
            records.append(IdentityRecord(contents.node, contents.cluster_name))
        if contents.base is not None:
            records.append(contents.base)
        records += map(EntryRecord, contents.entries)
        self._storage = MemoryStorage()
        self._has_lost_last_write = False
        self.format(records)

    def stand_in(self) -> Recovered:
        """Use an empty journal until the next crash, and leave the damaged one as it is."""
        self._damaged = self._storage
        self._damaged.crash()
        self._storage = MemoryStorage()
        return self._storage.recover()

    # --- syncs --------------------------------------------------------------------------------

    def crash(self, kept: int) -> None:
        """Lose all unsynced writes except the first `kept`, possibly leaving a torn write."""
        self._incarnation += 1
        self._syncing = False
        self._note_durable(self._staged[:kept])
        self._staged.clear()
        self._storage.crash(kept, torn=self._random.random() < 0.5)
        if self._damaged is not None:
            self._storage = self._damaged
            self._damaged = None

    def _note_durable(self, writes: Sequence[_Write]) -> None:
        for write in writes:
            if write.records and self._damaged is None:
                self._last_write = write.records

    def _start_sync(self) -> None:
        self._syncing = True
        write_id, stored, _ = self._staged[-1]
        lasts = int(self.sync_us * self._random.uniform(0.5, 3.0))
        self._world.after(lasts, self._end_sync, self._incarnation, write_id, stored)

    def _end_sync(self, incarnation: int, write_id: int, stored: int) -> None:
        if incarnation != self._incarnation:
            return
        if self._world.now < self.stalled_until:
            self._world.at(self.stalled_until, self._end_sync, incarnation, write_id, stored)
            return
        self._storage.make_durable(stored)
        self._note_durable([each for each in self._staged if each.write_id <= write_id])
        self._staged = [each for each in self._staged if each.write_id > write_id]
        self._syncing = False
        if self._staged:
            self._start_sync()
        self._synced(write_id)


def _forget(remains: Remains, last_write: Sequence[Record]) -> None:
    """Remove the facts that only the journal's last write could prove."""
    remains.note_gap()
    for record in last_write:
        if isinstance(record, EntryRecord):
            remains.entries.pop(record.entry.index, None)
        elif isinstance(record, PromiseRecord):
            remains.promised = NO_BALLOT
        elif isinstance(record, IdentityRecord):
            remains.node = None
