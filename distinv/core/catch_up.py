"""Finds out which entries a lagging follower lacks, and sends them to it.

The leader probes the follower with an empty `Append`. It then sends the missing entries in chunks,
or tells the follower to fetch a snapshot. Once the follower has been sent the whole log, it gets
new entries from `pacing.py` again. `progress.Mode` names these states.

Invariant: neither a timer nor an acknowledgement resends a backlog that the link is still
delivering. The link repairs its own losses or reports a reset, and a second copy could only wait
behind the first.
"""

from collections.abc import Mapping

from attrs import frozen

from distinv.core.events import SendEntries
from distinv.core.progress import FollowerProgress, Mode
from distinv.core.reads import ReadRounds
from distinv.core.replica import Replica
from distinv.entry import Ballot, NodeId
from distinv.wire.messages import Append, AppendAck, AppendMismatch, SnapshotNeeded


@frozen
class CatchUp:
    """Brings one leader's lagging followers up to date."""

    _node: Replica
    _ballot: Ballot
    _peers: Mapping[NodeId, FollowerProgress]
    _reads: ReadRounds

    def on_append_ack(self, source: NodeId, progress: FollowerProgress, ack: AppendAck) -> None:
        """Continue a catch-up if the follower answers a probe, or has more than was sent to it."""
        # During a catch-up, the current chunk begins after `progress.sent`, so only a higher
        # acknowledgement shows progress. A streaming follower gets its entries from `pacing.py`.
        is_ahead_of_catch_up = progress.mode is Mode.CATCH_UP and ack.verified > progress.sent
        if progress.mode is not Mode.PROBE and not is_ahead_of_catch_up:
            return
        node = self._node
        if ack.verified < node.log.last_index and node.is_delivering(source, node.now):
            # The backlog may hold the next entries. A probe arrives after it, and finds the rest.
            if is_ahead_of_catch_up:
                progress.enter(Mode.PROBE, node.now)
                self._send_probe(source, progress)
            return
        progress.sent = ack.verified
        self._send_missing(source, progress)

    def probe(self, peer: NodeId, progress: FollowerProgress) -> None:
        """Send an empty `Append` to find out how much of the log a responsive follower has."""
        node = self._node
        if node.now - progress.probed_at >= node.timing.retry_us:
            self._send_probe(peer, progress)

    def _send_probe(self, peer: NodeId, progress: FollowerProgress) -> None:
        node = self._node
        progress.probed_at = node.now
        node.send(peer, Append(self._ballot, node.log.last, (), node.commit, self._reads.round))

    def check_stall(self, peer: NodeId, progress: FollowerProgress) -> None:
        """Probe a follower that responds to heartbeats but acknowledges no new entries, which
        suggests message loss.
        """
        node = self._node
        stall_us = node.with_writes_us(node.timing.pull_stall_us, 2)
        since = node.now - stall_us
        if progress.progressed_at <= since and not node.is_delivering(peer, since):
            progress.progressed_at = node.now
            # Keep `streams_since`: a follower that is missing only a few entries still counts as
            # keeping up.
            progress.mode = Mode.PROBE
            self.probe(peer, progress)

    def on_mismatch(self, source: NodeId, message: AppendMismatch) -> None:
        progress = self._peers.get(source)
        if progress is None or message.ballot != self._ballot:
            return
        progress.last_heard = self._node.now
        if message.matches >= message.previous_index:
            # The follower has committed a different entry at this index, so the histories conflict.
            # Probing again immediately would loop forever.
            progress.enter(Mode.PROBE, self._node.now)
            progress.probed_at = self._node.now
            return
        if progress.mode is Mode.CATCH_UP and message.previous_index != progress.sent:
            return  # This responds to a message sent before the catch-up began.
        before_covered = progress.sent < message.previous_index <= progress.covered
        if progress.mode is Mode.STREAM and before_covered:
            return  # The rejected message was sent before the missing entries were resent.
        matches = min(message.matches, message.previous_index, self._node.log.last_index)
        if matches < self._node.log.base.index:
            self._send_snapshot_needed(source, progress)
            return
        progress.sent = max(progress.verified, matches)
        self._send_missing(source, progress)

    def send_after(self, peer: NodeId, index: int) -> None:
        """Send the missing entries to a follower whose log is known to end at `index`."""
        progress = self._peers[peer]
        progress.sent = index
        self._send_missing(peer, progress)

    def _send_snapshot_needed(self, peer: NodeId, progress: FollowerProgress) -> None:
        """Notify the follower that it needs a snapshot because its missing entries were compacted,
        and probe it again later.
        """
        node = self._node
        progress.enter(Mode.PROBE, node.now)
        progress.probed_at = node.now
        node.send(peer, SnapshotNeeded(self._ballot, node.log.base.index))

    def _send_missing(self, peer: NodeId, progress: FollowerProgress) -> None:
        """Send the entries after `progress.sent`: all of them if there are few, otherwise one
        chunk.
        """
        node, log = self._node, self._node.log
        previous = log.position(progress.sent)
        if previous is None:
            # The entries that the follower needs next have been compacted.
            self._send_snapshot_needed(peer, progress)
            return
        if progress.sent == log.last_index:
            progress.enter(Mode.STREAM, node.now)
            return
        progress.progressed_at = node.now
        rest = log.last_index - progress.sent
        if rest <= node.limits.append_window_entries:
            entries = log.bodies(progress.sent + 1, log.last_index, node.limits.pull_bytes)
            # If the rest is in memory and fits in one message, the follower can stream at once.
            # Otherwise, the driver reads and sends a chunk.
            if entries is not None and len(entries) == rest:
                message = Append(
                    self._ballot, previous, tuple(entries), node.commit, self._reads.round
                )
                node.send(peer, message)
                progress.covered = log.last_index
                # The link is FIFO, so later batches arrive after this message.
                progress.enter(Mode.STREAM, node.now)
                return
        progress.enter(Mode.CATCH_UP, node.now)
        last = min(log.last_index, progress.sent + node.limits.append_window_entries)
        node.emit(SendEntries(peer, self._ballot, previous, last, False))

    def on_link_lost(self, peer: NodeId) -> None:
        """Reset the peer's progress, so that it is probed as soon as it responds."""
        progress = self._peers.get(peer)
        if progress is not None:
            progress.enter(Mode.PROBE, self._node.now)
            progress.probed_at = -1_000_000_000
            progress.abstains = None
            progress.verified = 0  # The peer may now hold less than before.

    def on_multicast_ended(self, peer: NodeId) -> None:
        """Send an empty `Append` over the link, so that the follower reports a gap at once."""
        node, progress = self._node, self._peers.get(peer)
        if progress is not None and progress.mode is Mode.STREAM:
            node.send(peer, Append(self._ballot, node.log.last, (), node.commit, self._reads.round))
