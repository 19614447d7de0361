"""Background work on the store: checkpoints for log compaction, and snapshot transfers."""

from __future__ import annotations

from collections.abc import Callable

from distinv.core.events import StoreDurable
from distinv.entry import NodeId, Position
from distinv.server.background_jobs import BackgroundJob
from distinv.server.context import Context
from distinv.server.machine import Machine
from distinv.server.snapshot_fetch import SnapshotFetch, SnapshotSink
from distinv.server.snapshot_sender import SnapshotSender, SnapshotSource
from distinv.wire.messages import SnapshotPart, SnapshotPull


class Maintenance:
    """Maintains one server's store for as long as the server belongs to the same cluster."""

    def __init__(
        self,
        context: Context,
        make_copy: Callable[[], Callable[[], SnapshotSource]],
        snapshot_sink: SnapshotSink,
    ) -> None:
        """The server calls `make_copy` on the event loop. It returns a function that copies the
        store, and that function runs in a worker thread.
        """
        timing, limits = context.timing, context.limits
        self._node = context.node
        self._timing = timing
        self._limits = limits
        self._step = context.step
        self._send = context.send
        self.sender = SnapshotSender(make_copy, timing, limits)
        self.fetch = SnapshotFetch(snapshot_sink, timing, limits)
        self.next_check_at = context.node.now + timing.compact_us
        """Time of the next check for whether the log can be compacted."""
        self.has_work = True
        """Whether `take_jobs` may have a job to return."""
        self._checkpointing = False

    def take_jobs(self, machine: Machine, now: int) -> list[BackgroundJob]:
        """Return the background jobs to start now."""
        jobs = []
        copy = self.sender.take_work(machine.position.index, now)
        if copy is not None:
            jobs.append(BackgroundJob(copy, self.sender.made, self.sender.failed))
        if not self._checkpointing and self._checkpoint_due(machine, now):
            self._checkpointing = True
            jobs.append(
                BackgroundJob(machine.checkpointer(), self._checkpointed, _nothing, fatal=True)
            )
        self.has_work = self.sender.wanted or machine.checkpoint_due
        return jobs

    def _checkpoint_due(self, machine: Machine, now: int) -> bool:
        """Return whether enough has been written to justify a checkpoint, or whether compaction is
        due.
        """
        if now >= self.next_check_at:
            self.next_check_at = now + self._timing.compact_us
            if self._node.log.should_compact(self._limits):
                return True
        return machine.checkpoint_due

    def _checkpointed(self, position: Position, now: int) -> None:
        self._checkpointing = False
        floor = self.sender.floor()
        index = position.index if floor is None else min(position.index, floor)
        self._step(StoreDurable(index), now)

    def on_pull(self, receiver: NodeId, pull: SnapshotPull, applied: int, now: int) -> None:
        """Handle another server's request for a snapshot chunk."""
        if self._node.bootstrap is not None:
            return
        base = self._node.log.base.index
        part = self.sender.on_pull(receiver, pull, base=base, applied=applied, now=now)
        self.has_work = self.has_work or self.sender.wanted
        if part is not None:
            self._send(receiver, part, now)

    def want(self, source: NodeId, now: int) -> None:
        """Fetch a snapshot from `source`, whose log no longer has the entries that we need."""
        if not self._node.may_fetch_snapshot:
            return  # The leader will report again that this server is behind.
        if self.fetch.source is None:
            self._node.log_message(f"requesting a snapshot from {self._node.name_of(source)}")
        self.fetch.want(source, self._node.commit, now)

    def on_part(self, source: NodeId, part: SnapshotPart, now: int) -> None:
        """Handle a received snapshot chunk."""
        problem = self.fetch.on_part(source, part, now)
        if problem:
            self._node.log_message(f"{self._node.name_of(source)} {problem}", "error")

    def on_deadline(self, now: int) -> None:
        self.sender.on_deadline(now)
        asked = self.fetch.on_deadline(self._node.commit, now)
        if asked is not None:
            self._send(*asked, now)


def _nothing() -> None:
    """Do nothing. This is the `fail` callback of a job whose failure stops the server."""
