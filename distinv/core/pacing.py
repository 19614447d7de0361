"""Sends new entries at once to the followers that complete a quorum, and in batches to the others.

A follower spends more time on waking up, syncing and acknowledging than on a small entry itself.
Only the fastest followers are needed for a commit, so the others can handle many entries together.

Time is divided into periods of `Timing.append_hold_us`. The first entry of a period goes to all
followers. Those that acknowledge it first get the remaining entries of the period immediately, and
the entries are held back from the rest. This happens only if the previous period was busy.

A busy leader also collects new commands until its last entry is committed, so that many clients
share one entry, one datagram and one sync. It waits for at most an eighth of a period.

Invariants:

1. A streaming follower is sent every entry, in order, at most `append_hold_us` after it is
   appended. If a held entry is not committed within a quarter of that time, a fast follower has
   failed or slowed down. The period then ends early, and the next one chooses again.
2. Only entries with commands are held back, and none while a follower waits for a read index or
   leadership is being transferred. Nothing is held back from a multicast strategy, which sends one
   stream to all followers.
3. A leader that stops sends everything first, because a learner may have the only other copy.

Safety does not depend on this module, because the network may delay any message in the same way.
"""

from collections.abc import Mapping

from distinv.core.events import MulticastMessage
from distinv.core.progress import FollowerProgress, Mode
from distinv.core.quorum import is_quorum
from distinv.core.replica import Replica
from distinv.entry import Entry, EntryKind, NodeId
from distinv.wire.messages import Append

_BUSY_ENTRIES = 4
"""Number of entries that make a period busy. With fewer, a batch would save next to nothing."""
_PATIENCE_DIVISOR = 4
_COLLECTING_DIVISOR = 8


class Pacer:
    """Sends one leader's new entries to its streaming followers."""

    def __init__(self, node: Replica, peers: Mapping[NodeId, FollowerProgress]) -> None:
        self._node = node
        self._peers = peers
        self._period_ends_at = 0
        self._first_index = node.log.last_index
        """Index of the first entry of the period."""
        self._was_busy = False
        self.collect_until = 0
        """Time until which new commands wait for the commit of the last entry."""
        self._spare: list[NodeId] = []
        """The followers from which `_held` is held back."""
        self._held: list[tuple[int, Append]] = []
        """The messages that are held back, each with the time of its entry."""
        self._held_bytes = 0
        self.check_at: int | None = None
        """Time at which to call `on_time`, or None if nothing is held back."""

    def send(self, message: Append) -> None:
        """Send the `Append` of one new entry."""
        node = self._node
        (entry,) = message.entries
        if node.now >= self._period_ends_at or not self._may_hold(entry):
            # This entry starts a new period, and goes to all followers.
            self.release()
            # A period that was followed by a whole period of silence says nothing about the load.
            is_recent = node.now < self._period_ends_at + node.timing.append_hold_us
            self._was_busy = is_recent and (entry.index - self._first_index) >= _BUSY_ENTRIES
            self._period_ends_at = node.now + node.timing.append_hold_us
            self._first_index = entry.index
        elif self._was_busy and not self._held and node.commit >= self._first_index:
            # The period's first entry is committed, which shows who the fastest followers are. The
            # others are spare: the quorum does not need them, so their entries can wait.
            self._spare = self._not_needed()
        if self._was_busy:
            self.collect_until = node.now + node.timing.append_hold_us // _COLLECTING_DIVISOR
        if self._spare:
            if not self._held:
                self.check_at = node.now + node.timing.append_hold_us // _PATIENCE_DIVISOR
                node.on_earlier_deadline()
            self._held.append((node.now, message))
            self._held_bytes += len(entry.payload)
        self._multicast(message, to_spare=False)

    def on_time(self) -> None:
        """End the period if the held entries are too old, or if a commit is overdue."""
        node, hold_us = self._node, self._node.timing.append_hold_us
        waiting = (at for at, each in self._held if each.previous.index >= node.commit)
        overdue_at = next(waiting, node.now) + hold_us // _PATIENCE_DIVISOR
        self.check_at = min(overdue_at, self._held[0][0] + hold_us)
        if node.now >= self.check_at:
            self.release()
            self._period_ends_at = min(self._period_ends_at, node.now)

    def release(self) -> None:
        """Send the entries that are held back, in one message."""
        if self._held:
            first, last = self._held[0][1], self._held[-1][1]
            entries = tuple([each.entries[0] for _, each in self._held])
            message = Append(first.ballot, first.previous, entries, self._node.commit, last.round)
            self._multicast(message, to_spare=True)
            self._spare, self._held, self._held_bytes, self.check_at = [], [], 0, None

    def _may_hold(self, entry: Entry) -> bool:
        node, size = self._node, self._held_bytes + len(entry.payload)
        fits = entry.kind == EntryKind.COMMANDS and size <= node.limits.pull_bytes
        return fits and not node.multicast

    def _not_needed(self) -> list[NodeId]:
        """Return the followers that are left once the fastest ones have completed a quorum."""
        node, peers = self._node, self._peers
        rest = sorted(peers, key=lambda peer: (peers[peer].verified, -peers[peer].verified_at))
        needed = [node.self_id]
        while rest and not is_quorum(node.sets, needed):
            needed.append(rest.pop())
        return rest

    def _multicast(self, message: Append, *, to_spare: bool) -> None:
        """Send to the streaming followers: only the spare ones if `to_spare`, else the others."""
        receivers = [
            peer
            for peer, each in self._peers.items()
            if each.mode is Mode.STREAM and (peer in self._spare) == to_spare
        ]
        if receivers:
            self._node.emit(MulticastMessage(tuple(receivers), message))
