"""Hold the log for servers that are catching up.

A server that installs a snapshot needs every entry after it. If those were compacted while it
fetched and checked the snapshot, it would have to start again, and a busy cluster would never let
it finish. Every server holds its own log, because any of them may be the leader by then.

Invariants:

1. No entry that a lagging server needs is compacted while that server keeps reporting.
2. The held entries take at most `Limits.log_hold_bytes`, and never more than the disk has left.
   This outranks invariant 1, because a stuck server must not fill the disks of the others.
"""

from typing import NamedTuple

from distinv.entry import NodeId
from distinv.server.context import Context

_ENTRY_OVERHEAD_BYTES = 600
"""Disk space of an entry beyond its payload. Each write fills whole sectors of 512 bytes."""


class _Hold(NamedTuple):
    applied: int
    """The lagging server needs the entries after this index."""
    expires_at: int


class Retention:
    def __init__(self, context: Context) -> None:
        self._context = context
        self._holds: dict[NodeId, _Hold] = {}

    def on_progress(self, peer: NodeId, applied: int, now: int) -> None:
        """Record how far another server has applied the log."""
        context = self._context
        self._holds.pop(peer, None)
        if not context.node.owns_log:
            return  # The server reads the shared log instead.
        if applied >= self._normal_limit():
            # An ordinary compaction keeps all the entries that this server still needs.
            return
        if len(self._holds) >= context.limits.servers_max:
            del self._holds[next(iter(self._holds))]
        self._holds[peer] = _Hold(applied, now + context.timing.link_idle_us)

    def compaction_limit(self, snapshot_index: int | None, now: int) -> int:
        """Return the highest index that may be compacted.

        `snapshot_index` is the end of the snapshot that this server is sending, if any.
        """
        needed = [hold.applied for hold in self._holds.values() if now < hold.expires_at]
        if snapshot_index is not None:
            needed.append(snapshot_index)
        normal_limit = self._normal_limit()
        # A server that is behind the base will get a snapshot, which may end at any later entry.
        held_limit = max(min(needed, default=normal_limit), self._context.node.log.base.index)
        if held_limit >= normal_limit:
            return normal_limit
        held_bytes = self._disk_bytes(held_limit, normal_limit)
        if held_bytes <= self._allowed_bytes():
            return held_limit
        self._context.log(
            f"released {held_bytes / 1e6:,.0f} MB of the log that a lagging server still needs, so "
            "that server must fetch a new snapshot. If this recurs, free disk space on this "
            "server or raise its limit log_hold_bytes",
            "warning",
        )
        return normal_limit

    def _normal_limit(self) -> int:
        limits = self._context.limits
        log = self._context.node.log
        return log.compactable_index(limits.log_keep_entries, limits.log_keep_bytes)

    def _disk_bytes(self, after: int, last: int) -> int:
        """Estimate the disk space of the entries after `after`, up to `last`."""
        log = self._context.node.log
        # The log may no longer know the size of its first entry, so that one is left out.
        payload_bytes = log.bytes_after(after + 1) - log.bytes_after(last)
        return payload_bytes + (last - after) * _ENTRY_OVERHEAD_BYTES

    def _allowed_bytes(self) -> int:
        context = self._context
        if context.disk is None:
            return context.limits.log_hold_bytes
        return min(context.limits.log_hold_bytes, context.disk.free_bytes)
