"""Forwarding of commands by a follower, for clients that cannot reach the leader.

The client requests forwarding by setting `pass_on`. The follower sends that attempt to its leader
once, over its own link, and replies when it applies the command from the log. An attempt can be
lost in transit, in which case the client retries. The session's sequence numbers ensure that only
one attempt takes effect, whichever route it took.

The follower replies `RequestNotAppended` only if the leader rejected that exact attempt, or if the
log shows that the session has expired. It cannot decide this alone, because the attempt may still
be in flight to a leader that will accept it.
"""

from __future__ import annotations

from collections.abc import Container
from typing import TypeAlias

import msgspec
from attrs import frozen

from distinv.config import Limits
from distinv.entry import NodeId
from distinv.server.machine import CommandResult
from distinv.wire.messages import (
    EndSession,
    OpenSession,
    Reply,
    Request,
    RequestNotAppended,
    SessionEnded,
    SessionOpened,
)

Forwardable: TypeAlias = OpenSession | Request | EndSession
Answer: TypeAlias = SessionOpened | Reply | RequestNotAppended | SessionEnded

Key: TypeAlias = tuple[int, int]
"""(session, number) for a command, (0, nonce) to open a session, or (session, 0) to close one."""


@frozen
class _Forwarded:
    client: NodeId
    copy: int
    size: int


class Forwarder:
    """Tracks the clients that are waiting for forwarded commands."""

    def __init__(self, limits: Limits) -> None:
        self._count_max = limits.pending_commands
        self._bytes_max = limits.client_window_bytes
        """The limit is only one client's window, because the link to the leader carries other
        traffic too.
        """
        self._bytes = 0
        self.waiting: dict[Key, _Forwarded] = {}

    def pass_on(self, client: NodeId, message: Forwardable) -> Forwardable | None:
        """Return the message to send to the leader, or None if too much is in flight."""
        key, copy, size = _identify(message)
        self._drop(key)
        if len(self.waiting) >= self._count_max or self._bytes + size > self._bytes_max:
            return None
        self.waiting[key] = _Forwarded(client, copy, size)
        self._bytes += size
        return msgspec.structs.replace(message, pass_on=False)  # Forward at most one hop.

    def decided(self, each: CommandResult) -> tuple[NodeId, Answer] | None:
        """Return the client that is waiting for this applied command, if any, together with the
        reply to send.
        """
        key = (0, each.nonce) if each.kind == "opened" else (each.session, each.number)
        if key not in self.waiting or each.kind not in _ANSWERED:
            return None
        waiter = self._drop(key)
        assert waiter is not None
        match each.kind:
            case "opened":
                return waiter.client, SessionOpened(each.nonce, each.session)
            case "closed":
                return waiter.client, SessionEnded(each.session)
            case "result":
                return waiter.client, Reply(*key, each.result)
        return waiter.client, RequestNotAppended(*key, waiter.copy, "session_expired", "", 0, None)

    def on_rejected(self, message: RequestNotAppended) -> NodeId | None:
        """Return the client, if any, that must be told that the leader rejected this attempt."""
        key = (message.session, message.number)
        waiter = self.waiting.get(key)
        if waiter is None:
            return None
        if waiter.copy == message.copy:  # Otherwise a later attempt is in flight.
            self._drop(key)
        return waiter.client

    def keep(self, clients: Container[NodeId]) -> None:
        """Drop the pending commands of all clients that are not in `clients`."""
        gone = [key for key, waiter in self.waiting.items() if waiter.client not in clients]
        for key in gone:
            self._drop(key)

    def clear(self) -> None:
        """Drop all pending commands after a leader change, which makes clients resend them."""
        self.waiting.clear()
        self._bytes = 0

    def _drop(self, key: Key) -> _Forwarded | None:
        waiter = self.waiting.pop(key, None)
        if waiter is not None:
            self._bytes -= waiter.size
        return waiter


_ANSWERED = ("opened", "closed", "result", "expired")


def _identify(message: Forwardable) -> tuple[Key, int, int]:
    match message:
        case Request():
            return (message.session, message.number), message.copy, len(message.command)
        case OpenSession():
            return (0, message.nonce), message.copy, 0
        case EndSession():
            return (message.session, 0), 0, 0
