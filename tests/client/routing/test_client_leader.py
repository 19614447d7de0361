"""Waiting for a leader, and leaving a server that is not the leader."""

from support.client.client_script import leaderless, requests, serving, swallow
from support.client.client_world import MILLISECOND, SECOND, FakeServer, World

from distinv.entry import NodeId
from distinv.errors import NoLeader, NoQuorum
from distinv.wire.messages import Message, OpenSession, Ping, Request

# --- Waiting for a leader ---------------------------------------------------------------------


def test_client_connects_to_the_leader() -> None:
    world = World(3)
    world.lead(2)
    world.answer(world.submit(b"a"))
    assert world.client.current_server == NodeId(2)
    assert [len(requests(server)) for server in world.servers] == [0, 1, 0]


def test_call_raises_no_leader_error_at_the_deadline() -> None:
    world = World(3)
    world.leader = None
    call = world.submit(b"a", seconds=2)
    (end,) = world.answer(call)
    assert isinstance(end.error, NoLeader)
    assert world.log.effects == []


def test_new_leader_ends_backoff_immediately() -> None:
    world = World(3)
    world.leader = None
    call = world.submit(b"a")
    world.run_for(3 * SECOND)
    world.lead(3)
    began = world.now
    (end,) = world.answer(call)
    assert end.value == b"ok:a"
    assert world.now - began < world.timing.heartbeat_us


def test_leader_on_lossy_link_is_pinged_until_it_answers() -> None:
    """Pings to the leader must not back off, or calls time out on a lossy link (seed 88669)."""
    world = World(3)
    world.lead(2)
    world.answer(world.submit(b"0"))
    world.run_for(SECOND)
    pings: list[Message] = []

    def loses_most(server: FakeServer, peer: NodeId, message: Message) -> bool:
        if isinstance(message, Ping):
            pings.append(message)
        return not isinstance(message, Ping) or len(pings) % 12 != 0

    world.lead(3, push=False)
    world.servers[2].intercept = loses_most
    call = world.submit(b"a")
    began = world.now
    world.run_until(lambda: world.client.current_server == NodeId(3), began + 20 * SECOND)
    assert world.now - began < SECOND
    world.servers[2].intercept = None
    (end,) = world.answer(call)
    assert end.value == b"ok:a"


def test_backoff_ends_when_current_server_becomes_leader() -> None:
    world = World()
    world.leader = None
    call = world.submit(b"a")
    world.run_for(3 * SECOND)
    world.lead(1)
    began = world.now
    world.answer(call)
    assert world.now - began < world.timing.heartbeat_us


def test_commands_are_resent_to_leader_with_new_ballot() -> None:
    """The server may have dropped the commands that it accepted under its old ballot."""
    world = World()
    world.answer(world.submit(b"0"))
    world.servers[0].intercept = swallow
    call = world.submit(b"a")
    world.run_for(20 * MILLISECOND)
    world.servers[0].intercept = None
    world.lead(1)
    began = world.now
    world.answer(call)
    assert world.now - began < world.timing.heartbeat_us


def test_leader_without_quorum_raises_no_quorum() -> None:
    world = World()

    def reject(server: FakeServer, peer: NodeId, message: Message) -> bool:
        if isinstance(message, OpenSession):
            server.reject(peer, 0, message.nonce, message.copy, "no_quorum")
        return isinstance(message, OpenSession)

    world.servers[0].intercept = reject
    (end,) = world.answer(world.submit(b"a", seconds=1))
    assert isinstance(end.error, NoQuorum)


# --- When the current server is not the leader ------------------------------------------------


def test_client_leaves_leaderless_server_for_one_with_a_leader() -> None:
    world = World(3)
    world.answer(world.submit(b"a"))
    world.servers[0].intercept = leaderless
    world.lead(2, push=False)
    began = world.now
    (end,) = world.answer(world.submit(b"b"))
    assert end.value == b"ok:b"
    assert world.client.current_server == NodeId(2)
    assert world.now - began < world.timing.heartbeat_us


def test_client_does_not_wait_for_unreachable_leader() -> None:
    """The client stays with a server that answers."""
    world = World(2)
    world.cut.add(world.servers[0].address)
    world.servers[1].intercept = serving(2)
    (end,) = world.answer(world.submit(b"a"))
    assert end.value == b"ok:a"
    assert world.client.current_server == NodeId(2)


def test_commands_are_resent_when_new_leader_is_unreachable() -> None:
    """The client keeps its server, but the commands forwarded to the old leader are lost."""
    world = World(2)
    world.answer(world.submit(b"0"))
    world.cut.add(world.servers[0].address)
    world.servers[1].intercept = serving(2)
    world.answer(world.submit(b"1"))
    world.servers[1].intercept = swallow
    call = world.submit(b"2")
    world.run_for(20 * MILLISECOND)
    world.servers[1].intercept = serving(2)
    world.log.ballot += 1
    world.servers[1].push_servers(world.log.ballot)
    began = world.now
    world.answer(call)
    assert world.now - began < world.timing.client_ping_us + 10 * MILLISECOND


def test_client_leaves_a_leaderless_server_without_waiting_for_a_timeout() -> None:
    """The server accepts the command, loses its leader, and reports that in its next pong."""
    world = World(2)
    world.answer(world.submit(b"0"))

    def lost(server: FakeServer, peer: NodeId, message: Message) -> bool:
        return isinstance(message, Request) or leaderless(server, peer, message)

    world.servers[0].intercept = lost
    world.lead(2, push=False)
    began = world.now
    world.answer(world.submit(b"1"))
    assert world.now - began < 2 * world.timing.client_ping_us


def test_client_returns_to_leader_when_follower_becomes_leaderless() -> None:
    world = World(2)
    world.cut.add(world.servers[0].address)
    world.servers[1].intercept = serving(2)
    world.answer(world.submit(b"0"))
    world.run_for(SECOND)
    world.cut.clear()
    world.servers[1].intercept = leaderless
    began = world.now
    world.answer(world.submit(b"1"))
    assert world.client.current_server == NodeId(1)
    assert world.now - began < world.timing.heartbeat_us
