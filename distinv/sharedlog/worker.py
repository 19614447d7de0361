"""Execute a relay's requests against its log.

The worker awaits only the log and its `WorkerHost`, so it needs no event loop. The simulator runs
the same coroutines in virtual time.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import closing, suppress
from functools import partial
from typing import Protocol

from distinv.core.events import LogEvent, LogRequest
from distinv.core.sequencer import Sequencer
from distinv.entry import SnapshotHead
from distinv.errors import LogUnavailable, StorageError
from distinv.server.store.snapshot_fetch import NoRoom, SnapshotSink
from distinv.server.store.snapshot_sender import SnapshotSource
from distinv.sharedlog import events, records, snapshots
from distinv.sharedlog.api import VALUE_BYTES_MAX, LogRecord, SharedLog, ValueTooLarge
from distinv.sharedlog.relay import Relay
from distinv.sharedlog.risks import check_safe_to_create

_TAIL_RECORDS = 256
"""Number of records to read from the end of the log when looking for a report of data loss.

Servers stop writing when they see such a report, so it is always near the end.
"""
_DISPUTE_INTERVALS = 3
"""Multiple of `compare_us` within which a running peer has sampled and reported a state."""


class WorkerHost(Protocol):
    """The services that the worker needs from the server's driver."""

    def on_log_event(self, event: LogEvent) -> None:
        """Pass an event to the engine and schedule a turn."""
        ...

    async def sleep(self, duration_us: int) -> None: ...

    async def copy_store(self) -> SnapshotSource:
        """Take a snapshot of the store, and verify it. Raises StorageError."""
        ...

    async def install(self, head: SnapshotHead) -> None:
        """Replace the store with the downloaded snapshot.

        The snapshot is installed only if it is valid and continues the store's history.
        """
        ...


class _StopReading(Exception):
    """Raised in a `deliver` callback to end `follow`."""


class _StoreSuspect(Exception):
    """Raised to abandon a snapshot whose contents may be wrong."""


async def read_range(log: SharedLog, first: int, last: int) -> Sequence[LogRecord]:
    """Return the records from `first` to `last`, and possibly some later ones.

    Wait until record `last` exists. Records that have been trimmed are left out.
    """
    found: list[LogRecord] = []

    async def keep(delivered: Sequence[LogRecord]) -> None:
        found.extend(delivered)
        if found and found[-1].number >= last:
            raise _StopReading

    with suppress(_StopReading):
        await log.follow(first, keep)
    return found


