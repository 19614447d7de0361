"""Clear the mark of a store that only seemed damaged.

SQLite reports a read error as damage, so a passing fault of a disk marks an intact store. Normally
another server then replaces it. If none can, as when the servers share that disk, the server checks
its own store in full, and opens it again if it passes.
"""

from __future__ import annotations

from distinv.errors import StorageError, StoreDamaged
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.check import problems
from distinv.inventory.database.contents import Database
from distinv.inventory.database.damage import SQLITE_ERRORS
from distinv.inventory.database.read_only import read_store
from distinv.inventory.database.schema import check_copy
from distinv.runtime.snapshots import STORE_FILE, FileSnapshots
from distinv.server.engine import Engine


def is_intact(snapshots: FileSnapshots) -> bool:
    """Return whether the server's store passes all checks of `verify`. Call this in a thread."""

    def passes(database: Database) -> bool:
        check_copy(database, "the store")
        return next(problems(database), None) is None

    try:
        snapshots.check_not_outvoted()
        return read_store(snapshots.data_dir / STORE_FILE, passes)
    except (StorageError, OSError, *SQLITE_ERRORS):
        return False


def reopen(engine: Engine, snapshots: FileSnapshots, now: int) -> None:
    """Open the store again, as a restart would. No background job may be running."""
    engine.repair.give_up_store()
    try:
        snapshots.check_not_outvoted()
        machine = StateMachine(str(snapshots.data_dir / STORE_FILE), engine.context.limits)
    except StoreDamaged:
        return
    position = machine.position
    if position.index <= engine.applier.commit and engine.node.log.holds(position):
        engine.repair.on_reopened(machine, now)
    else:
        machine.abandon()  # The store is intact, but the committed log does not continue it.
