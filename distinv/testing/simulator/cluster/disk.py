"""A simulated disk, with slow, stalled and failed syncs and with bit rot."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from copy import deepcopy
from random import Random

from distinv.entry import Entry
from distinv.errors import StorageError
from distinv.storage.api import Record, Recovered
from distinv.storage.memory import MemoryStorage
from distinv.testing.simulator.cluster.world import World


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
        self._staged: list[tuple[int, int]] = []
        """Writes that are not durable yet, as (engine write id, storage write id) pairs."""
        self.stalled_until = 0
        self.full_until = 0
        self.rotten = False

    def format(self, records: Sequence[Record]) -> None:
        """Write the initial records before the run begins."""
        self._storage.recover()
        self._storage.commit(records)
        self._storage.crash()

    def commit(self, records: Sequence[Record]) -> None:
        """Write records synchronously, before the server starts running."""
        self._storage.commit(records)

    def wipe(self) -> None:
        """Replace the disk with an empty one."""
        self._incarnation += 1
        self._storage = MemoryStorage()
        self._syncing, self.rotten = False, False
        self._staged.clear()
        self.stalled_until = self.full_until = 0

    def copy(self, other: Disk) -> None:
        """Replace this disk's contents with the durable contents of `other`."""
        self._storage = deepcopy(other._storage)
        self._storage.crash()

    def recover(self, synced: Callable[[int], None]) -> Recovered:
        """Recover the journal, or raise CorruptLog. `synced(write_id)` reports each later sync."""
        self._synced = synced
        return self._storage.recover()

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
        self._staged.append((write_id, self._storage.stage(records)))
        if not self._syncing:
            self._start_sync()

    def stall(self, until: int) -> None:
        """Prevent all syncs from completing before `until`."""
        self.stalled_until = max(self.stalled_until, until)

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

    def crash(self, kept: int) -> None:
        """Lose all unsynced writes except the first `kept`, possibly leaving a torn write."""
        self._incarnation += 1
        self._syncing = False
        self._staged.clear()
        self._storage.crash(kept, torn=self._random.random() < 0.5)

    def _start_sync(self) -> None:
        self._syncing = True
        write_id, stored = self._staged[-1]
        lasts = int(self.sync_us * self._random.uniform(0.5, 3.0))
        self._world.after(lasts, self._end_sync, self._incarnation, write_id, stored)

    def _end_sync(self, incarnation: int, write_id: int, stored: int) -> None:
        if incarnation != self._incarnation:
            return
        if self._world.now < self.stalled_until:
            self._world.at(self.stalled_until, self._end_sync, incarnation, write_id, stored)
            return
        self._storage.make_durable(stored)
        self._staged = [each for each in self._staged if each[0] > write_id]
        self._syncing = False
        if self._staged:
            self._start_sync()
        self._synced(write_id)
