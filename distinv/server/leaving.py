"""A server gives up its vote for good: it asks the leader until nobody needs it any more.

It may stop only when the leader has sent `Dismissed`: then a majority of the remaining voters knows
of the change. Until then one of them may need this server to find that out (`core/changes.py`).
"""

from __future__ import annotations

from distinv.config import Timing
from distinv.core import events
from distinv.core.sequencer import Sequencer
from distinv.entry import NodeId
from distinv.server.admin import ASK_AGAIN, UNKNOWN
from distinv.wire.messages import AdminRequest

TICKET = -1
"""Of a leader's request to itself. Those of clients are counted from 1."""


class Leaving:
    """From the request to the leader's `Dismissed`."""

    def __init__(self, node: Sequencer, timing: Timing) -> None:
        self._node = node
        self._timing = timing
        self.look_at: int | None = None
        self._asked: NodeId | None = None
        """The leader that works on it, until `_patience`."""
        self._patience = 0
        self.asked = False
        """A leader was asked once: even if this server gives up, its vote may go."""
        self.done = False
        """It belongs to the cluster no more, and may stop."""
        self.refusal = ""
        """Why the leader will not let it go."""

    def begin(self, now: int) -> None:
        self.refusal = ""
        if self._node.birth is not None:
            self.done = True  # there is no cluster to leave
        else:
            self.look_at, self._asked = now, None

    def give_up(self) -> None:
        """Stay after all, as far as that has not been decided."""
        self.look_at = None

    def on_deadline(self, now: int) -> tuple[NodeId, AdminRequest] | events.VoteChange | None:
        """Whom to ask, or what to tell the own core, if it is time."""
        if self.look_at is None or now < self.look_at:
            return None
        self.look_at = now + self._timing.heartbeat_us
        node = self._node
        if node.leader is None or (node.leader == self._asked and now < self._patience):
            return None
        self._asked, self._patience = node.leader, now + self._timing.order_us
        self.asked = True
        if node.leader == node.self_id:
            return events.VoteChange(TICKET, node.self_id, False, stop=True)
        return node.leader, AdminRequest(0, "leave", node.self_id, confirmed=True)

    def on_dismissed(self, source: NodeId) -> None:
        if source == self._node.leader:
            self.look_at, self.done = None, True

    def on_refused(self, reason: str, detail: str) -> None:
        """Anything but "later" means that it stays."""
        if self.look_at is None:
            return
        if reason in ASK_AGAIN or reason == UNKNOWN:  # it will know this server by its beacon
            self._asked = None  # at the next look: in `order_us` somebody else may lead again
        else:
            self.look_at, self.refusal = None, detail
