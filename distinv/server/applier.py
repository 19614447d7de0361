"""Apply committed entries to the store, and wake the components that wait for them.

Applying entries in bulk is cheaper, so an idle follower applies them only once per heartbeat.
Invariants:

1. No response relies on the commit index. A linearizable read, a read with `min_seq`, a barrier and
   a new leader all wait for the store to reach their position. A local read, a watch, a snapshot
   and the status report the store position that they were taken from.
2. Only a follower that has a leader defers applying, and only while it has no pending command,
   read, watcher or commit check.
3. Deferral ends one heartbeat after the last apply, even if nothing arrives: while entries are
   waiting, `Engine.deadline` is no later than `defer_until`.
4. Deferral ends earlier under heavy load, so that applying never pauses a follower for long.
5. Entries are applied in one batch only if no command awaits its result. A batch ends with any
   entry after which the server must act, so every server samples its state after the same entries.
"""

from __future__ import annotations

from distinv.core import events
from distinv.core.follower import Follower
from distinv.core.leader import Leader
from distinv.entry import Entry, SnapshotHead
from distinv.server.admin.control import Control
from distinv.server.clients.handler import ClientHandler
from distinv.server.clients.watchers import Watchers
from distinv.server.context import Context
from distinv.server.log.cluster_settings import follow_limits
from distinv.server.store.comparison import Comparison
from distinv.server.store.machine import Machine
from distinv.storage.api import BaseRecord
from distinv.wire.messages import SAMPLES_MAX

_DEFERRED_BYTES = 12 << 10
"""Size of the waiting entries at which a follower stops deferring, about 150 orders.

A follower that is applying entries acknowledges no new ones, so a larger bulk would stall commits.
"""
_ENTRIES_PER_SAMPLE = 64
"""Interval between samples of the state while the log has no time, because the clocks disagree."""
_BATCH_BYTES = 4 << 10
"""Size of the entries that are applied without returning to the driver, about a millisecond."""


