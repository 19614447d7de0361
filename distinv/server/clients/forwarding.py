"""Lets a follower forward commands for clients that cannot reach the leader.

The client requests forwarding by setting `pass_on`. The follower sends the command to its leader
once, and replies to the client when it applies the command from the log. The leader's reply only
prompts the follower to ask for the commit index. If the command is lost in transit, the client
retries. The session's sequence numbers ensure that the command takes effect only once.

The follower replies `RequestNotAppended` in only two cases: the leader rejected that exact attempt,
or the log shows that the session has expired. The follower cannot reject a command on its own,
because the command may still reach a leader that accepts it.
"""

from collections.abc import Container
from typing import TypeAlias

import msgspec
from attrs import frozen

from distinv.config import Limits
from distinv.entry import NodeId
from distinv.server.clients.answers import answer_to
from distinv.server.store.machine import CommandResult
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
"""Identifies a forwarded request.

A command uses (session, number). Opening a session uses (0, nonce), and closing a session uses
(session, 0).
"""


@frozen
class _Forwarded:
    client: NodeId
    copy: int
    size: int
    message: Forwardable


class Forwarder:
    """Tracks the clients that are waiting for forwarded commands."""

    def __init__(self, limits: Limits) -> None:
        self._count_max = limits.pending_commands
        self._bytes_max = limits.client_window_bytes
        """Maximum total size of the forwarded commands in flight. The limit leaves room for other
        traffic on the link to the leader.
        """
        self._bytes = 0
        self.waiting: dict[Key, _Forwarded] = {}

    def pass_on(self, client: NodeId, message: Forwardable) -> Forwardable | None:
        """Return the message to forward to the leader, or None if too many commands or bytes are
        already in flight.
        """
        key, copy, size = _identify(message)
        self._drop(key)
        if len(self.waiting) >= self._count_max or self._bytes + size > self._bytes_max:
            return None
        self.waiting[key] = _Forwarded(client, copy, size, message)
        self._bytes += size
        return msgspec.structs.replace(message, pass_on=False)  # Forward at most one hop.

    def decided(self, each: CommandResult) -> tuple[NodeId, Answer] | None:
        """Return the client that is waiting for this applied command, if any, together with the
        reply to send.
        """
        key = (0, each.nonce) if each.kind == "opened" else (each.session, each.number)
        # After a "gap", another attempt may still take effect. A "dropped" command has no result.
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
                assert isinstance(waiter.message, Request)
                return waiter.client, answer_to(waiter.message, each.result, each.command_hash)
        # The only remaining kind is "expired".
        return waiter.client, RequestNotAppended(*key, waiter.copy, "session_expired", "", 0, None)

    def on_rejected(self, message: RequestNotAppended) -> NodeId | None:
        """Handle the leader's rejection of a forwarded command. Return the client to notify, or
        None.
        """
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
