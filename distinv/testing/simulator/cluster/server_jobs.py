"""The work that a real server gives to a thread: background jobs, and checks of snapshots.

The simulator does this work in one step, and reports the result after a random time.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from distinv.entry import (
    SnapshotHead,
)
from distinv.errors import StorageError
from distinv.inventory.apply.machine import StateMachine
from distinv.runtime.snapshots import replace_store
from distinv.server.background_jobs import BackgroundJob
from distinv.server.engine import Engine

if TYPE_CHECKING:  # The server imports this module.
    from distinv.testing.simulator.cluster.servers import SimServer


class BackgroundWork:
    """The background work of one simulated server."""

    def __init__(self, server: SimServer) -> None:
        self._server = server
        self.running_jobs = 0
        """Number of jobs that are using the store, which must not be replaced under them."""
        self.is_installing = False
        """Whether a received snapshot is being checked or waits to be installed."""

    def reset(self) -> None:
        """Forget the work from before a restart. The crash has dropped its timers."""
        self.running_jobs = 0
        self.is_installing = False

    def run_job(self, job: BackgroundJob) -> None:
        """Run a job now, and let the engine learn its result later."""
        server = self._server
        snapshots = server.store.snapshots
        checks_before = snapshots.own_checks
        try:
            result = job.run()
        except StorageError:
            if job.fatal:
                raise
            job.fail()
            return
        duration_us = server.random.randrange(10, 2_000)
        if snapshots.own_checks > checks_before:  # The job has checked a copy of the store.
            duration_us += server.world.plan.check_us
        self.running_jobs += 1
        server.after(duration_us, self._finish_job, job, result)

    def _finish_job(self, job: BackgroundJob, result: Any) -> None:
        self.running_jobs -= 1
        job.finish(result, self._server.now)
        self._server.wake_now()

    def begin_snapshot_check(self, head: SnapshotHead) -> None:
        """Start to check a received snapshot, unless one is already on its way into the store."""
        if self.is_installing:
            return
        server = self._server
        self.is_installing = True
        duration_us = server.random.randrange(10, 5_000) + server.world.plan.check_us
        server.after(duration_us, self.finish_snapshot_check, head)

    def finish_snapshot_check(self, head: SnapshotHead) -> None:
        """Install a received snapshot if it passes its check, and otherwise discard it."""
        server = self._server
        engine = server.engine
        if engine is None:
            return
        try:
            server.store.snapshots.verify(head)
        except StorageError as problem:
            server.world.note(server.name, f"discards a snapshot: {problem}")
            server.store.snapshots.discard()
            engine.snapshot_rejected(problem, server.now)
            self.is_installing = False
            server.wake_now()
        else:
            self._install(engine, head)

    def _install(self, engine: Engine, head: SnapshotHead) -> None:
        """Replace the store with a checked snapshot, as soon as no job is using the store."""
        server = self._server
        world = server.world
        engine.installing_snapshot = self.running_jobs > 0
        if self.running_jobs:
            server.after(world.timing.tick_us, self._install, engine, head)
            return
        self.is_installing = False
        from_log = world.plan.shared_log
        if replace_store(engine, server.store.snapshots, head, server.now, from_log=from_log):
            world.history.on_installed(server.name, head.position)
            world.note(server.name, f"installs a snapshot at entry {head.position.index}")
            assert isinstance(engine.machine, StateMachine)
            server.store.forget_damage()
            server.store.save(engine.machine)
        server.wake_now()