class Applier:
    def __init__(
        self, context: Context, client_handler: ClientHandler, control: Control, watchers: Watchers
    ) -> None:
        self._context = context
        self._client_handler = client_handler
        self._control = control
        self._maintenance = control.maintenance
        self._watchers = watchers
        self._is_validated = context.node.owns_log
        self.comparison = Comparison()
        self.alone_with: int | None = None
        """Number of other servers if none of them can apply the log, and otherwise None."""
        self.is_paused = False
        self.commit = context.node.applied
        """Index of the last entry that can be applied (committed and locally durable)."""
        self.waiting = False
        """Whether committed entries are waiting to be applied."""
        self.defer_until = 0
        """Time until which applying entries may be postponed, or 0 if they must be applied now."""
        self.has_readers_until = 0
        """Time until which the server expects more queries. Each query from a client extends this
        time.
        """
        follow_limits(context)

    def on_committed(self, effect: events.Committed, now: int) -> None:
        self.commit = max(self.commit, effect.index)
        self.waiting = self._context.machine.position.index < self.commit and not self.is_paused

    def resume(self) -> None:
        """Continue to apply entries, unless invariant 1 or 6 in `repair.py` forbids it."""
        self.is_paused = not self._context.node.has_store or self._maintenance.is_purging()
        self.waiting = self._context.machine.position.index < self.commit and not self.is_paused

    def _is_only_copy(self, entry: Entry) -> bool:
        """Return whether the entry is new, and no other server can apply it."""
        node = self._context.node
        is_sole_voter = len(node.voters) == 1 and not node.withdrawn
        return (
            is_sole_voter
            and isinstance(node.role, Leader)
            and entry.ballot == node.role.ballot
            and len(node.role.followers) == self.alone_with
        )

    def defers(self, now: int) -> bool:
        """Return whether the driver should leave committed entries unapplied in this turn."""
        node, client_handler = self._context.node, self._client_handler
        return (
            self.has_readers_until <= now < self.defer_until
            and type(node.role) is Follower
            and node.leader is not None
            and not (
                client_handler.pending
                or client_handler.reads.linearizable
                or client_handler.reads.behind
            )
            and not (self._watchers.waiting or self._control.commits.waiting)
            and node.log.bytes_after(node.applied) < _DEFERRED_BYTES
        )

    def apply_next(self, now: int, most: int) -> int:
        """Apply a batch of at most `most` entries, and return their number."""
        context, machine = self._context, self._context.machine
        client_handler, control = self._client_handler, self._control
        pending, before = client_handler.pending > 0, machine.position.index
        has_waiters = pending or client_handler.in_log or control.admin.pending_revocations
        last = before + (1 if has_waiters or not context.node.has_client_data else most)
        settings, chosen = machine.cluster_settings, machine.chosen_limits
        rejections, interval_us = machine.damage_rejections, context.timing.compare_us
        interval, index, size = machine.time_us // interval_us, before, 0
        while True:
            index += 1
            entry = context.node.log.body(index) or context.read_log(index, index, 1)[0]
            is_only_copy = self.alone_with is not None and self._is_only_copy(entry)
            applied = machine.apply(
                entry,
                build_results=pending,
                reject_damaged=is_only_copy,
                validated=self._is_validated,
            )
            size += len(entry.payload)
            if entry.time_us:
                is_sampled = entry.time_us // interval_us != interval
            else:
                is_sampled = index % _ENTRIES_PER_SAMPLE == 0
            is_full = index >= last or index >= self.commit or size >= _BATCH_BYTES
            if is_full or is_sampled or is_only_copy or not machine.was_routine:
                break
        if machine.cluster_settings is not settings or machine.chosen_limits is not chosen:
            follow_limits(context)
        if machine.damage_rejections != rejections:
            self._maintenance.purge(index)
            self.is_paused = True
        if machine.dropped_keys is not control.keys.dropped:
            control.keys.enforce(machine.dropped_keys)
        if machine.plugins is not control.plugins.chosen:
            if machine.plugins != control.plugins.chosen:
                control.switches.on_applied()
            control.plugins.follow(machine.plugins, now)
        if pending or client_handler.in_log:
            client_handler.on_applied(applied)
        if control.admin.pending_revocations:
            control.admin.on_applied()
        self.waiting = index < self.commit and not self.is_paused
        self.defer_until = 0 if self.waiting else now + context.timing.heartbeat_us
        if not context.node.has_client_data and machine.has_client_data:
            context.node.mark_used()
        context.step(events.EntryApplied(index), now)
        if self._watchers.waiting:
            self._watchers.on_applied()
        if control.commits.waiting:
            control.commits.on_applied()
        if machine.checkpoint_due:
            self._maintenance.has_work = True
        if client_handler.reads.linearizable or client_handler.reads.behind:
            client_handler.reads.serve()
        if is_sampled and context.node.log.last_time_us - entry.time_us < SAMPLES_MAX * interval_us:
            self.comparison.sample(machine)
        return index - before

    def use(self, machine: Machine) -> None:
        """Switch to another machine, and forget everything that came from the old one."""
        self._context.machine = machine
        self.comparison.samples.clear()
        self._maintenance.sender.forget()
        self._client_handler.on_installed()
        self.resume()

    def on_reopened(self, machine: Machine, now: int) -> None:
        """Switch to `machine`, whose position is in the log, and apply the later entries again."""
        self.use(machine)
        self._control.keys.enforce(machine.dropped_keys)
        follow_limits(self._context)
        self._context.step(events.EntryApplied(machine.position.index), now)
        self._control.plugins.follow(machine.plugins, now)
        self._maintenance.has_work = True

    def on_installed(self, machine: Machine, head: SnapshotHead, now: int) -> None:
        """Switch to `machine`, which was opened on a received snapshot."""
        index = head.position.index
        self._context.machine, self.commit = machine, max(self.commit, index)
        self._control.keys.enforce(machine.dropped_keys)
        follow_limits(self._context)
        base = BaseRecord(
            head.position, head.time_us, head.voters_index, head.voters_ballot, head.voters
        )
        if index > self._context.node.commit:
            self._context.step(events.Installed(base, machine.has_client_data), now)
        else:
            self._context.step(events.EntryApplied(index), now)
        self._control.plugins.follow(machine.plugins, now)
        self.use(machine)
        self._watchers.on_applied()
        self._maintenance.has_work = True
        self._maintenance.fetch.installed()
