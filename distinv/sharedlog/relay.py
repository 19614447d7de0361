"""The `Sequencer` of a server whose log is kept by a service. No I/O.

There is no leader. Every server takes commands, appends them in batches, and applies what it reads.
To the rest of the server a relay that serves looks like a leader.

1. *One record at a time.* A relay sends its record again until it has read it back, and only then
   makes the next one. So a session's commands first appear in their order, and sessions drop every
   later copy.
2. *Terms.* A revocation, a dropped key or an agreement ends the term. A batch has an effect only in
   the term in which it was admitted: none gets behind a revocation that its server did not know,
   and a second copy of a revocation does nothing.
3. *Serving begins when all own batches are applied.* Whoever still waits then is certainly not in
   the log, and is told so.
4. *A linearizable read waits for a record that was made after it arrived.* Whatever any server had
   answered by then is before that record.
5. *An entry is applied only when it is in the own journal.* What a server has answered survives a
   service that forgets it.
6. *A log that has lost records stops every server.* After each connection the last record is read
   again, a snapshot must hold the store's last command and be of no earlier term, and
   each record says what its sender had read.
7. *A batch is given up only when no copy of it can take effect any more:* the service has refused
   the only copy as too large, or a later record has ended the batch's term.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, NoReturn

import msgspec
from attrs import define, frozen

from distinv._util.field_types import TEXT_CHARS_MAX
from distinv._util.throttle import Throttle
from distinv.core import events
from distinv.core.sequencer import Sequencer, Startup
from distinv.entry import Ballot, Entry, NodeId, SnapshotHead
from distinv.errors import ConfigError, LogLost
from distinv.sharedlog import events as log_events
from distinv.sharedlog import records
from distinv.sharedlog.api import LogRecord
from distinv.sharedlog.members import Members
from distinv.sharedlog.records import Envelope, Header, Sender
from distinv.storage.api import EntryRecord
from distinv.transport.api import Address
from distinv.wire.batch import (
    Agreement,
    KeyDrop,
    LogCommand,
    Revocation,
    SessionCommand,
    encode_batch,
)
from distinv.wire.messages import Join, LogStatus, ServerInfo
from distinv.wire.shared_limits import told

_BALLOT = Ballot(1, 0)
"""What clients are told by every relay: none outranks another."""
_BACKLOG_ENTRIES = 256
"""Read and not applied: then the reader waits."""
_RECORD_BYTES = 200
"""What a record takes in the service besides its batch, roughly."""
_SMALL_BATCH_BYTES = 1_000
"""If a batch of this size keeps failing, its size is not the reason."""
_WAY_BACK = (
    "This server has stopped, and its data directory holds all that it has answered. Check that "
    "the URL names the right log. If it does, make a new log from the server that has most: "
    "distinv recover --data DIR --log URL#NEW-NAME"
)


@frozen
class LogSettings:
    label: str
    """Names the log for people: no password."""
    addresses: Callable[[], Sequence[Address]]
    """Where others may reach this server, the most likely first."""
    advertised: bool = False
    """The operator gave the address."""


@define
class _Pending:
    """The own record that has not been read back yet."""

    number: int
    term: int
    overdue_at: int
    send_at: int = 0
    """0 until it is sent."""
    sends: int = 0
    commands: tuple[LogCommand, ...] = ()
    batch: bytes = b""
    ends_term: bool = False
    reads: tuple[int, ...] = ()


class Relay(Sequencer):
    def __init__(self, settings: LogSettings, startup: Startup) -> None:
        super().__init__(startup)
        timing, limits, now, boot = self.timing, self.limits, self.now, startup.boot
        self.touch()  # its cluster never gives way to another of its name
        self.commit = self.log.last_index
        self.leader_ballot = _BALLOT
        self.settings = settings
        self.members = Members(timing, limits)
        self.warnings: Sequence[str] = ()
        """About the service's settings."""
        self.problem = ""
        """Why the log cannot be used just now."""
        self.needs_snapshot = False
        self.signed_off = False
        current = self.membership.current()
        self.cluster_id = 0 if current is None else current.cluster_id
        self._sender = Sender(
            self.self_id,
            boot,
            self.server_name,
            (),
            *startup.speaks,
            told(limits),
            settings.advertised,
        )
        self._addresses_at = now
        self._complaints = Throttle(timing.alarm_us, limits.notices_max)
        self._ticks = Throttle(timing.log_patience_us, limits.notices_max)

        self._queue: deque[LogCommand] = deque()
        self._reads: list[int] = []
        self._pending: _Pending | None = None
        self._batch_bytes_max = records.BATCH_BYTES_MAX
        """Lower after a batch was given up, until the next check of the service's settings."""
        self._large_batch_failed = False
        self._number = 0
        self._announce_at = now
        """When to make a record though no client wants anything."""
        self._appending: int | None = None
        """While an append runs: the last record that had been read when it began."""

        self._following = False
        self._connected = False
        self._working_since: int | None = None
        """Since when own records have come back in time."""
        self._serve_from = 0
        """It begins to serve only when this entry is applied."""
        self._stopping = False
        self._lost = ""

        self._saving = False
        self._snapshot: SnapshotHead | None = None
        self._bytes_since_snapshot = 0
        self._snapshot_at = now + timing.compact_us + startup.random.randrange(timing.compact_us)

    def step(self, event: events.Event, now: int) -> list[events.Effect]:
        """Raises LogLost, ConfigError for another cluster's log, and UpgradeNeeded."""
        self.now = max(self.now, now)
        handle = _EVENTS.get(type(event))
        if handle is not None:
            handle(self, event)
        out, self._out = self._out, []
        return out

    def deadline(self) -> int:
        times, pending = [self._snapshot_at], self._pending
        if self.serving and self.durability.writing:
            times.append(self.now + self.timing.retry_us)  # has the disk stalled?
        if pending is not None and (self._working_since is not None or self._lost):
            times.append(pending.overdue_at)
        if self._may_append:
            times.append(self._announce_at if pending is None else pending.send_at)
        return min(times)

    def is_due(self, now: int) -> bool:
        return True  # looking costs no more than asking

    def check(self) -> None:
        assert self.applied <= self.durability.durable_index <= self.commit == self.log.last_index
        assert self.serving or not (self._queue or self._reads), "waits, and nobody serves"

    # --- what the rest of the server asks ---------------------------------------------------------

    @property
    def standing(self) -> events.ServerState:
        return events.ServerState.RELAY if self.serving else events.ServerState.WAITING

    @property
    def cluster_protocol(self) -> int:
        """The newest that every running server speaks."""
        others = self.members.alive(self.time_us)
        return min([self.protocol, *[each.newest_protocol for each in others]])

    @property
    def may_change_agreement(self) -> bool:
        """It has had time to hear all the others, and they are configured as it is."""
        since, others = self._working_since, self.members.alive(self.time_us)
        if since is None or self.now - since < self.members.silence_us:
            return False
        return all(each.limits == self._sender.limits for each in others)

    def announced(self, heard_at: Callable[[NodeId], Address | None]) -> list[ServerInfo]:
        time_us, found = self.time_us, []
        for member in self.members.known(time_us):
            sender = member.sender
            heard = None if sender.advertised else heard_at(NodeId(sender.node))
            address = heard or next(iter(sender.addresses), None)
            role = "relay" if self.members.is_alive(member, time_us) else "unreachable"
            found.append(
                ServerInfo(sender.node, sender.name, address, role, member.read_index, False)
            )
        return found

    def announced_addresses(self) -> list[Address]:
        return [address for each in self.members.alive(self.time_us) for address in each.addresses]

    def log_status(self) -> LogStatus:
        warnings = tuple([line[:TEXT_CHARS_MAX] for line in self.warnings])
        return LogStatus(self.settings.label, self.problem[:TEXT_CHARS_MAX], warnings)

    def hears_leader(self) -> bool:
        return self.serving

    def hears_quorum(self) -> bool:
        """The service stands for the quorum."""
        return not self.problem

    def name_of(self, node: NodeId) -> str:
        senders = [self._sender, *[each.sender for each in self.members.known(self.time_us)]]
        return next((each.name for each in senders if each.node == node), f"{node:016x}")

    def new_header(self) -> Header | None:
        """What to begin the log with, if there is none. A server that has read one begins none."""
        return None if self.cluster_id else Header(self.cluster_name, self._sender.boot)

    @property
    def last_record(self) -> int:
        """The index of the last record that was read. Record 1 follows the voter entry."""
        return self.commit and self.commit - self.log.voter_indexes[-1]

    @property
    def has_backlog(self) -> bool:
        return self.commit - self.applied >= _BACKLOG_ENTRIES

    @property
    def term(self) -> int:
        """Above that of any log that the store comes from."""
        return self.log.last.ballot.term + (self.last_record == 0)

    # --- serving ----------------------------------------------------------------------------------

    def _maybe_serve(self) -> None:
        if self.serving or self._working_since is None or self._stopping or self.stalled:
            return
        if self.applied >= self._serve_from and not (self._pending and self._pending.batch):
            self.serving, self.leader = True, self.self_id
            self.tell(f"serves from entry {self.applied} of {self.settings.label}")
            self.emit(events.DropSubmissions())
            self.emit(events.LeaderChanged(self.self_id, _BALLOT, True))

    def _stop_serving(self) -> None:
        if not self.serving:
            return
        self.serving, self.leader = False, None
        reason = "no_quorum" if self.problem else "no_leader"
        self.emit(events.DropSubmissions())
        self.emit(events.LeaderChanged(None, _BALLOT, False))
        self.emit(events.NotAppended(tuple(self._queue), reason))
        self.emit(events.ReadFailed(tuple(self._reads), reason))
        self._queue.clear()
        self._reads.clear()

    def _on_problem(self, problem: str) -> None:
        if self._lost:
            return
        if self._complaints.allows(problem, self.now) or not self.problem:
            self.tell(f"cannot use {self.settings.label}, and tries again: {problem}", "warning")
        self.problem, self._working_since = problem, None
        if self._pending is None:  # else an empty record would delay the first commands
            self._announce_at = self.now
        self._stop_serving()

    def _on_sign_off(self, event: log_events.SignOff) -> None:
        self._stopping, self._announce_at = True, self.now
        self._stop_serving()

    def _on_time(self, event: events.TimeReached) -> None:
        pending = self._pending
        if pending is not None and self.now >= pending.overdue_at:
            if self._lost:
                raise self._lost_error()
            if self._working_since is not None:
                self._on_problem("a record has not come back in time")
        if self.serving and self.stalled:
            self.tell("takes nothing while its disk does not finish a write", "warning")
            self._stop_serving()
        if self.now >= self._snapshot_at:
            self._snapshot_at = self.now + self.timing.compact_us
            if self._is_snapshot_due():
                self._saving, self._bytes_since_snapshot = True, 0
                self.emit(log_events.SaveSnapshot(self._snapshot))

    # --- appending --------------------------------------------------------------------------------

    def _on_submit(self, event: events.Submit) -> None:
        if self.serving:
            self._queue.extend(event.commands)
        else:
            self.emit(events.NotAppended(tuple(event.commands), "no_leader"))

    def _on_read(self, event: events.Read) -> None:
        if self.serving:
            self._reads.append(event.ticket)
        else:
            self.emit(events.ReadFailed((event.ticket,), "no_leader"))

    def _on_tick(self, event: events.Tick) -> None:
        """Due by this server's clock. By the service's it may not be, for a long time."""
        if self.time_us >= event.due_us or self._ticks.allows(event.due_us, self.now):
            self._announce_at = self.now

    def _on_append_noop(self, event: events.AppendNoop) -> None:
        self._announce_at = self.now

    @property
    def _may_append(self) -> bool:
        if self._appending is not None or self.signed_off:
            return False
        return self.serving or bool(self._lost) or (self._connected and not self.has_backlog)

    def _on_end_turn(self, event: events.EndTurn) -> None:
        if not self._following and self.identified:
            self._following = True
            self.emit(log_events.FollowLog())
            self.emit(log_events.WatchSettings())
            self._hand_over_durable()
        self._maybe_serve()
        if self._may_append:
            wanted = self._queue or self._reads or self.now >= self._announce_at
            if self._pending is None and wanted:
                self._pending = self._next_record()
            if self._pending is not None and self.now >= self._pending.send_at:
                self._send(self._pending)
        write = self.durability.take_write(self.log.last_index, self.now)
        if write is not None:
            self.emit(write)

    def _next_record(self) -> _Pending:
        self._number += 1
        self._announce_at = self.now + self.timing.beacon_us
        patience_us = self.timing.alarm_us if self._lost else self.timing.log_patience_us
        pending = _Pending(
            self._number, self.term, self.now + patience_us, reads=tuple(self._reads)
        )
        self._reads.clear()
        batch: list[LogCommand] = []
        size, queue = 0, self._queue
        while queue and len(batch) < self.limits.batch_commands:
            command = queue[0]
            body = command.command if type(command) is SessionCommand else encode_batch([command])
            size += 64 + len(body)
            if batch and size > self._batch_bytes_max:
                break
            if type(command) in (Agreement, Revocation, KeyDrop):
                pending.ends_term = True
            batch.append(queue.popleft())
        if batch:
            pending.commands, pending.batch = tuple(batch), encode_batch(batch)
        return pending

    def _send(self, pending: _Pending) -> None:
        if self.now >= self._addresses_at:
            self._addresses_at = self.now + self.timing.beacon_us
            addresses = tuple(self.settings.addresses()[: records.ADDRESSES_MAX])
            self._sender = msgspec.structs.replace(self._sender, addresses=addresses)
            self.members.own_addresses = addresses
        latest_us = max(0, self.clock_us + self.timing.max_clock_skew_us)
        envelope = Envelope(
            self.cluster_id,
            self._sender,
            pending.number,
            self.log.last.index,
            self.log.last.hash,
            max(self.time_us, self.members.earliest_us(latest_us, self.time_us, self.now)),
            latest_us,
            pending.term,
            pending.batch,
            pending.ends_term,
            self._stopping,
            self._lost,
        )
        pending.send_at = self.now + self.timing.beacon_us  # sooner after a failure
        pending.sends += 1
        self._appending = self.last_record
        self.emit(log_events.AppendRecord(records.encode(envelope)))

    def _on_appended(self, event: log_events.Appended) -> None:
        read, self._appending = self._appending, None
        assert read is not None, "nothing was appended"
        if self._lost:
            assert self._pending is not None
            if self._pending.send_at:  # that was the alarm
                raise self._lost_error()
        elif event.number <= read:
            self._on_lost(f"it ended at record {event.number - 1} after record {read} was read")

    def _on_append_failed(self, event: log_events.AppendFailed) -> None:
        self._appending, pending = None, self._pending
        if pending is None:
            return
        pending.send_at = self.now + self.timing.retry_us
        self._on_problem(event.problem)
        if len(pending.batch) > _SMALL_BATCH_BYTES and self.now >= pending.overdue_at:
            # It may be too large for a limit that the log does not report, or for a slow link.
            if self._large_batch_failed:  # the first time, an outage is more likely
                self._batch_bytes_max = len(pending.batch) // 2
            self._large_batch_failed = True
            self._fence(pending)

    def _on_append_refused(self, event: log_events.AppendRefused) -> None:
        pending = self._pending
        if pending is None or not pending.batch:
            self._on_append_failed(log_events.AppendFailed(event.problem))
            return
        self._appending = None
        self._batch_bytes_max = len(pending.batch) - event.excess_bytes
        if self._complaints.allows("too large", self.now):
            self.tell(f"{self.settings.label} has refused a record: {event.problem}", "warning")
        if pending.sends > 1:
            self._fence(pending)
            return
        self._pending = None
        if self.serving and len(pending.commands) > 1:
            self._queue.extendleft(reversed(pending.commands))
            self._reads += pending.reads
            return
        self._announce_at, reason = self.now, "no_leader"
        if len(pending.commands) == 1:
            reason = (
                "invalid_request: The command is too large for the shared log: its batch has "
                f"{len(pending.batch)} bytes, and {event.problem}. Split the command, or raise "
                "that limit."
            )
        self.emit(events.NotAppended(pending.commands, reason[:TEXT_CHARS_MAX]))
        self.emit(events.ReadFailed(pending.reads, "no_leader"))
        # The session's later commands must not leave a gap, so the front starts afresh. With this
        # reason their clients try again here.
        self.emit(events.NotAppended(tuple(self._queue), "overloaded"))
        self._queue.clear()
        self._stop_serving()
        self._maybe_serve()

    def _fence(self, pending: _Pending) -> None:
        """Give up a batch that may still arrive. Rule 3 then answers its clients."""
        self._working_since = None
        self._stop_serving()
        self._number += 1
        self._pending = _Pending(
            self._number, pending.term, pending.overdue_at, ends_term=True, reads=pending.reads
        )

    # --- reading ----------------------------------------------------------------------------------

    def _on_connected(self, event: log_events.Connected) -> None:
        header, label = event.header, self.settings.label
        if header is None:
            raise LogLost(f"{label} does not exist, but this server has read it. {_WAY_BACK}")
        if header.cluster_name != self.cluster_name:
            raise ConfigError(
                f"{label} belongs to the cluster {header.cluster_name!r}, not to "
                f"{self.cluster_name!r}: name another log"
            )
        if self.cluster_id not in (0, header.cluster_id):
            raise LogLost(
                f"{label} is not the log that this server has read. If it was restored or "
                "recovered, start the server with an empty data directory. Otherwise the old log "
                f"is gone. {_WAY_BACK}"
            )
        if not self.cluster_id:
            self.cluster_id = header.cluster_id
            self.emit(events.Born(header.cluster_id))
        if not self.commit:
            self.needs_snapshot = header.restored
            if not header.restored:
                self._add(header.first_entry())
        self._on_warnings(log_events.SettingsChecked(event.warnings))
        self._snapshot = event.snapshot
        self._connected = not self.needs_snapshot
        if self._pending is not None and not self._lost:
            self._pending.send_at = self.now

    def _on_settings(self, event: log_events.SettingsChecked) -> None:
        self._batch_bytes_max = records.BATCH_BYTES_MAX
        self._on_warnings(event)

    def _on_warnings(self, event: log_events.SettingsChecked) -> None:
        for warning in event.warnings:
            if warning not in self.warnings:
                self.tell(warning, "warning")
        self.warnings = event.warnings

    def _on_disconnected(self, event: log_events.Disconnected) -> None:
        self._connected = self.needs_snapshot = False
        self._on_problem(event.problem)

    def _on_records(self, event: log_events.RecordsRead) -> None:
        for record in event.records:
            ahead = record.number - self.last_record
            if self._lost:
                return
            if ahead > 1:
                self.tell(f"needs a snapshot: the log is trimmed up to record {record.number}")
                self.needs_snapshot, self._connected, self._working_since = True, False, None
                self._announce_at = self.now
                self._stop_serving()
                return
            if ahead == 1:
                self._take(record)
            elif not records.is_source(record, self.log.last):
                self._on_lost(f"record {record.number} is not the one that was read before")

    def _on_tail(self, event: log_events.TailRead) -> None:
        for record in event.records:
            envelope = records.decode_envelope_untrusted(record.payload)
            if envelope is not None and envelope.lost and envelope.cluster_id == self.cluster_id:
                self._on_alarm(envelope)

    def _take(self, record: LogRecord) -> None:
        log, term = self.log, self.term
        envelope = records.decode_envelope_untrusted(record.payload)
        if envelope is None or envelope.cluster_id != self.cluster_id:
            if self._complaints.allows("foreign", self.now):
                self.tell(f"skips record {record.number}: this cluster did not write it", "warning")
            self._add(records.entry_of(record, None, log.last, log.last_time_us, term))
            return
        sender, own = envelope.sender, log.position(envelope.read_index)
        if envelope.lost:
            self._on_alarm(envelope)
        if envelope.read_index > log.last_index or (own and own.hash != envelope.read_hash):
            self._on_lost(f"{sender.name} has read an entry {envelope.read_index} that is gone")
            return
        entry = records.entry_of(record, envelope, log.last, log.last_time_us, term)
        self._add(entry)
        if sender.boot == self._sender.boot:
            self._check_clock(record, envelope)
            self._on_own(envelope, entry.index)
            return
        if entry.ballot.term > term:
            self._serve_from = entry.index
            self._stop_serving()
        if sender.node != self.self_id and self.members.heard(envelope, entry.time_us, self.now):
            # It does not know this server either.
            self._announce_at = min(self._announce_at, self.now + self.timing.retry_us)
            self.emit(events.MembersChanged())

    def _check_clock(self, record: LogRecord, envelope: Envelope) -> None:
        skew_us = self.timing.max_clock_skew_us
        possible = envelope.latest_us - 2 * skew_us <= record.time_us <= self.clock_us + skew_us
        if not possible and self._complaints.allows("clock", self.now):
            self.tell("this clock differs from the log service's: set both right (NTP)", "error")

    def _on_own(self, envelope: Envelope, index: int) -> None:
        pending = self._pending
        if pending is None or pending.number != envelope.number:
            return  # a second copy
        self._pending, self.problem, self.signed_off = None, "", envelope.stops
        if len(pending.batch) > _SMALL_BATCH_BYTES:
            self._large_batch_failed = False
        if pending.batch or self._working_since is None:
            self._serve_from = index
        if self._working_since is None:
            self._working_since = self.now
        if pending.reads:
            self.emit(events.ReadReady(pending.reads, index))

    def _add(self, entry: Entry) -> None:
        self.log.append(entry)
        self.log_time.saw(entry.time_us, self.now)
        self.record(EntryRecord(entry))
        self.commit = entry.index
        self._bytes_since_snapshot += len(entry.payload)

    def _on_lost(self, how: str) -> None:
        """The others may have no way to notice: write it into the log, then stop."""
        self._lost, self.problem = how, f"it has lost records: {how}"
        self.tell(f"stops when it has told the others about the log: {self.problem}", "error")
        self._working_since = None
        self._stop_serving()
        self._pending = self._next_record()

    def _on_alarm(self, envelope: Envelope) -> NoReturn:
        self._lost = self._lost or f"{envelope.sender.name} has found that {envelope.lost}"
        raise self._lost_error()

    def _lost_error(self) -> LogLost:
        return LogLost(
            f"{self.settings.label} has lost records that it had acknowledged: {self._lost}. "
            + _WAY_BACK
        )

    # --- the journal and the store ----------------------------------------------------------------

    def _on_persisted(self, event: events.Persisted) -> None:
        self.durability.persisted(event.ticket, self.now)
        self._hand_over_durable()

    def _hand_over_durable(self) -> None:
        if self.durability.durable_index > self.commit_told:
            self.commit_told = self.durability.durable_index
            self.emit(events.Committed(self.commit_told))

    def _on_applied(self, event: events.EntryApplied) -> None:
        self.applied = event.index
        self.log.evict_bodies(event.index)
        self._maybe_serve()

    def _on_store_durable(self, event: events.StoreDurable) -> None:
        self.compact(event.index)

    def _on_installed(self, event: events.Installed) -> None:
        index = event.base.position.index
        self.record(event.base)
        self.snapshot_ticket = self.durability.open_ticket
        self.log.install(event.base)
        self.durability.installed(index)
        self.commit = self.commit_told = self.applied = index
        self.needs_snapshot = False
        self.tell(f"goes on from a snapshot at entry {index}")

    def _on_snapshot_differs(self, event: log_events.SnapshotDiffers) -> None:
        if not self._lost:
            self._on_lost(f"its snapshot lacks a command that {self.server_name} has applied")

    def _is_snapshot_due(self) -> bool:
        """The running server with the lowest id saves them. The next waits twice as long."""
        if self._saving or not self.serving:
            return False
        rank = 1 + sum(each.node < self.self_id for each in self.members.alive(self.time_us))
        limits, last = self.limits, self._snapshot
        entries = (self.applied - (0 if last is None else last.position.index)) // rank
        grown = self._bytes_since_snapshot // rank + entries * _RECORD_BYTES
        if last is not None and 100 * grown < limits.log_growth_percent * last.size_bytes:
            return False
        return entries >= 2 * limits.log_keep_entries or grown >= 2 * limits.log_keep_bytes

    def _on_saved(self, event: log_events.SnapshotSaved) -> None:
        self._saving = False
        if event.head is None:
            self.tell(f"cannot save a snapshot, and tries again: {event.problem}", "warning")
        else:
            self._snapshot = event.head
            self.tell(f"the log has a snapshot at entry {event.head.position.index}")

    # --- what only a cluster with consensus does --------------------------------------------------

    def _on_request(self, event: events.VoteChange | events.TransferLeadership) -> None:
        why = "on a shared log nobody votes or leads: simply start and stop servers"
        self.emit(events.RequestAnswered(event.ticket, False, why))

    def _on_received(self, event: events.Received) -> None:
        if isinstance(event.message, Join) and self._complaints.allows(event.source, self.now):
            name = event.message.server_name
            self.tell(f"{name} cannot join: it was started without --log", "error")


