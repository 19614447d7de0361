"""Failover and resending when servers crash, fall silent or restart."""

from support.client.client_script import numbers, serving, swallow
from support.client.client_world import MILLISECOND, SECOND, FakeServer, World

from distinv.entry import NodeId
from distinv.wire.messages import Message, Request


def test_closed_port_triggers_failover_before_silence_timeout() -> None:
    world = World(3)
    world.answer(world.submit(b"a"))
    world.crash(1)
    world.lead(2)
    began = world.now
    (end,) = world.answer(world.submit(b"b"))
    assert end.value == b"ok:b"
    assert world.now - began < world.timing.client_silence_us
    assert world.log.effects == [b"a", b"b"]


def test_client_leaves_silent_server_after_silence_timeout() -> None:
    world = World(3)
    world.refusing = False
    world.answer(world.submit(b"a"))
    world.crash(1)
    world.lead(2)
    began = world.now
    (end,) = world.answer(world.submit(b"b"))
    assert end.value == b"ok:b"
    silence_us = world.timing.client_silence_us
    assert silence_us <= world.now - began < silence_us + 150 * MILLISECOND


def test_unanswered_commands_go_to_new_leader_in_order() -> None:
    world = World(3)
    world.answer(world.submit(b"0"))
    world.servers[0].intercept = swallow
    calls = [world.submit(b"%d" % number) for number in range(1, 6)]
    world.run_for(20 * MILLISECOND)
    world.lead(2)
    began = world.now
    world.answer(*calls)
    assert world.now - began < world.timing.heartbeat_us
    assert [copy for _, copy, _ in numbers(world.servers[1])] == [2] * 5
    assert world.log.effects == [b"%d" % number for number in range(6)]


def test_command_applied_by_old_leader_is_not_applied_again() -> None:
    """The reply is lost when the leader crashes, so the retry gets the recorded result."""
    world = World(2)
    world.answer(world.submit(b"0"))

    def apply_and_die(server: FakeServer, peer: NodeId, message: Message) -> bool:
        if isinstance(message, Request):
            world.log.apply(message)
            world.crash(1)
            world.lead(2)
        return isinstance(message, Request)

    world.servers[0].intercept = apply_and_die
    (end,) = world.answer(world.submit(b"a"))
    assert end.value == b"ok:a"
    assert world.log.effects == [b"0", b"a"]


def test_queued_attempt_is_discarded_when_server_is_lost() -> None:
    world = World()
    world.answer(world.submit(b"0"))
    world.cut.add(world.servers[0].address)
    call = world.submit(b"a")
    world.run_for(2 * SECOND)
    world.cut.clear()
    world.answer(call)
    world.run_for(2 * SECOND)
    assert numbers(world.servers[0]) == [(1, 1, b"0"), (2, 2, b"a")]


def test_first_call_after_long_idle_period_is_fast() -> None:
    world = World()
    world.answer(world.submit(b"0"))
    world.run_for(31 * SECOND)
    assert not world.client_endpoint.connected(NodeId(1)), "the idle link must have been discarded"
    began = world.now
    world.answer(world.submit(b"1"))
    assert world.now - began < 10 * MILLISECOND


def test_commands_are_resent_to_restarted_server() -> None:
    world = World()
    world.answer(world.submit(b"0"))
    world.servers[0].intercept = swallow
    calls = [world.submit(b"1"), world.submit(b"2")]
    world.run_for(20 * MILLISECOND)
    world.servers[0].intercept = None
    world.crash(1)
    world.restart(1)
    world.answer(*calls)
    assert world.log.effects == [b"0", b"1", b"2"]


def test_paused_client_does_not_abandon_its_server() -> None:
    world = World(2)
    world.answer(world.submit(b"0"))
    call = world.submit(b"1")
    world.client.traffic.flush(world.now)
    world.client.traffic.deadline()
    world.now += 5 * SECOND
    world.client.traffic.on_deadline(world.now)
    assert world.client.current_server == NodeId(1)
    (end,) = world.answer(call)
    assert end.value == b"ok:1"


def test_attempts_are_not_wasted_on_dead_servers() -> None:
    """A five-second outage of all servers costs one attempt, not all eight."""
    world = World(3)
    world.refusing = False
    world.answer(world.submit(b"0"))
    for number in (1, 2, 3):
        world.crash(number)
    call = world.submit(b"a")
    world.run_for(5 * SECOND)
    for number in (1, 2, 3):
        world.restart(number)
    (end,) = world.answer(call)
    assert end.value == b"ok:a"
    assert max(copy for number, copy, _ in numbers(world.servers[0]) if number == 2) <= 3


def test_live_server_that_ignores_commands_is_abandoned() -> None:
    world = World(2)
    world.answer(world.submit(b"0"))
    world.servers[0].intercept = swallow
    call = world.submit(b"a")
    world.servers[1].intercept = serving(2)
    (end,) = world.answer(call)
    assert end.value == b"ok:a"
    assert world.client.current_server == NodeId(2)
