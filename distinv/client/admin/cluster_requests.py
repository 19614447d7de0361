"""Requests about the cluster itself: closing a session, polling every server, and backups."""

from collections.abc import Callable
from typing import TypeAlias

from attrs import define, field

from distinv.client.context import Context
from distinv.client.retries import grace_us
from distinv.client.routing.servers import Server
from distinv.config import Limits, Timing
from distinv.entry import NodeId
from distinv.errors import DistinvError, PermissionDenied
from distinv.wire.codec import encode
from distinv.wire.endpoint import Endpoint
from distinv.wire.messages import (
    AdminRequest,
    Answer,
    EndSession,
    KeyAnswer,
    KeyRequest,
    Query,
    QueryFailed,
    RequestNotAppended,
    SessionEnded,
    SnapshotPart,
    SnapshotPull,
    StatusReply,
    StatusRequest,
)

PollRequest: TypeAlias = StatusRequest | AdminRequest | KeyRequest | Query
PollReply: TypeAlias = StatusReply | KeyAnswer | Answer | QueryFailed


@define(eq=False)
class SessionClose:
    """A request to close one session. It is idempotent, so it is resent until confirmed."""

    deadline: int
    session: int
    closer: SessionCloser
    id: int = 0

    def expire(self, now: int) -> None:
        self.closer.give_up(self)


class SessionCloser:
    """Pending requests to close other clients' sessions through the log.

    Closing a session settles the outcome of its undecided commands.
    """

    def __init__(self, context: Context, unavailable: Callable[[str], DistinvError]) -> None:
        self._calls = context.calls
        self._retry_us = context.timing.client_silence_us
        self._unavailable = unavailable
        self.open: dict[int, SessionClose] = {}
        self._send_at = 0

    def submit(self, session: int, now: int, deadline: int) -> int:
        close = SessionClose(deadline, session, self)
        call = self._calls.enter(close)
        self.open[call] = close
        self._send_at = now
        return call

    def detach(self, close: SessionClose) -> None:
        self._calls.abandon(close.id)
        self.open.pop(close.id, None)

    def give_up(self, close: SessionClose) -> None:
        self.open.pop(close.id, None)
        self._calls.fail(close.id, self._unavailable(""))

    def due_requests(self, now: int, *, pass_on: bool = False) -> list[EndSession]:
        """Return the requests that are due to be sent to the current server."""
        if now < self._send_at:
            return []
        self._send_at = now + self._retry_us
        return [EndSession(close.session, pass_on) for close in self.open.values()]

    def ended(self, message: SessionEnded) -> None:
        for close in list(self.open.values()):
            if close.session == message.session:
                del self.open[close.id]
                self._calls.finish(close.id)

    def rejected(self, message: RequestNotAppended) -> None:
        """Fail the requests for a session that this client is not permitted to close."""
        for close in list(self.open.values()):
            if close.session == message.session:
                del self.open[close.id]
                self._calls.fail(close.id, PermissionDenied(message.detail))

    def rewind(self, now: int) -> None:
        """Resend all requests, because the current server has changed."""
        self._send_at = now

    def deadline(self) -> int | None:
        return self._send_at if self.open else None


@define(eq=False)
class Poll:
    """One request to every server. `id` is the request number on the wire."""

    deadline: int
    build_request: Callable[[NodeId, int], PollRequest | None]
    """Function that builds a request from a server id and a request number. It returns None to skip
    that server.
    """
    polls: Polls
    id: int = 0
    sent: dict[NodeId, None] = field(factory=dict)
    """Servers that the request was sent to, as an ordered set."""
    replies: dict[NodeId, PollReply] = field(factory=dict)
    settle_at: int | None = None
    """Time at which to stop waiting for more replies, or None before the first request is sent."""

    def expire(self, now: int) -> None:
        self.polls.end(self)


