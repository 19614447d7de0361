"""The client backs off while servers disagree about the leader, but uses a new leader at once."""

import pytest
from support.client.client_script import leaderless, requests
from support.client.client_world import MILLISECOND, SECOND, FakeServer, World

from distinv.entry import NodeId
from distinv.wire.messages import Message, Ping, Query, QueryFailed, Request

Naming = dict[int, int]
"""The leader that each server reports, or 0 for none."""


def contradict(world: World, naming: Naming) -> list[Message]:
    """Make every server reject all requests and report its leader from `naming`.

    Returns a list that collects the rejected messages.
    """
    rejected: list[Message] = []

    def reject(server: FakeServer, peer: NodeId, message: Message) -> bool:
        named, world.leader = world.leader, naming[server.node] or None
        reason = "not_leader" if world.leader else "no_leader"
        match message:
            case Request():
                rejected.append(message)
                server.reject(peer, message.session, message.number, message.copy, reason)
            case Query():
                rejected.append(message)
                leader = naming[server.node]
                address = world.by_node[leader].address if leader else None
                server.send(peer, QueryFailed(message.number, reason, "", leader, address))
            case _:
                server.handle(peer, message)
        world.leader = named
        return True

    for server in world.servers:
        server.intercept = reject
    return rejected


@pytest.mark.slow
@pytest.mark.parametrize("naming", [{1: 0, 2: 0}, {1: 0, 2: 1}, {1: 2, 2: 1}])
@pytest.mark.parametrize("kind", ["commands", "reads"])
def test_conflicting_leader_hints_cause_no_retry_storm(kind: str, naming: Naming) -> None:
    """A follower points to a leader that has stepped down, or two servers point to each other."""
    world = World(2)
    world.answer(world.submit(b"0"))
    rejected = contradict(world, naming)
    asked = [world.submit(b"a") if kind == "commands" else world.query(b"a") for _ in range(50)]
    world.run_for(SECOND)
    rounds = SECOND // world.timing.client_ping_us + 2
    assert len(rejected) <= rounds * len(asked), "retries must be rate-limited"
    for server in world.servers:
        server.intercept = None
    world.lead(2)
    began = world.now
    world.answer(*asked)
    assert world.now - began < world.timing.heartbeat_us, "a new leader is used at once"


def test_client_does_not_switch_from_its_server_to_one_of_its_followers() -> None:
    """The current server leads but has lost its quorum. Its follower can only point back to it."""
    world = World(2)
    world.answer(world.submit(b"0"))

    def reject(server: FakeServer, peer: NodeId, message: Message) -> bool:
        if isinstance(message, Request):
            server.reject(peer, message.session, message.number, message.copy, "no_quorum")
        return isinstance(message, Request)

    world.servers[0].intercept = reject
    world.submit(b"a")
    world.run_for(2 * SECOND)
    assert world.client.current_server == NodeId(1)
    assert requests(world.servers[1]) == []


def test_rejections_after_a_leader_hint_do_not_delay_the_switch() -> None:
    """The first rejection names the leader. The rest of the datagram would restart the backoff."""
    world = World(2)
    world.answer(world.submit(b"0"))
    world.lead(None)
    named_at: list[int] = []

    def report_leader_in_rejections(server: FakeServer, peer: NodeId, message: Message) -> bool:
        if isinstance(message, Query) and world.leader and server.node != world.leader:
            named_at.append(world.now)
        hidden = isinstance(message, Ping) and not named_at
        return hidden and leaderless(server, peer, message)

    for server in world.servers:
        server.intercept = report_leader_in_rejections
    calls = [world.query(b"q", seconds=60) for _ in range(20)]
    world.run_for(5 * SECOND)
    world.lead(2, push=False)
    world.answer(*calls)
    assert len(named_at) == len(calls)
    assert world.now - named_at[0] < 10 * MILLISECOND


def test_new_leader_is_used_as_soon_as_it_is_reachable() -> None:
    """The backoff from the old server's repeated rejections must not apply to the new leader."""
    world = World(2)
    world.answer(world.submit(b"0"))
    world.cut.add(world.servers[1].address)
    world.lead(2)
    rejected_at: list[int] = []

    def watch(server: FakeServer, peer: NodeId, message: Message) -> bool:
        if isinstance(message, Request):
            rejected_at.append(world.now)
            if len(rejected_at) == 6:
                world.cut.clear()
        return False

    world.servers[0].intercept = watch
    world.answer(world.submit(b"a"))
    assert len(rejected_at) == 6
    assert world.now - rejected_at[-1] < 10 * MILLISECOND


def test_stale_leader_hint_does_not_delay_switching_to_the_new_leader() -> None:
    """The new leader takes over while the client is still pinging the one reported before."""
    world = World(3)
    world.answer(world.submit(b"0"))
    world.cut.add(world.servers[1].address)
    world.lead(2, push=False)
    call = world.submit(b"a")
    world.run_for(20 * MILLISECOND)
    world.lead(3)
    began = world.now
    world.answer(call)
    assert world.now - began < 10 * MILLISECOND
