"""Whether commits really happen. Heartbeats and reads can go on while nothing commits.

A check succeeds when this server applies an entry that was committed after the check arrived. If
nobody writes, the leader appends a no-op: it changes no stock, takes no seq and needs no session.
"""

from __future__ import annotations

from distinv.core import events
from distinv.entry import NodeId
from distinv.server.context import Context
from distinv.server.front import Front
from distinv.wire.messages import Answer, NoopRequest, QueryFailed

NOOP_REQUESTS_SINCE = 3
"""The protocol since which a follower can ask its leader for a no-op."""


class CommitChecks:
    def __init__(self, context: Context, front: Front) -> None:
        self._context = context
        self._front = front
        self.waiting: dict[tuple[NodeId, int], None] = {}
        """Clients, and the numbers of their requests: the next entry answers them."""
        self.stalled_us = 0
        """How long this server has waited in vain to apply an entry, as of the last `monitor`."""
        self.leader_last_index = 0
        """By the leader's last heartbeat."""
        self._applied = -1
        self._expected_since: int | None = None
        self._check_at = 0

    def on_request(self, client: NodeId, number: int) -> None:
        """A client asks. The barrier keeps a lagging server from counting old entries."""
        self._front.reads.after_barrier(client, number, lambda: self._wait(client, number))

    def _wait(self, client: NodeId, number: int) -> None:
        context = self._context
        if len(self.waiting) >= context.limits.pending_reads:
            del self.waiting[next(iter(self.waiting))]  # a client that still waits asks again
        if self._request_entry(context.node.now):
            self.waiting[client, number] = None
            return
        reason = "no_leader" if context.node.leader is None else "invalid_request"
        detail = "The leader's release cannot check commits: upgrade it."
        self._front.outbox.append((client, QueryFailed(number, reason, detail, 0, None)))

    def on_applied(self) -> None:
        self._front.outbox += [(client, Answer(number, b"")) for client, number in self.waiting]
        self.waiting.clear()

    def monitor(self, now: int) -> None:
        """Update `stalled_us`, and check an idle log now and then. Call it about once a second."""
        node, interval_us = self._context.node, self._context.timing.commit_check_us
        if node.applied != self._applied:
            self._applied, self._expected_since = node.applied, None
            self._check_at = now + interval_us
        follows = node.leader not in (None, node.self_id)
        expected = max(node.log.last_index, self.leader_last_index if follows else 0) > node.applied
        if now >= self._check_at:
            self._check_at = now + interval_us
            expected |= self._request_entry(now)
        if expected and self._expected_since is None:
            self._expected_since = now
        self.stalled_us = 0 if self._expected_since is None else now - self._expected_since

    def _request_entry(self, now: int) -> bool:
        """Make sure that another entry is on its way. False if nobody can be asked for one."""
        context, node = self._context, self._context.node
        if node.leader is None:
            return False
        if node.leader == node.self_id:
            context.step(events.AppendNoop(), now)
        elif context.endpoint.protocol_of(node.leader) >= NOOP_REQUESTS_SINCE:
            context.send(node.leader, NoopRequest(), now)
        else:
            return False
        return True
