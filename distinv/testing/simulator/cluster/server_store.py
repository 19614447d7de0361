"""A simulated server's store: its durable copy, and the damage that faults have done to it."""

import sqlite3
from collections.abc import Callable
from pathlib import Path

from distinv.entry import (
    Entry,
    EntryKind,
    Position,
    SnapshotHead,
)
from distinv.errors import StoreDamaged
from distinv.inventory.apply.machine import Applied, StateMachine
from distinv.inventory.database.snapshot import Snapshot
from distinv.storage.api import BaseRecord
from distinv.testing.simulator.checks.switches import describe
from distinv.testing.simulator.cluster.snapshots import SimSnapshots
from distinv.testing.simulator.cluster.world import Process, World
from distinv.wire.versions import Since

DAMAGES = {
    "level": "UPDATE levels SET on_hand = on_hand + 64",
    "missing-level": "DELETE FROM levels WHERE sku = (SELECT min(sku) FROM levels)",
    "history": (
        "WITH oldest AS (SELECT min(seq) FROM ledger) "
        "UPDATE ledger SET time_us = time_us + 1 WHERE seq IN oldest"
    ),
    "block": "UPDATE ledger_blocks SET body = zeroblob(length(body))",
}
"""The SQL statement for each kind of damage that a check of the store can find."""


class WatchedMachine(StateMachine):
    """The real state machine, instrumented to report every applied entry to the checkers."""

    world: World
    who: str
    keep: Callable[[Snapshot], None]
    """Callback that receives a copy of the store whenever a checkpoint makes it durable."""

    def spoil(self, how: str) -> bool:
        """Change the store behind the machine's back. Return whether anything has changed."""
        if self.damage or self.cluster_settings.protocol < Since.ROW_CHECKSUMS:
            return False
        self.flush()
        if how == "diverge":  # Every row still passes its check, as after a nondeterministic bug.
            self._tables._digest_sum += 1
            return True
        changes = self._database.total_changes
        if not self._is_converting:
            sqlite3.Connection.execute(self._database, DAMAGES[how])
        return self._database.total_changes > changes

    def checkpointer(self) -> Callable[[], Position]:
        """Return a job that makes the present state durable, by handing a copy to `keep`."""
        copy = self.snapshot_writer(Path())
        position = self.position

        def checkpoint() -> Position:
            if position.index > 0:  # An empty store has nothing to keep, and cannot be copied.
                self.keep(copy())
            return position

        return checkpoint

    def apply(self, entry: Entry, **options: bool) -> list[Applied]:
        """Apply an entry, and let the checkers compare it with what other servers applied."""
        is_first = self.world.history.on_applied(self.who, entry)
        self.world.note(self.who, f"applies {entry.index} {entry.hash.hex()[:8]}", text=False)
        applied = super().apply(entry, **options)
        if is_first and self.world.lines is not None:
            self._trace(entry, len(applied))
        return applied

    def _trace(self, entry: Entry, commands: int) -> None:
        """Describe an entry in the trace. Only the first server to apply the entry does this."""
        what = f"{commands} commands" if commands else EntryKind(entry.kind).name.lower()
        text = (
            f"applies entry {entry.index} before any other server (term {entry.ballot.term}, "
            f"{what})"
        )
        self.world.trace(self.who, text)
        for index, switch in self.world.history.switches.committed:
            if index == entry.index:
                self.world.trace(self.who, f"entry {index} is a {describe(switch)}")


class SimStore:
    """The part of a server's store that outlives its machines, which run in memory."""

    def __init__(self, server: Process) -> None:
        self._server = server
        self._world = server.world
        self.durable: Snapshot | None = None
        """The contents of the store that survive a crash."""
        self.spoiled_by: tuple[str, ...] = ()
        """The kinds of damage that faults have done to the current store."""
        self._durable_spoiled_by: tuple[str, ...] = ()
        """The kinds of damage in the durable contents."""
        self.snapshots = SimSnapshots(
            server.world, server.name, self._open_copy, lambda: self.is_spoiled
        )

    @property
    def is_spoiled(self) -> bool:
        """Whether a fault has damaged the store, even if the server has not noticed that yet."""
        return bool(self.spoiled_by)

    def open(self) -> StateMachine:
        """Return a machine with the durable contents, or an empty one if there are none."""
        durable = self.durable
        if durable is None:
            return self._watch(WatchedMachine(":memory:", self._world.config.limits))
        return self._open_copy(durable.read(0, durable.head.size_bytes), durable.head)

    def _open_copy(self, data: bytes, head: SnapshotHead) -> StateMachine:
        return self._watch(WatchedMachine.from_snapshot(data, head, self._world.config.limits))

    def _watch(self, machine: WatchedMachine) -> WatchedMachine:
        machine.world = self._world
        machine.who = self._server.name
        machine.keep = self._keep
        return machine

    def last_entry(self) -> BaseRecord | None:
        """Describe the last entry in the store, or return None if the store cannot be trusted."""
        try:
            self.snapshots.check_not_outvoted()
            machine = self.open()
        except StoreDamaged:
            return None
        record = None
        if machine.voters is not None:
            record = BaseRecord(machine.position, machine.time_us, *machine.voters)
        machine.abandon()
        return record

    def _keep(self, copy: Snapshot) -> None:
        """Make a copy of the current store durable, together with any damage that it has."""
        self.durable = copy
        self._durable_spoiled_by = self.spoiled_by

    def save(self, machine: StateMachine) -> None:
        """Make a machine's present state durable."""
        self._keep(machine.snapshot_writer(Path())())

    def on_restart(self, *, found_damage: bool) -> None:
        """Update the known damage when the server has gone back to the durable contents."""
        if found_damage:
            self.spoiled_by += self._durable_spoiled_by
        else:
            self.spoiled_by = self._durable_spoiled_by  # The crash may have undone the damage.

    def forget_damage(self) -> None:
        """Record that the current store is intact again."""
        self.spoiled_by = ()

    def wipe(self) -> None:
        self.snapshots.wipe()
        self.durable = None
        self.spoiled_by = ()
        self._durable_spoiled_by = ()

    def copy_from(self, other: SimStore) -> None:
        """Replace the store with the durable contents of another, including their damage."""
        self.durable = other.durable
        self.spoiled_by = other._durable_spoiled_by
        self._durable_spoiled_by = other._durable_spoiled_by
