"""Compare a store that the server no longer uses with the cluster's history.

If another server's disk was rolled back, such a store may be the only copy of some commands. It is
normally compared when a snapshot replaces it. That is impossible if it was archived with a lost
journal, or could not be read at that moment.

Invariant: such a store is not deleted until the cluster is known to have its last command, or it
has lasting damage (`kept_stores.py`). Without that exception, damaged stores would leave no room
for a snapshot. As long as a store exists, the server keeps trying to read it.
"""

from enum import Enum, auto
from pathlib import Path

from attrs import define

from distinv.errors import StorageError, StoreDamaged
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.history import Record
from distinv.runtime.data_dir import kept_stores
from distinv.runtime.snapshots import HistoryAt, last_trusted_record
from distinv.server.engine import Engine

_SKIPPED_ROUNDS_MAX = 360
"""Longest pause between two reads of a store. By default, this is one hour."""


class Verdict(Enum):
    """Whether the cluster's history has the last command of a kept store."""

    CONTAINED = auto()
    CONTRADICTED = auto()
    UNDECIDED = auto()
    """The server cannot tell yet, and must compare the store again later."""


@define
class UncomparedStore:
    folder: Path
    is_read: bool = False
    last: Record | None = None
    """The store's last accepted command, unless it has none that can be trusted."""
    lasting_damage: str = ""
    """The read error, once it has occurred too often to be a passing one."""
    _pause_rounds: int = 1
    _rounds_to_skip: int = 0

    def read(self) -> None:
        """Try to read the last command. Call this once per round, in a thread. Raises OSError."""
        if self._rounds_to_skip:
            self._rounds_to_skip -= 1
            return
        try:
            self.last = last_trusted_record(self.folder)
        except StorageError as error:
            if kept_stores.note_failed_read(self.folder):
                self.lasting_damage = str(error)
                # The pauses grow, because reading a bad sector can stall the whole disk.
                self._rounds_to_skip = self._pause_rounds
                self._pause_rounds = min(2 * self._pause_rounds, _SKIPPED_ROUNDS_MAX)
        else:
            kept_stores.note_successful_read(self.folder)
            self.is_read = True

    def compare_with(self, engine: Engine) -> Verdict:
        """Look for the last command in the server's current store."""
        if not self.is_read:
            return Verdict.UNDECIDED
        # A store without a trusted command has nothing that the cluster could lack.
        if self.last is None:
            return Verdict.CONTAINED
        machine = engine.machine
        assert isinstance(machine, StateMachine)
        # A store that is damaged, disputed or missing is no evidence of the cluster's history.
        if engine.node.is_suspect or not engine.node.has_store:
            return Verdict.UNDECIDED
        # A server with a lower seq may still be catching up. Log time never decreases, so a later
        # time settles it even if nothing more is sold.
        if machine.seq < self.last.seq and machine.time_us <= self.last.time_us:
            return Verdict.UNDECIDED
        try:
            history = HistoryAt(machine.last_record(self.last.seq), machine.horizon)
        except StoreDamaged as damage:
            engine.repair.on_damage(damage)
            return Verdict.UNDECIDED
        return Verdict.CONTAINED if history.ends_with(self.last) else Verdict.CONTRADICTED
