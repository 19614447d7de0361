"""Background checks of the files that a running server is in doubt about.

Each check is a task of the server loop, and reads its files in a worker thread:

- A store or journal may only have seemed damaged. SQLite reports a read error as damage, so a
  passing fault of a disk marks an intact store. Normally another server then replaces it. If none
  can, as when the servers share that disk, the server checks its own file in full, and opens it
  again if it passes.
- A store that was set aside may hold commands that the cluster lacks (`uncompared_stores.py`).
"""

from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Protocol

from distinv._util import clock
from distinv.config import SECOND
from distinv.errors import StorageError, StoreDamaged
from distinv.inventory.apply.machine import StateMachine
from distinv.inventory.database.check import problems
from distinv.inventory.database.contents import Database
from distinv.inventory.database.damage import SQLITE_ERRORS
from distinv.inventory.database.read_only import read_store
from distinv.inventory.database.schema import check_copy
from distinv.runtime.data_dir import kept_stores
from distinv.runtime.data_dir.uncompared_stores import UncomparedStore, Verdict
from distinv.runtime.journal_repair import can_repair_journal
from distinv.runtime.resources import Plan
from distinv.runtime.snapshots import STORE_FILE, FileSnapshots
from distinv.runtime.workers import Workers
from distinv.server.engine import Engine
from distinv.server.store.snapshot_sender import SnapshotSource

_PAUSE_MAX_US = 3_600 * SECOND
"""Longest pause between two checks of a damaged file."""


class RecheckHost(Protocol):
    """The services that the checks need from the server's driver."""

    engine: Engine
    """The current engine. It may be replaced whenever a check awaits."""
    stopping: bool

    @property
    def renewing(self) -> bool:
        """Whether the engine is being replaced."""
        ...

    def wake(self) -> None: ...
    async def sleep(self, duration_us: int) -> None: ...
    async def copy_store(self) -> SnapshotSource:
        """Take a snapshot of the store, and verify it. Damage is also reported to the repair."""
        ...

    async def reopen_data(self) -> None:
        """Open the data directory again with a new engine, as a restart would."""
        ...


class Rechecks:
    """The checks of one server. The driver runs each public method as a task."""

    def __init__(self, host: RecheckHost, workers: Workers, plan: Plan) -> None:
        self._host = host
        self._workers = workers
        self._plan = plan
        self._timing = plan.config.timing

    async def recheck_damage(self, snapshots: FileSnapshots) -> None:
        """Check files that nobody can replace. The pauses grow, in case the damage is real."""
        host = self._host
        pause_us = self._timing.snapshot_rest_us
        while True:
            if not self._needs_recheck():
                pause_us = self._timing.snapshot_rest_us
                await host.sleep(self._timing.compare_us)
                continue
            await host.sleep(pause_us)
            pause_us = min(2 * pause_us, _PAUSE_MAX_US)
            if not self._needs_recheck():
                continue  # Another server has helped during the pause.
            if self._has_lost_journal():
                await self._recheck_journal()
            else:
                await self._recheck_store(snapshots)

    def _needs_recheck(self) -> bool:
        """Return whether the server has a damaged store or journal that is not being replaced."""
        host = self._host
        if host.renewing or host.stopping:
            return False
        return host.engine.repair.needs_recheck or self._has_lost_journal()

    def _has_lost_journal(self) -> bool:
        """Return whether the server could not read its journal, and is waiting to rejoin."""
        return self._host.engine.peers.rejoining is not None

    async def _recheck_store(self, snapshots: FileSnapshots) -> None:
        """Open the store again if it passes a full check."""
        host = self._host
        if not await self._workers.run(lambda: _is_intact(snapshots), abandon=True):
            return
        await self._workers.finish_jobs(host.engine)
        if self._needs_recheck():  # A repair may have begun during the check.
            _reopen(host.engine, snapshots, clock.monotonic_us())
            host.wake()

    async def _recheck_journal(self) -> None:
        """Start over on the same data if the journal has become readable."""
        plan = self._plan
        # This is a job because it opens the store, which must not be archived meanwhile.
        can_repair = await self._workers.run_as_job(
            lambda: can_repair_journal(plan.data_dir, plan.config.limits)
        )
        if can_repair and self._needs_recheck():
            plan.observer_group.log("the journal can be read again; check the disk", "warning")
            await self._host.reopen_data()

    async def compare_kept_stores(self) -> None:
        """Check that the cluster has the commands of the stores that were set aside uncompared."""
        data_dir = self._plan.data_dir
        list_folders = partial(kept_stores.uncompared_stores, data_dir)
        delete_surplus = partial(kept_stores.delete_surplus_unreadable, data_dir)
        stores: dict[Path, UncomparedStore] = {}
        while True:
            folders = await self._workers.run(list_folders, abandon=True)
            stores = {folder: stores.get(folder, UncomparedStore(folder)) for folder in folders}
            # After an OSError, the folders stay as they are, and the next round tries again.
            for store in stores.values():
                with suppress(OSError):
                    await self._read(store)
                    await self._settle(store)
            if stores:
                with suppress(OSError):
                    await self._workers.run(delete_surplus)
            await self._host.sleep(self._timing.snapshot_rest_us)

    async def _read(self, store: UncomparedStore) -> None:
        """Try to read a kept store, and warn once if its damage lasts."""
        if store.is_read:
            return
        has_warned = bool(store.lasting_damage)
        await self._workers.run(store.read, abandon=True)
        if store.lasting_damage and not has_warned:
            self._plan.observer_group.log(
                f"cannot compare an earlier store with the cluster's history: "
                f"{store.lasting_damage}. The server may delete {store.folder} to make room. If "
                "another server's disk was rolled back, copy that folder and run `distinv salvage` "
                "on its store; otherwise you can delete it",
                "warning",
            )

    async def _settle(self, store: UncomparedStore) -> None:
        """Release a store or keep it for the operator, unless it is too early to tell."""
        host = self._host
        # The comparison reads the engine's store, which is closed when the server starts over.
        if host.renewing or host.stopping:
            return
        verdict = store.compare_with(host.engine)
        if verdict is Verdict.UNDECIDED:
            return
        if verdict is Verdict.CONTAINED:
            await self._workers.run_as_job(partial(kept_stores.release, store.folder))
        else:
            await self._workers.run_as_job(partial(kept_stores.mark_contradicted, store.folder))
            alarm = f"this server {host.engine.maintenance.contradiction()}"
            self._plan.observer_group.log(alarm, "error")


def _is_intact(snapshots: FileSnapshots) -> bool:
    """Return whether the server's store passes all checks of `verify`. Call this in a thread."""

    def passes(database: Database) -> bool:
        check_copy(database, "the store")
        return next(problems(database), None) is None

    try:
        snapshots.check_not_outvoted()
        return read_store(snapshots.data_dir / STORE_FILE, passes)
    except (StorageError, OSError, *SQLITE_ERRORS):
        return False


def _reopen(engine: Engine, snapshots: FileSnapshots, now: int) -> None:
    """Open the store again, as a restart would. No background job may be running."""
    engine.repair.give_up_store()
    try:
        snapshots.check_not_outvoted()
        machine = StateMachine(str(snapshots.data_dir / STORE_FILE), engine.context.limits)
    except StoreDamaged:
        return  # The store stays lost, and will be checked again.
    position = machine.position
    if position.index <= engine.applier.commit and engine.node.log.holds(position):
        engine.repair.on_reopened(machine, now)
    else:
        machine.abandon()  # The store is intact, but the committed log does not continue it.