class Polls:
    """The polls in progress. A server that does not reply in time is omitted from the result."""

    def __init__(self, context: Context, unavailable: Callable[[str], DistinvError]) -> None:
        self._calls = context.calls
        self._timeout_us = context.timing.client_silence_us
        self._grace_us = grace_us(context.timing)
        self._unavailable = unavailable
        self.open: dict[int, Poll] = {}

    def submit(
        self, deadline: int, build_request: Callable[[NodeId, int], PollRequest | None]
    ) -> int:
        poll = Poll(deadline, build_request, self)
        call = self._calls.enter(poll)
        self.open[call] = poll
        return call

    def detach(self, poll: Poll) -> None:
        self._calls.abandon(poll.id)
        self.open.pop(poll.id, None)

    def end(self, poll: Poll) -> None:
        """Finish a poll with the replies received so far, or fail it if there are none."""
        if self.open.pop(poll.id, None) is None:
            return
        if poll.replies:
            self._calls.finish(poll.id, replies=tuple(poll.replies.values()))
        else:
            self._calls.fail(poll.id, self._unavailable(""))

    def due_requests(self, servers: list[NodeId], now: int) -> list[tuple[NodeId, PollRequest]]:
        """Return the (server, request) pairs to send now."""
        sent: list[tuple[NodeId, PollRequest]] = []
        for poll in self.open.values():
            for node in servers:
                request = None if node in poll.sent else poll.build_request(node, poll.id)
                if request is not None:
                    poll.sent[node] = None
                    sent.append((node, request))
            if poll.settle_at is None and poll.sent:
                poll.settle_at = now + self._timeout_us
        return sent

    def resend(self, server: NodeId) -> None:
        """Send the unanswered requests to a server again, because its link was discarded."""
        for poll in self.open.values():
            if server not in poll.replies:
                poll.sent.pop(server, None)

    def on_busy(self, server: NodeId, now: int) -> None:
        """Keep waiting for a server that will reply after its long turn."""
        for poll in self.open.values():
            if server in poll.sent and server not in poll.replies:
                poll.settle_at = now + self._timeout_us

    def on_transfer(self, server: NodeId, advanced_at: int) -> None:
        """Keep waiting for a server whose link is in the middle of a large message."""
        settle_at = advanced_at + self._grace_us + self._timeout_us
        for poll in self.open.values():
            if poll.settle_at is not None and server in poll.sent and server not in poll.replies:
                poll.settle_at = max(poll.settle_at, settle_at)

    def reply(self, source: NodeId, message: PollReply, servers: list[NodeId]) -> None:
        poll = self.open.get(message.number)
        if poll is None or source not in poll.sent:
            return
        poll.replies[source] = message
        if all(node in poll.replies for node in servers if poll.build_request(node, 0) is not None):
            self.end(poll)

    def on_deadline(self, now: int, *, is_connecting: bool = False) -> None:
        """End the polls that are due, unless the client is still connecting to more servers."""
        for poll in list(self.open.values()):
            if poll.settle_at is None or now < poll.settle_at:
                continue
            if poll.replies and is_connecting:
                poll.settle_at = now + self._timeout_us // 2
            elif poll.replies:
                self.end(poll)
            else:
                poll.sent.clear()
                poll.settle_at = None

    def deadline(self) -> int | None:
        times = [item.settle_at for item in self.open.values() if item.settle_at is not None]
        return min(times, default=None)


@define
class SnapshotChannel:
    """Requests the chunks of a backup from any server, and passes the responses to one listener."""

    endpoint: Endpoint
    timing: Timing
    limits: Limits
    connect: Callable[[NodeId, int], None]
    listener: Callable[[NodeId, SnapshotPart, int], None] | None = None
    """Receives the sender, the chunk and the time. It must not raise."""

    def pull(self, server: NodeId, pull: SnapshotPull, now: int) -> None:
        if not self.endpoint.connected(server):
            self.connect(server, now)
        self.endpoint.send(server, encode(pull), now)

    def on_part(self, server: Server, part: SnapshotPart, now: int) -> None:
        if self.listener is not None:
            self.listener(server.node, part, now)
