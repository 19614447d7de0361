"""A client that can reach the followers but not the leader, for example because of a firewall."""

import pytest
from support.client.client_script import requests, serving, swallow_reads
from support.client.client_world import MILLISECOND, SECOND, FakeServer, World

from distinv.entry import NodeId
from distinv.errors import LeaderUnreachable, NoLeader, TimedOut
from distinv.wire.messages import Message


def test_leader_unreachable_error_names_the_leader() -> None:
    """The error must not claim that there is no leader."""
    world = World(3)
    world.answer(world.submit(b"0"))
    world.lead(1)  # This also pushes the server list.
    world.run_for(SECOND)
    world.cut.add(world.servers[0].address)
    (read,) = world.answer(world.query(b"q", seconds=2))
    (command,) = world.answer(world.submit(b"a", seconds=2))
    for end in (read, command):
        assert isinstance(end.error, LeaderUnreachable)
        assert isinstance(end.error, NoLeader)
        host, port = world.servers[0].address
        assert f"cannot reach the leader {world.servers[0].name}" in str(end.error)
        assert f"{host}:{port}" in str(end.error)


def test_recovered_leader_is_not_reported_as_unreachable() -> None:
    world = World(3)
    world.cut.add(world.servers[0].address)
    world.answer(world.submit(b"a", seconds=2))
    world.cut.clear()
    (end,) = world.answer(world.submit(b"b"))
    assert end.value == b"ok:b"
    world.leader = None
    (end,) = world.answer(world.submit(b"c", seconds=2))
    assert type(end.error) is NoLeader


@pytest.mark.parametrize("linearizable", [True, False])
def test_short_timeout_raises_timed_out(linearizable: bool) -> None:
    """A busy but healthy cluster must not be reported as lacking a quorum."""
    world = World(3)
    world.answer(world.submit(b"0"))
    for server in world.servers:
        server.intercept = swallow_reads
    (end,) = world.answer(world.query(b"q", seconds=0.1, linearizable=linearizable))
    assert isinstance(end.error, TimedOut)
    assert isinstance(end.error, TimeoutError)
    assert end.error.retryable
    world.run_for(SECOND)


# --- Forwarding through a reachable server ----------------------------------------------------


def forwards(server: FakeServer, peer: NodeId, message: Message) -> bool:
    """Forward requests that ask for it, and return the leader's reply."""
    return getattr(message, "pass_on", False) and serving(server.node)(server, peer, message)


def world_behind_a_firewall() -> World:
    """Return a world in which the client was connected to the leader, but has lost contact."""
    world = World(3)
    world.answer(world.submit(b"0"))
    world.cut.add(world.servers[0].address)
    for server in world.servers[1:]:
        server.intercept = forwards
    return world


def test_follower_is_asked_to_forward_commands() -> None:
    world = world_behind_a_firewall()
    ends = world.answer(*[world.submit(b"%d" % number) for number in range(5)])
    assert all(end.error is None for end in ends)
    assert world.log.effects == [b"%d" % number for number in (0, *range(5))]
    began = world.now
    world.answer(world.submit(b"again"))
    assert world.now - began < 10 * MILLISECOND, "the client must remember to forward"


def test_session_is_opened_through_a_follower() -> None:
    world = World(3)
    world.cut.add(world.servers[0].address)
    for server in world.servers[1:]:
        server.intercept = forwards
    (end,) = world.answer(world.submit(b"a"))
    assert end.value == b"ok:a"


def test_client_can_close_another_session_through_a_follower() -> None:
    world = world_behind_a_firewall()
    world.answer(world.submit(b"a"))
    world.answer(world.client.end_session(77, world.now, world.now + 10 * SECOND))
    assert world.log.ended == [77]


def test_nothing_is_forwarded_during_an_election() -> None:
    """The client waits for the leader longer than an election takes.

    Forwarding an attempt to a dead leader would leave the command's outcome unknown.
    """
    world = World(3)
    world.answer(world.submit(b"0"))
    world.crash(1)
    world.submit(b"a")
    world.run_for(world.timing.client_silence_us)
    world.lead(2)
    world.answer(world.submit(b"b"))
    asked = [message for server in world.servers for message in requests(server)]
    assert not any(message.pass_on for message in asked)


def test_client_returns_to_leader_once_it_is_reachable() -> None:
    world = world_behind_a_firewall()
    world.answer(world.submit(b"a"))
    assert world.client.current_server != NodeId(1)
    world.cut.clear()
    world.run_for(2 * SECOND)
    world.answer(world.submit(b"b"))
    world.run_for(10 * MILLISECOND)
    assert world.client.current_server == NodeId(1)
    world.answer(world.submit(b"c"))
    assert not requests(world.servers[0])[-1].pass_on
