"""Forwarding of commands from a follower to its leader, and the replies that clients receive."""

import pytest
from attrs import evolve

from distinv.config import Limits
from distinv.entry import NodeId
from distinv.inventory.apply.machine import Applied
from distinv.server.clients.forwarding import Answer, Forwardable, Forwarder
from distinv.wire.messages import (
    EndSession,
    OpenSession,
    Reply,
    Request,
    RequestNotAppended,
    SessionEnded,
    SessionOpened,
)

TILL, OTHER = NodeId(900), NodeId(901)
DECIDED = Applied(5, 1, 0, b"done", "result")


def request(number: int, copy: int = 1, command: bytes = b"ship") -> Request:
    return Request(5, number, copy, 1, command, True)


@pytest.mark.parametrize(
    ("asked", "applied", "answer"),
    [
        (
            OpenSession(77, "till", 1, True),
            Applied(5, 0, 77, b"", "opened"),
            SessionOpened(77, 5),
        ),
        (request(1), DECIDED, Reply(5, 1, b"done")),
        (
            request(1, copy=2),
            Applied(5, 1, 0, b"", "expired"),
            RequestNotAppended(5, 1, 2, "session_expired", "", 0, None),
        ),
        (EndSession(5, True), Applied(5, 0, 0, b"", "closed"), SessionEnded(5)),
    ],
)
def test_forwarded_command_gets_exactly_one_reply(
    asked: Forwardable, applied: Applied, answer: Answer
) -> None:
    forwarder = Forwarder(Limits())
    passed = forwarder.pass_on(TILL, asked)
    assert passed is not None
    assert not passed.pass_on, "a former leader would forward it forever"
    assert forwarder.decided(applied) == (TILL, answer)
    assert forwarder.decided(applied) is None


@pytest.mark.parametrize("kind", ["gap", "dropped"])
def test_forwarded_command_is_not_rejected_while_it_may_still_arrive(kind: str) -> None:
    """The log holds another attempt that had no effect, but this attempt may still arrive."""
    forwarder = Forwarder(Limits())
    forwarder.pass_on(TILL, request(1))
    assert forwarder.decided(Applied(5, 1, 0, b"", kind)) is None
    assert forwarder.decided(DECIDED) == (TILL, Reply(5, 1, b"done"))


def test_rejected_attempt_leaves_later_attempt_pending() -> None:
    forwarder = Forwarder(Limits())
    forwarder.pass_on(TILL, request(1))
    forwarder.pass_on(TILL, request(1, copy=2))
    assert forwarder.on_rejected(RequestNotAppended(5, 1, 1, "overloaded", "", 0, None)) == TILL
    assert forwarder.decided(DECIDED) == (TILL, Reply(5, 1, b"done"))
    forwarder.pass_on(TILL, request(2, copy=3))
    rejection = RequestNotAppended(5, 2, 3, "overloaded", "", 0, None)
    assert forwarder.on_rejected(rejection) == TILL
    assert len(forwarder.waiting) == 0
    assert forwarder.on_rejected(rejection) is None, "no client is waiting"


def test_forwarded_commands_are_bounded_by_count_and_bytes() -> None:
    forwarder = Forwarder(evolve(Limits(), pending_commands=2, client_window_bytes=100))
    assert forwarder.pass_on(TILL, request(1, command=bytes(60)))
    assert forwarder.pass_on(OTHER, request(2, command=bytes(60))) is None, "too many bytes"
    assert forwarder.pass_on(TILL, request(1, copy=2, command=bytes(60))), (
        "a retry is not counted twice"
    )
    assert forwarder.pass_on(TILL, request(2))
    assert forwarder.pass_on(TILL, request(3)) is None, "too many commands"
    forwarder.decided(DECIDED)
    assert forwarder.pass_on(OTHER, request(3, command=bytes(60)))


def test_forwarder_drops_commands_of_disconnected_clients() -> None:
    forwarder = Forwarder(evolve(Limits(), pending_commands=2))
    forwarder.pass_on(TILL, request(1))
    forwarder.pass_on(OTHER, request(2))
    forwarder.keep({TILL: 0})
    assert len(forwarder.waiting) == 1
    assert forwarder.decided(DECIDED) == (TILL, Reply(5, 1, b"done"))
    forwarder.pass_on(TILL, request(3))
    forwarder.clear()
    assert len(forwarder.waiting) == 0
