"""The scrub of a running server's journal, which finds damage before a restart depends on it.

A running server has its promise and its unapplied entries in memory, so damage costs nothing. The
server only has to compact the log past it, as soon as the store has those entries.
"""

from distinv.config import SECOND
from distinv.errors import StorageError
from distinv.server.background_jobs import BackgroundJob
from distinv.server.context import Context
from distinv.storage.api import Scrubbed

_BYTES_PER_SECOND = 100_000
"""Average rate of the scrub. A journal of 80 MB is checked about every quarter of an hour."""


class JournalScrub:
    def __init__(self, context: Context) -> None:
        self._context = context
        self._due_at: int | None = context.node.now + context.timing.compact_us
        """Time of the next step, or None while a step is running."""
        self.damaged_to = 0
        """The log must be compacted up to this index, so that its damaged part is deleted."""

    def take_job(self, now: int) -> BackgroundJob | None:
        """Return the next step of the scrub, if one is due."""
        scrub = self._context.scrub_log
        if scrub is None or self._due_at is None or now < self._due_at:
            return None
        self._due_at = None
        return BackgroundJob(scrub, self._finish, self._fail)

    def _finish(self, scrubbed: Scrubbed | StorageError, now: int) -> None:
        if isinstance(scrubbed, StorageError):
            self._fail()
            return
        self._due_at = now + scrubbed.size_bytes * SECOND // _BYTES_PER_SECOND
        if scrubbed.problem:
            self.on_damage(scrubbed.problem, scrubbed.last_index)

    def _fail(self) -> None:
        self._due_at = self._context.node.now

    def on_damage(self, problem: str, last_index: int) -> None:
        """Record that the journal is damaged somewhere up to the entry `last_index`."""
        if last_index > self.damaged_to:
            self.damaged_to = last_index
            self._context.settings.journal_damage_us = self._context.node.clock_us
            self._context.log(
                f"the journal is damaged: {problem} Nothing is lost, and the server will discard "
                "that part of its journal. Check its disk",
                "warning",
            )

    @property
    def needs_compaction(self) -> bool:
        """Whether the log holds damaged entries that the store has applied."""
        node = self._context.node
        return min(self.damaged_to, node.applied) > node.log.base.index
