"""Tells whether a gap in a follower's log is the multicast's fault, and whether that recurs."""

from collections.abc import Sequence

from attrs import define

from distinv.config import Timing
from distinv.entry import NO_BALLOT, Ballot, NodeId
from distinv.wire.messages import Append, AppendMismatch

MISSES_MAX = 4
"""Number of misses that need no warning. A crashed relay causes two before it counts as down."""
_FORGIVING_MESSAGES = 20
"""Misses are forgotten after this many messages and `Timing.alarm_us` without another.

Time alone would acquit a multicast that loses every message of a quiet shop.
"""


@define
class _Recipient:
    ballot: Ballot = NO_BALLOT
    entrusted: range = range(0)
    """Indexes of the latest consecutive entries that were left to the strategy."""
    was_down: bool = False
    """Whether the peer was down while it should have received these entries."""
    misses: int = 0
    missed_at: int = 0
    messages_since_miss: int = 0


class MissedEntries:
    def __init__(self, timing: Timing) -> None:
        self._timing = timing
        self._recipients: dict[NodeId, _Recipient] = {}

    def on_sent(self, peers: Sequence[NodeId], message: Append) -> None:
        first = message.previous.index + 1
        stop = first + len(message.entries)
        for peer in peers:
            recipient = self._recipients.get(peer)
            if recipient is None:
                recipient = self._recipients[peer] = _Recipient()
            # Entries 8 and 9 extend a range of 5 to 7. After a gap or under a new ballot, the range
            # starts again.
            if recipient.entrusted.stop == first and recipient.ballot == message.ballot:
                recipient.entrusted = range(recipient.entrusted.start, stop)
            else:
                recipient.ballot = message.ballot
                recipient.entrusted = range(first, stop)
                recipient.was_down = False
            recipient.messages_since_miss += 1

    def on_down(self, peer: NodeId) -> None:
        if peer in self._recipients:
            self._recipients[peer].was_down = True

    def on_mismatch(self, peer: NodeId, mismatch: AppendMismatch, now: int) -> bool:
        """Return whether the first entry that the peer lacks was left to the strategy."""
        recipient = self._recipients.get(peer)
        if recipient is None or mismatch.ballot != recipient.ballot:
            return False
        was_entrusted = mismatch.matches + 1 in recipient.entrusted
        recipient.entrusted = range(0)  # The core now resends all of these entries.
        if not was_entrusted:
            return False
        is_long_ago = now - recipient.missed_at > self._timing.alarm_us
        if is_long_ago and recipient.messages_since_miss > _FORGIVING_MESSAGES:
            recipient.misses = 0
        # A peer that was down would have missed the entries with any strategy.
        if not recipient.was_down:
            recipient.misses += 1
            recipient.missed_at = now
            recipient.messages_since_miss = 0
        return True

    def misses_of(self, peer: NodeId) -> int:
        """Return how often the strategy has recently failed to reach a running peer."""
        return self._recipients[peer].misses

    def forget(self, peer: NodeId) -> None:
        """Start again after a link reset, which may lose messages with any strategy."""
        self._recipients.pop(peer, None)
