"""Lets a server leave its cluster permanently.

The server repeats its request until the leader sends `Removed`, and may stop only then. `Removed`
means that a majority of the remaining voters knows about the change. Until then, those voters may
need this server in order to learn of the change (`core/reconfiguration.py`).
"""

from distinv.config import Timing
from distinv.core import events
from distinv.core.sequencer import Sequencer
from distinv.entry import NodeId
from distinv.server.admin.requests import RETRY_REASONS, UNKNOWN
from distinv.wire.messages import AdminRequest

LEAVE_REQUEST_ID = -1
"""Request id that the leader uses when it asks to leave. It cannot clash with a client's request
ids, which start at 1.
"""


class Leaving:
    """State of a departure, from the first request until the leader sends `Removed`."""

    def __init__(self, node: Sequencer, timing: Timing) -> None:
        self._node = node
        self._timing = timing
        self.next_check_at: int | None = None
        self._asked_leader: NodeId | None = None
        """The leader to which the request to leave was last sent, or None."""
        self._retry_at = 0
        self.asked = False
        """Whether this server has ever asked to leave. A request that was sent may take effect even
        after it is canceled.
        """
        self.done = False
        """Whether this server has left the cluster and may stop."""
        self.rejection = ""
        """The leader's reason for rejecting the request."""

    def begin(self, now: int) -> None:
        self.rejection = ""
        if self._node.bootstrap is not None:
            self.done = True  # There is no cluster to leave.
        else:
            self.next_check_at, self._asked_leader = now, None

    def give_up(self) -> None:
        """Stop requesting to leave. A request that was already sent may still take effect."""
        self.next_check_at = None

    def on_deadline(self, now: int) -> tuple[NodeId, AdminRequest] | events.VoteChange | None:
        """Return the request for the leader, or the event for the local core, if one is due."""
        if self.next_check_at is None or now < self.next_check_at:
            return None
        self.next_check_at = now + self._timing.heartbeat_us
        node = self._node
        # A new leader is asked at once, but the same leader only after its time to answer is up.
        if node.leader is None or (node.leader == self._asked_leader and now < self._retry_at):
            return None
        self._asked_leader, self._retry_at = node.leader, now + self._timing.admin_timeout_us
        self.asked = True
        if node.leader == node.self_id:
            return events.VoteChange(LEAVE_REQUEST_ID, node.self_id, False, stop=True)
        return node.leader, AdminRequest(0, "leave", node.self_id, confirmed=True)

    def on_removed(self, source: NodeId) -> None:
        if source == self._node.leader:
            self.next_check_at, self.done = None, True

    def on_rejected(self, reason: str, detail: str) -> None:
        """Handle a rejection. Unless it is temporary, the server stays in the cluster."""
        if self.next_check_at is None:
            return
        # If the leader does not know this server yet, it will discover it from this server's
        # beacons.
        if reason in RETRY_REASONS or reason == UNKNOWN:
            # Retry at the next check, because leadership may change again within
            # `admin_timeout_us`.
            self._asked_leader = None
        else:
            self.next_check_at, self.rejection = None, detail
