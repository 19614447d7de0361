"""Compare the store that a lost journal has left behind with the cluster's history.

The server archived its data because the others had a leader. If one of their disks was rolled back,
they may still lack commands, and the archive is then the only copy of those.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from attrs import frozen

from distinv.errors import StorageError, StoreDamaged
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.protocol.history import Record
from distinv.runtime import kept_stores
from distinv.runtime.snapshots import HistoryAt, last_trusted_record
from distinv.server.engine import Engine


@frozen
class LostArchive:
    folder: Path
    last: Record | None
    """The last accepted command of the archived store, unless it has none that can be trusted."""

    @property
    def seq(self) -> int:
        return 0 if self.last is None else self.last.seq

    def is_contained_in(self, engine: Engine) -> bool | None:
        """Return whether the server's store has the last command, or None if it cannot tell yet."""
        if self.last is None:
            return True
        machine = engine.machine
        assert isinstance(machine, StateMachine)
        if engine.node.is_suspect or not engine.node.has_store or machine.seq < self.seq:
            return None
        try:
            history = HistoryAt(machine.last_record(self.seq), machine.horizon)
        except StoreDamaged as damage:
            engine.repair.on_damage(damage)
            return None
        return history.ends_with(self.last)

    def settle(self, is_contained: bool) -> None:
        """Allow the archive to be deleted, or keep it for the operator. Call this in a thread."""
        with suppress(OSError):  # The archive then stays, and the next start compares it again.
            if is_contained:
                kept_stores.confirm_archive(self.folder)
            else:
                kept_stores.keep_contradicted_archive(self.folder)


def read_archives(data_dir: Path) -> list[LostArchive]:
    """Return the archives that await their comparison, in the order in which that is possible."""
    try:
        folders = kept_stores.unconfirmed_archives(data_dir)
    except OSError:
        return []
    archives = []
    for folder in folders:
        # A read error may pass, so an unreadable archive stays, and the next start tries again.
        with suppress(StorageError):
            archives.append(LostArchive(folder, last_trusted_record(folder)))
    return sorted(archives, key=lambda archive: archive.seq)