class LogWorker:
    def __init__(
        self, log: SharedLog, relay: Sequencer, snapshot_sink: SnapshotSink, host: WorkerHost
    ) -> None:
        assert isinstance(relay, Relay), "the engine was created without `shared_log_backend`"
        self._log = log
        self._relay = relay
        self._sink = snapshot_sink
        self._host = host
        self._timing = relay.timing
        self._limits = relay.limits

    @property
    def signed_off(self) -> bool:
        """Whether the log contains the record that announces this server's shutdown."""
        return self._relay.signed_off

    async def run(self, request: LogRequest) -> None:
        """Execute one request.

        Each request needs its own task, and an exception stops the server.
        """
        if isinstance(request, events.AppendRecord):
            self._host.on_log_event(await self._append(request.payload))
        elif isinstance(request, events.SaveSnapshot):
            self._host.on_log_event(await self._save_snapshot(request.after))
        elif isinstance(request, events.WatchSettings):
            await self._watch_settings()
        else:
            await self._follow()

    async def _append(self, payload: bytes) -> LogEvent:
        try:
            return events.Appended(await self._log.append(payload))
        except ValueTooLarge as problem:
            return events.AppendRejected(str(problem), max(1, len(payload) - problem.bytes_max))
        except LogUnavailable as problem:
            return events.AppendFailed(str(problem))

    async def _watch_settings(self) -> None:
        while True:
            await self._host.sleep(self._timing.alarm_us)
            with suppress(LogUnavailable):
                self._host.on_log_event(events.SettingsChecked(await self._log.warnings()))

    # --- reading ----------------------------------------------------------------------------------

    async def _follow(self) -> None:
        while True:
            try:
                connected = await self._connect()
                self._host.on_log_event(connected)
                if not self._relay.needs_snapshot:
                    await self._log.follow(max(1, self._relay.last_record), self._deliver)
                elif problem := await self._fetch(connected.snapshot):
                    await self._wait_for_snapshot(problem, connected.snapshot)
            except _StopReading:
                pass
            except LogUnavailable as error:
                self._host.on_log_event(events.Disconnected(str(error)))
                await self._host.sleep(self._timing.retry_us)

    async def _connect(self) -> events.Connected:
        log = self._log
        data = await log.get(records.HEADER)
        # Only a server without a cluster may create the log. For any other, a missing header means
        # that the log is lost. Another new server may win, so the header is read back.
        if data is None and (proposed := self._relay.new_header()) is not None:
            settings = self._relay.settings
            await check_safe_to_create(log, settings.label, accepts_loss=settings.accepts_loss)
            await log.put(records.HEADER, records.encode(proposed))
            data = await log.get(records.HEADER)
        if data is None:
            return events.Connected(None, None, ())
        header = records.decode_header_untrusted(data)
        snapshot = await snapshots.latest(log, header.cluster_id)
        return events.Connected(header, snapshot, await log.warnings())

    async def _deliver(self, delivered: Sequence[LogRecord]) -> None:
        self._host.on_log_event(events.RecordsRead(delivered))
        if self._relay.needs_snapshot:
            raise _StopReading
        while self._relay.has_backlog:
            await self._host.sleep(self._timing.tick_us)

    # --- snapshots --------------------------------------------------------------------------------

    async def _fetch(self, head: SnapshotHead | None) -> str:
        """Download and install a snapshot.

        Return the reason if it is unusable, or else an empty string.
        """
        advice = "If this persists, create a new log with `distinv recover --log`"
        if head is None or head.position.index <= self._relay.commit:
            wanted = self._relay.last_record + 1
            return f"record {wanted} is missing, and no snapshot covers it. {advice}"
        # Terms never decrease, so a later snapshot with an earlier term has another history.
        if head.position.ballot.term < self._relay.log.last.ballot.term:
            self._host.on_log_event(events.SnapshotDiffers())
            return "the snapshot in the log is older than the latest revocation or settings change"
        if head.size_bytes > self._limits.snapshot_bytes_max:
            return "the snapshot in the log is larger than Limits.snapshot_bytes_max"
        # A repair receives its snapshot in the same place. The previous snapshot's head must also
        # stay there until the journal has recorded its installation.
        while self._relay.is_repairing or not self._relay.may_fetch_snapshot:
            await self._host.sleep(self._timing.tick_us)
        try:
            if not await self._download(head):
                return f"a chunk of the log's snapshot is missing. {advice}"
        except NoRoom as error:
            return f"this server needs a snapshot, but {error}"
        # The snapshot will be compared with the store.
        while self._relay.has_store and self._relay.applied < self._relay.commit:
            await self._host.sleep(self._timing.tick_us)
        await self._host.install(head)
        return "the log's snapshot cannot be used" if self._relay.needs_snapshot else ""

    async def _download(self, head: SnapshotHead) -> bool:
        """Store a snapshot's chunks, and return whether the log has all of them."""
        begun, offset = self._sink.resume() or (None, 0)
        # A download resumes only for the same snapshot, and only where a chunk starts. A crash may
        # have left a part of a chunk.
        if begun != head or not await self._log.get(snapshots.chunk_name(head, offset)):
            self._sink.begin(head)
            offset = 0
        while offset < head.size_bytes:
            chunk = await self._log.get(snapshots.chunk_name(head, offset))
            if not chunk:
                return False
            self._sink.write(offset, chunk)
            offset += len(chunk)
        return True

    async def _wait_for_snapshot(self, problem: str, unusable: SnapshotHead | None) -> None:
        """Wait for a usable snapshot.

        Meanwhile, check whether another server has reported data loss at the end of the log.
        """
        log = self._log
        if await snapshots.latest(log, self._relay.cluster_id) != unusable:
            return  # The snapshot has been replaced.
        self._host.on_log_event(events.Disconnected(problem, unusable))
        if last := await log.last_index():
            tail = await read_range(log, max(1, last - _TAIL_RECORDS), last)
            self._host.on_log_event(events.TailRead(tail))
        await self._host.sleep(self._timing.snapshot_rest_us)

    async def _save_snapshot(self, after: SnapshotHead | None) -> LogEvent:
        latest = await self._retry(partial(snapshots.latest, self._log, self._relay.cluster_id))
        if latest is not None and latest != after:
            return events.SnapshotSaved(latest)
        try:
            return await self._upload_store()
        except _StoreSuspect:
            return events.SnapshotSaved(None, "the store has become suspect")

    async def _upload_store(self) -> LogEvent:
        """Copy the store to the log, and publish the copy. Raises _StoreSuspect."""
        size = min(self._limits.snapshot_chunk_bytes, VALUE_BYTES_MAX)
        check_store = partial(self._check_store, self._relay.withdrawals)
        check_store()
        try:
            with closing(await self._host.copy_store()) as snapshot:
                upload = snapshots.SnapshotUpload(self._log, snapshot.head, snapshot.read, size)
                while not upload.is_complete:
                    await self._retry(upload.put_chunk)
                    await self._host.sleep(self._timing.snapshot_pace_us)
        except StorageError as problem:
            return events.SnapshotSaved(None, str(problem))
        await self._wait_for_comparison()
        while self._relay.must_hold_log:  # A server may have started to catch up meanwhile.
            await self._host.sleep(self._timing.retry_us)
        return await self._retry(partial(self._publish, upload, check_store))

    def _check_store(self, withdrawals_at_copy: int) -> None:
        """Raise _StoreSuspect if the store is in doubt, or has been repaired since its copy.

        Invariant: a relay neither copies such a store nor begins to write its snapshot's head.
        """
        relay = self._relay
        if relay.is_suspect or relay.withdrawn or relay.withdrawals != withdrawals_at_copy:
            raise _StoreSuspect

    async def _wait_for_comparison(self) -> None:
        """Give the other servers time to dispute the state that was copied.

        A wrong state can pass verification, and the servers that install it could outvote the rest.
        The wait needs no answer, and delays trimming by at most one interval of snapshot checks.
        """
        timing = self._timing
        if self._relay.members.alive(self._relay.time_us):
            await self._host.sleep(min(_DISPUTE_INTERVALS * timing.compare_us, timing.compact_us))

    async def _publish(
        self, upload: snapshots.SnapshotUpload, check_store: Callable[[], None]
    ) -> LogEvent:
        """Publish a snapshot and trim the log, unless the service or the store has failed since."""
        log, head = self._log, upload.head
        number = head.position.index - head.voters_index
        if not records.is_source((await read_range(log, number, number))[0], head.position):
            return events.SnapshotSaved(
                None, "the shared log has lost the record at which the snapshot was taken"
            )
        if not await upload.publish(check_store):
            return events.SnapshotSaved(None, "some of the snapshot's chunks are missing")
        limits = self._limits
        oldest = self._relay.log.compactable_index(limits.log_keep_entries, limits.log_keep_bytes)
        await log.trim(max(1, min(number, oldest - head.voters_index)))
        await snapshots.remove_earlier(log, head)
        return events.SnapshotSaved(head)

    async def _retry[T](self, call: Callable[[], Awaitable[T]]) -> T:
        """Retry `call` until it succeeds, so that a half-uploaded snapshot is never abandoned."""
        while True:
            with suppress(LogUnavailable):
                return await call()
            await self._host.sleep(self._timing.retry_us)
