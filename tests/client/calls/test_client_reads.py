"""Routing and retrying of reads."""

from itertools import pairwise

import pytest
from support.client.client_script import serving, swallow_reads
from support.client.client_world import MILLISECOND, SECOND, FakeServer, World

from distinv.entry import NodeId
from distinv.errors import InvalidRequest, NoLeader
from distinv.wire.messages import IN_PROGRESS, Message, Query, QueryFailed


def test_read_is_retried_on_new_leader() -> None:
    world = World(2)
    world.answer(world.query(b"0"))
    world.servers[0].intercept = lambda server, peer, message: isinstance(message, Query)
    call = world.query(b"q")
    world.run_for(20 * MILLISECOND)
    world.lead(2)
    began = world.now
    (end,) = world.answer(call)
    assert end.value == b"answer:q"
    assert world.now - began < world.timing.heartbeat_us


def test_read_dropped_by_live_server_is_retried() -> None:
    world = World()
    world.answer(world.query(b"0"))

    def forget_the_first(server: FakeServer, peer: NodeId, message: Message) -> bool:
        return isinstance(message, Query) and len(server.received_of_type(Query)) == 2

    world.servers[0].intercept = forget_the_first
    began = world.now
    (end,) = world.answer(world.query(b"q"))
    assert end.value == b"answer:q"
    assert world.now - began < world.timing.client_read_us + 10 * MILLISECOND


def test_read_ignored_by_live_server_is_retried_elsewhere() -> None:
    """For example, a follower with a dead disk learns the read index, but never reaches it."""
    world = World(2)
    world.answer(world.query(b"0"))
    world.servers[0].intercept = lambda server, peer, message: isinstance(message, Query)
    began = world.now
    (end,) = world.answer(world.query(b"q", linearizable=False))
    assert end.value == b"answer:q"
    assert world.client.current_server == NodeId(2)
    assert world.now - began < world.timing.client_read_us + 100 * MILLISECOND


def test_rejections_do_not_increase_read_timeout() -> None:
    """The read is rejected repeatedly during an election."""
    world = World(2)
    world.answer(world.query(b"0"))
    world.lead(None)
    call = world.query(b"q", seconds=60)
    world.run_for(4 * SECOND)
    world.servers[0].intercept = swallow_reads
    world.servers[1].intercept = serving(2)
    world.lead(1)
    began = world.now
    (end,) = world.answer(call)
    assert end.value == b"answer:q"
    assert world.now - began < world.timing.client_read_us + 200 * MILLISECOND


def test_read_timeout_returns_to_normal_after_a_rejection() -> None:
    world = World(2)
    world.answer(world.query(b"0"))
    world.servers[0].intercept = swallow_reads
    call = world.query(b"q", seconds=60)
    world.run_for(world.timing.client_read_us - 100 * MILLISECOND)
    world.lead(None, push=False)
    world.run_for(SECOND)
    assert world.client.current_server == NodeId(2), (
        "the client must have moved to the rejecting server"
    )
    world.lead(1)
    world.run_for(100 * MILLISECOND)
    assert world.client.current_server == NodeId(1)
    world.servers[1].intercept = serving(2)
    began = world.now
    (end,) = world.answer(call)
    assert end.value == b"answer:q"
    assert world.now - began < world.timing.client_read_us + 200 * MILLISECOND


def test_slow_read_does_not_increase_timeout_of_other_reads() -> None:
    """The slow read gets twice the time on the second server, but the next read does not."""
    world = World(2)
    world.answer(world.query(b"0"))
    for server in world.servers:
        server.intercept = swallow_reads
    world.query(b"long", seconds=60, linearizable=False)
    world.run_for(world.timing.client_read_us + 200 * MILLISECOND)
    assert world.client.current_server == NodeId(2)
    world.servers[0].intercept = serving(1)
    began = world.now
    (end,) = world.answer(world.query(b"q", linearizable=False))
    assert end.value == b"answer:q"
    assert world.now - began < world.timing.client_read_us + 200 * MILLISECOND


@pytest.mark.slow
def test_timeout_of_slow_read_doubles_with_each_attempt() -> None:
    world = World()
    world.answer(world.query(b"0"))
    asked_at: list[int] = []

    def watch(server: FakeServer, peer: NodeId, message: Message) -> bool:
        if isinstance(message, Query) and message.query == b"long":
            asked_at.append(world.now)
        return isinstance(message, Query) and message.query == b"long"

    world.servers[0].intercept = watch
    world.query(b"long", seconds=40)
    for _ in range(40):
        world.answer(world.query(b"short"))
        world.run_for(SECOND)
    patience_us = [later - earlier for earlier, later in pairwise(asked_at)]
    assert [round(span / world.timing.client_read_us) for span in patience_us] == [1, 2, 4]


def test_read_timeout_excludes_time_the_client_was_paused() -> None:
    """The response is waiting in the socket."""
    world = World(2)
    world.answer(world.query(b"0"))
    world.query(b"q")
    world.client.traffic.flush(world.now)
    world.client.traffic.deadline()
    world.now += world.timing.client_read_us + SECOND
    world.client.traffic.on_deadline(world.now)
    assert world.client.current_server == NodeId(1)
    assert world.client.traffic.deadline() < world.now + world.timing.client_read_us


def test_local_read_is_served_without_a_leader() -> None:
    world = World(2)
    world.leader = None
    (end,) = world.answer(world.query(b"q", linearizable=False))
    assert end.value == b"answer:q"
    (end,) = world.answer(world.query(b"q", seconds=1))
    assert isinstance(end.error, NoLeader)


def test_invalid_read_raises_invalid_request() -> None:
    world = World()

    def reject(server: FakeServer, peer: NodeId, message: Message) -> bool:
        if isinstance(message, Query):
            server.send(peer, QueryFailed(message.number, "invalid_request", "why", 0, None))
        return isinstance(message, Query)

    world.servers[0].intercept = reject
    (end,) = world.answer(world.query(b"q"))
    assert isinstance(end.error, InvalidRequest)
    assert str(end.error) == "why"


def report_progress(world: World, server: FakeServer, call: int, seconds: int) -> None:
    for _ in range(5 * seconds):
        world.run_for(200 * MILLISECOND)
        for client in server.clients:
            server.send(client, QueryFailed(call, IN_PROGRESS, "", 0, None))


@pytest.mark.slow
@pytest.mark.parametrize("may_extend", [True, False])
def test_read_in_progress_stays_on_its_server_and_outlasts_only_a_default_timeout(
    may_extend: bool,
) -> None:
    world = World(2)
    world.answer(world.query(b"0"))
    for server in world.servers:
        server.intercept = swallow_reads
    call = world.client.query(b"q", world.now, world.now + 10 * SECOND, may_extend=may_extend)
    report_progress(world, world.servers[0], call, seconds=14)
    assert [len(server.received_of_type(Query)) for server in world.servers] == [2, 0]
    assert (call not in world.completions) == may_extend
    (end,) = world.answer(call, seconds=10)
    assert end.error is not None


def test_extended_read_does_not_delay_the_timeout_of_a_later_call() -> None:
    world = World()
    world.answer(world.query(b"0"))
    world.servers[0].intercept = swallow_reads
    deadline = world.now + SECOND
    first, second = [world.client.query(b"q", world.now, deadline, may_extend=True) for _ in "ab"]
    report_progress(world, world.servers[0], first, seconds=2)
    assert first not in world.completions
    assert second in world.completions
