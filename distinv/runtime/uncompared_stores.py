"""Compare a store that the server no longer uses with the cluster's history.

If another server's disk was rolled back, such a store may be the only copy of some commands. It is
normally compared when a snapshot replaces it. That is impossible if it was archived with a lost
journal, or could not be read at that moment.

Invariant: such a store is not deleted until the cluster is known to have its last command, or it
has failed `READS_MAX` reads. Without that bound, damaged stores would leave no room for a snapshot.
"""

from __future__ import annotations

from pathlib import Path

from attrs import define

from distinv.errors import StorageError, StoreDamaged
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.history import Record
from distinv.runtime.snapshots import HistoryAt, last_trusted_record
from distinv.server.engine import Engine

READS_MAX = 7
"""Failed reads after which damage counts as lasting. By default, they span one minute."""


@define
class UncomparedStore:
    folder: Path
    is_read: bool = False
    last: Record | None = None
    """The store's last accepted command, unless it has none that can be trusted."""
    failed_reads: int = 0
    read_error: str = ""

    @property
    def is_unreadable(self) -> bool:
        return not self.is_read and self.failed_reads >= READS_MAX

    def read(self) -> None:
        """Try to read the store's last command. Call this in a thread."""
        try:
            self.last = last_trusted_record(self.folder)
        except StorageError as error:
            self.failed_reads += 1
            self.read_error = str(error)
        else:
            self.is_read = True

    def is_contained_in(self, engine: Engine) -> bool | None:
        """Return whether the server's store has the last command, or None if it cannot tell yet."""
        if not self.is_read:
            return None
        if self.last is None:
            return True
        machine = engine.machine
        assert isinstance(machine, StateMachine)
        if engine.node.is_suspect or not engine.node.has_store or machine.seq < self.last.seq:
            return None
        try:
            history = HistoryAt(machine.last_record(self.last.seq), machine.horizon)
        except StoreDamaged as damage:
            engine.repair.on_damage(damage)
            return None
        return history.ends_with(self.last)