_EVENTS: dict[type, Callable[[Relay, Any], None]] = {
    events.Submit: Relay._on_submit,
    events.Read: Relay._on_read,
    events.Tick: Relay._on_tick,
    events.AppendNoop: Relay._on_append_noop,
    events.TimeReached: Relay._on_time,
    events.EndTurn: Relay._on_end_turn,
    events.Persisted: Relay._on_persisted,
    events.EntryApplied: Relay._on_applied,
    events.StoreDurable: Relay._on_store_durable,
    events.Installed: Relay._on_installed,
    events.VoteChange: Relay._on_request,
    events.TransferLeadership: Relay._on_request,
    events.Received: Relay._on_received,
    log_events.Connected: Relay._on_connected,
    log_events.SettingsChecked: Relay._on_settings,
    log_events.Disconnected: Relay._on_disconnected,
    log_events.RecordsRead: Relay._on_records,
    log_events.TailRead: Relay._on_tail,
    log_events.Appended: Relay._on_appended,
    log_events.AppendFailed: Relay._on_append_failed,
    log_events.AppendRefused: Relay._on_append_refused,
    log_events.SnapshotSaved: Relay._on_saved,
    log_events.SnapshotDiffers: Relay._on_snapshot_differs,
    log_events.SignOff: Relay._on_sign_off,
}
"""The other events concern consensus."""
