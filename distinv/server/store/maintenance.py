"""Background work on the store: checkpoints for log compaction, and snapshot transfers."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial

from distinv._util.field_types import TEXT_CHARS_MAX
from distinv._util.throttle import Throttle
from distinv.core.events import StoreDurable
from distinv.entry import NodeId, Position, SnapshotHead
from distinv.errors import StorageError
from distinv.server.background_jobs import BackgroundJob, prepared
from distinv.server.context import Context
from distinv.server.store.journal_scrub import JournalScrub
from distinv.server.store.machine import Machine
from distinv.server.store.retention import Retention
from distinv.server.store.snapshot_fetch import SnapshotFetch
from distinv.server.store.snapshot_sender import SnapshotSender, SnapshotSource
from distinv.transport.api import Address
from distinv.wire.messages import ServerInfo, SnapshotPart, SnapshotPull
from distinv.wire.versions import Since


class Maintenance:
    """Maintains one server's store for as long as the server belongs to the same cluster."""

    def __init__(self, context: Context, servers: Callable[[], tuple[ServerInfo, ...]]) -> None:
        """`servers` lists the cluster's servers."""
        timing, limits = context.timing, context.limits
        self._node = context.node
        self._timing = timing
        self._limits = limits
        self._step = context.step
        self._send = context.send
        self._context = context
        self.sender = SnapshotSender(self._prepare_copy, timing, limits)
        self.journal_scrub = JournalScrub(context)
        self.retention = Retention(context)
        self._endpoint = endpoint = context.endpoint
        self._log = context.log
        self._servers = servers
        self.fetch = SnapshotFetch(
            context.stores,
            timing,
            limits,
            lambda node: endpoint.protocol_of(node) >= Since.PIPELINING,
        )
        self._failures: dict[NodeId, str] = {}
        """The servers that could not provide a snapshot in the current fetch, with the reasons."""
        self._asked: NodeId | None = None
        """The server that was last asked in place of one that failed."""
        self._log_throttle = Throttle(timing.snapshot_rest_us, limits.notices_max)
        self.next_check_at = context.node.now + timing.compact_us
        """Time of the next check for whether the log can be compacted."""
        self.has_work = True
        """Whether `take_jobs` may have a job to return."""
        self._checkpointing = False
        self.problem = ""
        """The reason why this server's store must not be copied, or ""."""
        self.repairs = 0
        self.rejected = b""
        """Digest of the last received snapshot that was damaged."""
        self.purge_index = 0
        """Index of an entry that must never be applied again, or 0 once that is certain."""

    def take_jobs(self, machine: Machine, now: int) -> list[BackgroundJob]:
        """Return the background jobs to start now."""
        jobs: list[BackgroundJob] = []
        if not self._node.has_store:
            self.has_work = False
            return jobs
        copy = self.sender.take_work(machine.position.index, now)
        if copy is not None:
            jobs.append(BackgroundJob(partial(_attempt, copy), self._copied, self.sender.failed))
        # The scrub needs no timer of its own, because it waits for the periodic check below.
        if now >= self.next_check_at and (scrub := self.journal_scrub.take_job(now)):
            jobs.append(scrub)
        if not self._checkpointing and self._checkpoint_due(machine, now):
            self._checkpointing = True
            jobs.append(
                BackgroundJob(
                    prepared(machine.checkpointer), self._checkpointed, _nothing, fatal=True
                )
            )
        self.has_work = self.sender.wanted or machine.checkpoint_due
        return jobs

    def _prepare_copy(self) -> Callable[[], SnapshotSource]:
        make = partial(self._context.stores.maker, verify=self.sender.must_check)
        return prepared(make, self._context.machine)

    def on_rejected(self, receiver: NodeId, digest: bytes) -> None:
        """Check this server's store if the receiver has found damage in a snapshot of it."""
        if self.sender.on_rejected(digest):
            self.has_work = True
            name = self._node.name_of(receiver)
            self._log(f"{name} found damage in a snapshot; checking this server's store", "warning")

    def _copied(self, result: SnapshotSource | StorageError, now: int) -> None:
        if isinstance(result, StorageError):
            problem = f"cannot make a snapshot: {result}"
            self._log(problem, "warning")
            self.sender.failed(problem[:TEXT_CHARS_MAX], now)
        else:
            self.sender.made(result, now)

    def snapshot_problem(self) -> str:
        """Return a problem with sending, obtaining or installing a snapshot, or ""."""
        problem = self._fetch_problem() or self.sender.problem or self.contradiction()
        return problem[:TEXT_CHARS_MAX]

    def _fetch_problem(self) -> str:
        if self.fetch.source is None:
            return ""
        failure = self.fetch.lacks_room or self._failures.get(self.fetch.source)
        return f"needs a snapshot, but {failure}" if failure else ""

    def contradiction(self) -> str:
        """Describe the stores that a snapshot has contradicted, until the operator removes them."""
        folders = self._context.stores.contradicted()
        if not folders:
            return ""
        return (
            "had acknowledged commands that the cluster has lost, probably because the disk of "
            f"another server was rolled back. Its earlier store is in {', '.join(folders)}. Find "
            "the commands with `distinv ledger --file`, enter them again, and then move that "
            "folder out of the data directory"
        )

    def _checkpoint_due(self, machine: Machine, now: int) -> bool:
        """Return whether enough has been written to justify a checkpoint, or whether compaction is
        due.
        """
        if now >= self.next_check_at:
            if self.purge_index > self._node.log.base.index:
                self.next_check_at = now + self._timing.retry_us
                return True
            self.next_check_at = now + self._timing.compact_us
            if self.journal_scrub.needs_compaction:
                return True
            if self._node.log.should_compact(self._limits) or not (
                machine.damage or machine.shrink_wal()
            ):
                return True
        return machine.checkpoint_due

    def _checkpointed(self, position: Position | StorageError, now: int) -> None:
        self._checkpointing, node = False, self._node
        if isinstance(position, StorageError):
            return
        if node.log.base.index < self.purge_index <= position.index:
            self._step(StoreDurable(position.index, keep_recent=False), now)
            node.snapshot_write_id = node.durability.next_write_id
        if node.is_repairing and self.fetch.has_begun:
            return  # The entries after the incoming snapshot will be applied again.
        if self.journal_scrub.needs_compaction:
            index = min(position.index, self.journal_scrub.damaged_to)
            self._step(StoreDurable(index, keep_recent=False), now)
        floor = self.sender.floor()
        if node.is_repairing:
            floor = node.log.base.index  # The source may still be making the requested snapshot.
        limit = self.retention.compaction_limit(floor, now)
        self._step(StoreDurable(min(position.index, limit)), now)

    def on_unreadable_entries(self, problem: str, last_index: int) -> None:
        """Compact the log past damaged entries at once, because another server waits for them."""
        self.journal_scrub.on_damage(problem, last_index)
        self.next_check_at = 0

    def purge(self, index: int) -> None:
        """Make the store durable, and then drop the log up to `index`."""
        self.purge_index, self.next_check_at = index, 0

    def is_purging(self) -> bool:
        if self.purge_index <= self._node.log.base.index and self._node.may_fetch_snapshot:
            self.purge_index = 0
        return self.purge_index > 0

    def on_pull(self, receiver: NodeId, pull: SnapshotPull, applied: int, now: int) -> None:
        """Handle a request for a snapshot chunk, from another server or for a backup."""
        if self._node.bootstrap is not None:
            return
        base = self._node.log.base.index
        for_backup = all(server.node != receiver for server in self._servers())
        if self.problem and (self._node.withdrawn or not for_backup):
            self._send(receiver, SnapshotPart(None, 0, b"", self.problem), now)
            return
        part = self.sender.on_pull(
            receiver, pull, base=base, applied=applied, now=now, for_backup=for_backup
        )
        self.has_work = self.has_work or self.sender.wanted
        if part is not None:
            self._send(receiver, part, now)

    def want(self, source: NodeId, now: int) -> None:
        """Fetch a snapshot from `source`, whose log no longer has the entries that we need."""
        if not self._node.may_fetch_snapshot:
            return  # The leader will report again that this server is behind.
        if self.fetch.source is None:
            self._failures.clear()
            self._node.log_message(f"requesting a snapshot from {self._node.name_of(source)}")
        elif source in self._failures:
            source = self._instead_of(source, self.fetch.source)
        self._fetch_from(source, now)

    def _instead_of(self, failed: NodeId, current: NodeId) -> NodeId:
        """Choose a source in place of a leader that failed, and may now be checking its store."""
        running = self._running_sources()
        if current != failed and current in running:
            return current
        untried = [server for server in running if server not in self._failures]
        return min(untried, default=failed)

    def _running_sources(self) -> dict[NodeId, Address | None]:
        """Return the other servers that are running and have applied more than this one."""
        return {
            NodeId(server.node): server.address
            for server in self._servers()
            if server.node != self._node.self_id
            and server.role != "unreachable"
            and server.index > self._above
        }

    def _fetch_from(self, source: NodeId, at: int) -> None:
        address = self._running_sources().get(source)
        if address is not None and not self._endpoint.connected(source):
            self._endpoint.connect(source, address, self._node.now)
        self.fetch.want(source, self._above, at)

    @property
    def _above(self) -> int:
        """The index that a snapshot must exceed. A repair can use any that the log continues."""
        node = self._node
        return max(node.log.base.index - 1, 0) if node.is_repairing else node.commit

    def repair_from(self, sources: list[NodeId], now: int) -> None:
        """Fetch a replacement for the store from one of `sources`, or stop if there is none."""
        node, fetch = self._node, self.fetch
        if self.received() is not None:
            return
        if not sources or node.needs_snapshot:
            if node.is_repairing:
                fetch.stop()
            node.is_repairing = False
        elif fetch.source is None or (node.is_repairing and fetch.source not in sources):
            node.is_repairing = True
            fetch.stop()
            self.want(self._next_of(sources), now)

    def received(self) -> SnapshotHead | None:
        """Return the head of the snapshot that is ready to be verified and installed, if any.

        A relay skips no records for another server's snapshot, so it first reads up to there.
        """
        head, node = self.fetch.complete, self._node
        if head is not None and node.is_repairing and not node.voters:
            return head if head.position.index <= node.durability.durable_index else None
        if head is not None and node.is_repairing:
            # After a restart, the committed entries become usable only once there is a leader.
            usable_index = max(node.applied, node.commit_emitted)
            if usable_index < head.position.index <= node.commit:
                return None
        if node.has_store and not node.is_repairing and node.applied < node.commit:
            return None  # The snapshot will be compared with all that this server has committed.
        return head

    def reject(self, now: int, *, is_damaged: bool) -> int:
        """Discard the received snapshot, and return the delay before the next attempt."""
        source, head = self.fetch.source, self.fetch.complete
        if not is_damaged or source is None or head is None:
            return self.fetch.reject(now)
        # Only the first damaged snapshot costs no delay, in case every server sends one.
        delay_us = self.fetch.reject(now) if self.rejected else 0
        self.fetch.stop()
        self.rejected, self._asked = head.digest, source
        self._failures[source] = f"{self._node.name_of(source)} sent a damaged one"
        self._ask_next(now)
        return delay_us

    def _next_of(self, servers: Iterable[NodeId]) -> NodeId:
        # Take turns even across fetches, because one of the servers may never answer.
        self._asked = min(servers, key=lambda each: (each <= (self._asked or 0), each))
        return self._asked

    def on_part(self, source: NodeId, part: SnapshotPart, now: int) -> None:
        """Handle a received snapshot chunk."""
        problem = self.fetch.on_part(source, part, now)
        if not problem:
            if part.head is not None:
                self._failures.pop(source, None)
            return
        names = {server.node: server.name for server in self._servers()}
        failure = f"{names.get(source) or self._node.name_of(source)} {problem}"
        if self._log_throttle.allows(str(source), now):
            self._log(failure, "error")
        if self.fetch.source is not None:
            self._failures[source] = failure
            self._ask_next(now)

    def _ask_next(self, now: int) -> None:
        """Continue the fetch with the next server that has applied more than this one."""
        sources = self._running_sources()
        if sources:
            self._fetch_from(self._next_of(sources), now + self._timing.retry_us)

    def on_deadline(self, now: int) -> None:
        self.sender.on_deadline(now)
        asked = self.fetch.on_deadline(self._above, now)
        if asked is not None:
            self._send(*asked, now)


def _attempt(copy: Callable[[], SnapshotSource]) -> SnapshotSource | StorageError:
    try:
        return copy()
    except StorageError as error:
        return error


def _nothing() -> None:
    """Do nothing. This is the `fail` callback of a job whose failure stops the server."""
