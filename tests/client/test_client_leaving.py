"""Cancelled calls, and calls that are pending when the client stops."""

from support.client.client_script import numbers, own_outcome, swallow
from support.client.client_world import MILLISECOND, SECOND, VOID, World

from distinv.errors import OutcomeUnknown, TimedOut
from distinv.wire.messages import Ping


def test_command_cancelled_before_sending_is_never_sent() -> None:
    world = World()
    call = world.submit(b"a")
    world.client.detach(call)
    world.answer(world.submit(b"b"))
    assert world.log.effects == [b"b"]
    assert call not in world.completions
    assert numbers(world.servers[0]) == [(1, 1, b"b")]


def test_client_sends_a_cancellation_if_a_sent_command_is_cancelled() -> None:
    world = World(2)
    world.answer(world.submit(b"0"))
    world.servers[0].intercept = swallow
    call, after = world.submit(b"a"), world.submit(b"b")
    world.run_for(20 * MILLISECOND)
    world.client.detach(call)
    world.lead(2)
    world.answer(after)
    assert world.log.effects == [b"0", b"b"]
    assert numbers(world.servers[1]) == [(2, 2, b""), (3, 2, b"b")]
    assert call not in world.completions
    (outcome,) = world.answer(own_outcome(world, 2))
    assert outcome.value == VOID


def test_result_of_a_cancelled_call_can_be_looked_up_later() -> None:
    world = World()
    world.answer(world.submit(b"0"))
    call = world.submit(b"a")
    world.run_for(50)
    world.client.detach(call)
    world.run_for(SECOND)
    assert world.log.effects == [b"0", b"a"]
    assert call not in world.completions
    (outcome,) = world.answer(own_outcome(world, 2))
    assert outcome.value == b"ok:a"


def test_every_kind_of_call_can_be_cancelled() -> None:
    world = World()
    world.crash(1)
    deadline = world.now + SECOND
    for call in (
        world.submit(b"a"),
        world.query(b"a"),
        world.client.status(world.now, deadline),
        world.client.end_session(5, world.now, deadline),
    ):
        world.client.detach(call)
        world.client.detach(call)
    assert not world.client._calls.open
    world.run_for(2 * SECOND)
    assert world.completions == {}


def test_failing_all_calls_reports_unknown_outcome_only_for_sent_commands() -> None:
    world = World()
    world.answer(world.submit(b"0"))
    world.servers[0].intercept = lambda server, peer, message: not isinstance(message, Ping)
    sent, read = world.submit(b"a"), world.query(b"q")
    world.run_for(10 * MILLISECOND)
    unsent = world.submit(b"b")
    world.client.traffic.end_all(world.now)
    ends = world.answer(sent, unsent, read)
    assert isinstance(ends[0].error, OutcomeUnknown)
    assert isinstance(ends[1].error, TimedOut)
    assert isinstance(ends[2].error, TimedOut)
