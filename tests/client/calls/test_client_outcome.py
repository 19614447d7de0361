"""The error for an unanswered command: either not applied, or outcome unknown."""

import pytest
from attrs import evolve
from support.client.client_script import numbers, own_outcome, swallow
from support.client.client_world import VOID, FakeServer, World

from distinv.config import Limits
from distinv.entry import NodeId
from distinv.errors import OutcomeUnknown, Overloaded
from distinv.inventory.protocol.commands import session_key
from distinv.wire.messages import Message, Request

# --- Commands that were not appended ----------------------------------------------------------


def test_command_that_never_reaches_the_log_raises_unavailable() -> None:
    world = World()
    world.answer(world.submit(b"0"))

    def overloaded(server: FakeServer, peer: NodeId, message: Message) -> bool:
        if isinstance(message, Request):
            server.reject(peer, message.session, message.number, message.copy, "overloaded")
        return isinstance(message, Request)

    server = world.servers[0]
    server.intercept = overloaded
    call = world.submit(b"a", seconds=2)
    (end,) = world.answer(call)
    assert isinstance(end.error, Overloaded)
    tries = [copy for number, copy, command in numbers(server) if command == b"a"]
    assert tries == list(range(1, len(tries) + 1))
    assert len(tries) > world.limits.client_attempts, (
        "rejections do not count toward the attempt limit"
    )
    server.intercept = None
    (end,) = world.answer(world.submit(b"b"))
    assert world.log.effects == [b"0", b"b"]
    assert (2, b"") in [(number, command) for number, _, command in numbers(server)]
    assert (3, 1, b"b") in numbers(server)


def test_one_unanswered_attempt_makes_the_outcome_unknown() -> None:
    world = World()
    world.answer(world.submit(b"0"))
    seen: list[int] = []

    def lose_the_first(server: FakeServer, peer: NodeId, message: Message) -> bool:
        if isinstance(message, Request) and message.command == b"a":
            seen.append(message.copy)
            if message.copy > 1:
                server.reject(peer, message.session, message.number, message.copy, "no_leader")
            return True
        return False

    world.servers[0].intercept = lose_the_first
    call = world.submit(b"a", seconds=4)
    (end,) = world.answer(call)
    assert isinstance(end.error, OutcomeUnknown)
    assert end.error.idempotency_key == session_key(world.client.session, 2)
    assert len(seen) > 2
    world.servers[0].intercept = None
    world.answer(world.submit(b"b"))
    assert world.log.effects == [b"0", b"b"]
    (outcome,) = world.answer(own_outcome(world, 2))
    assert outcome.value == VOID


def test_outcome_unknown_carries_the_callers_key() -> None:
    world = World()
    world.answer(world.submit(b"0"))
    world.servers[0].intercept = swallow
    (end,) = world.answer(world.submit(b"a", seconds=1, key="order-7"))
    assert isinstance(end.error, OutcomeUnknown)
    assert end.error.idempotency_key == "order-7"


def test_attempt_presumed_lost_can_still_be_applied() -> None:
    """The caller gets OutcomeUnknown, and a later reply shows that the command was applied."""
    world = World()
    world.answer(world.submit(b"0"))
    kept: list[Request] = []

    def keep(server: FakeServer, peer: NodeId, message: Message) -> bool:
        if isinstance(message, Request):
            kept.append(message)
        return isinstance(message, Request)

    world.servers[0].intercept = keep
    call = world.submit(b"a", seconds=1)
    (end,) = world.answer(call)
    assert isinstance(end.error, OutcomeUnknown)
    watched = own_outcome(world, 2)
    world.log.apply(kept[0])
    world.servers[0].intercept = None
    (outcome,) = world.answer(watched)
    assert outcome.value == b"ok:a"
    assert world.log.effects == [b"0", b"a"]
    assert not world.client.knows(world.client.session, 1)


# --- Timeouts ---------------------------------------------------------------------------------


def test_unanswered_attempts_are_limited() -> None:
    world = World(limits=evolve(Limits(), client_attempts=3))
    world.answer(world.submit(b"0"))
    world.servers[0].intercept = swallow
    (end,) = world.answer(world.submit(b"a", seconds=600), seconds=700)
    assert isinstance(end.error, OutcomeUnknown)
    with_command = [copy for _, copy, command in numbers(world.servers[0]) if command == b"a"]
    assert with_command == [1, 2, 3]


def test_client_keeps_retrying_until_the_default_deadline() -> None:
    world = World()
    world.answer(world.submit(b"0"))
    world.servers[0].intercept = swallow
    began = world.now
    (end,) = world.answer(world.submit(b"a"))
    assert isinstance(end.error, OutcomeUnknown)
    assert world.now - began == world.timing.client_deadline_us


@pytest.mark.slow
def test_redirects_to_slow_leader_do_not_exhaust_attempts() -> None:
    """The client tries a follower after each timeout. Its redirect must not reset the timeout."""
    world = World(3)
    world.answer(world.submit(b"0"))
    (leader,) = [
        server for server in world.servers if server.node == world.client.router.table.leader
    ]
    leader.intercept = swallow
    began = world.now
    world.answer(world.submit(b"a", seconds=30), seconds=40)
    assert world.now - began == 30_000_000
