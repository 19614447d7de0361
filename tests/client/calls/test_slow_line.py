"""A client repeats no request that is still in transit, and an idle watch costs few datagrams."""

import pytest
from support.client.client_world import CLIENT_ADDRESS, MILLISECOND, SECOND, FakeServer, World

from distinv.entry import NodeId
from distinv.errors import TimedOut
from distinv.transport.api import Address
from distinv.wire.messages import Answer, Message, Query, Request

BYTES_PER_S = 64_000


def answer_with_size(server: FakeServer, peer: NodeId, message: Message) -> bool:
    """Answer a query with the number of bytes that it names, after its patience has run out."""
    if not isinstance(message, Query):
        return False
    answer = Answer(message.number, bytes(int(message.query)))
    server.world.after(message.patience_us, server.send, peer, answer)
    return True


def connect(world: World) -> None:
    world.refusing = False
    for server in world.servers:
        server.intercept = answer_with_size
    world.answer(world.submit(b"first"))
    world.run_for(SECOND)
    world.servers[0].received.clear()


class SlowWorld(World):
    """A client behind a line of 512 kbit/s that, like TCP, loses and reorders nothing."""

    def __init__(self) -> None:
        self.free_at = {"up": 0, "down": 0}
        super().__init__(3)
        for endpoint in (self.client_endpoint, *(server.endpoint for server in self.servers)):
            endpoint.is_reliable = lambda address: True
        connect(self)

    def send(self, source: Address, destination: Address, data: bytes) -> None:
        way = "up" if source == CLIENT_ADDRESS else "down"
        self.free_at[way] = max(self.free_at[way], self.now) + len(data) * SECOND // BYTES_PER_S
        self.at(self.free_at[way] + 50 * MILLISECOND, self.deliver, source, destination, data)

    def stall(self, duration_us: int) -> None:
        """Delay everything on the line, as TCP does while it repairs a loss."""
        self.free_at = {way: time + duration_us for way, time in self.free_at.items()}
        self._heap[:] = sorted(
            (time + duration_us if call == self.deliver else time, order, call, arguments)
            for time, order, call, arguments in self._heap
        )

    def count(self, kind: type) -> int:
        return sum(len(server.received_of_type(kind)) for server in self.servers)


def succeed(world: World, *calls: int) -> None:
    assert [done.error for done in world.answer(*calls)] == [None] * len(calls)


def long_poll(world: World, size: bytes = b"1") -> int:
    deadline = world.now + 10 * SECOND
    return world.client.query(size, world.now, deadline, linearizable=False, patience_us=SECOND)


def time_to_leave(world: World) -> int:
    began = world.now
    world.run_until(lambda: world.client.current_server != 1, began + 10 * SECOND)
    return world.now - began


@pytest.mark.slow
@pytest.mark.parametrize("stall_us", [0, 600 * MILLISECOND])
@pytest.mark.parametrize("kind", ["read", "long poll", "poll"])
def test_response_that_is_arriving_is_not_requested_again(kind: str, stall_us: int) -> None:
    world = SlowWorld()
    if kind == "read":
        call = world.query(b"300000")
    elif kind == "long poll":
        call = long_poll(world, b"300000")
    else:
        call = world.client.poll(
            lambda node, number: Query(number, False, 0, b"300000") if node == 2 else None,
            world.now,
            world.now + 10 * SECOND,
        )
    world.run_for(2 * SECOND)
    world.stall(stall_us)
    succeed(world, call)
    assert world.count(Query) == 1


@pytest.mark.slow
@pytest.mark.parametrize("stall_at_ms", [200, 2_000, 8_000], ids=["start", "request", "reply"])
def test_large_command_is_sent_once(stall_at_ms: int) -> None:
    world = SlowWorld()
    retries = world.client.counters()["command_retries"]
    call = world.submit(bytes(300_000), seconds=20)
    world.run_for(stall_at_ms * MILLISECOND)
    world.stall(1_500 * MILLISECOND)
    succeed(world, call)
    assert world.client.counters()["command_retries"] == retries


@pytest.mark.slow
@pytest.mark.parametrize(("reads", "size"), [(1, b"300000"), (60, b"5000")])
def test_calls_that_queue_behind_responses_are_sent_once(reads: int, size: bytes) -> None:
    world = SlowWorld()
    calls = [world.query(size) for _ in range(reads)]
    world.run_for(200 * MILLISECOND)
    succeed(world, *calls, world.submit(b"sale"), world.query(b"1"))
    assert (world.count(Query), world.count(Request)) == (reads + 1, 1)


@pytest.mark.slow
def test_arriving_response_extends_only_a_default_timeout() -> None:
    world = SlowWorld()
    succeed(world, world.client.query(b"200000", world.now, world.now + SECOND, may_extend=True))
    (done,) = world.answer(world.query(b"200000", seconds=1))
    assert isinstance(done.error, TimedOut)


@pytest.mark.parametrize(("sells", "limit_ms"), [(True, 300), (False, 750)])
def test_client_leaves_a_server_that_stops_within_a_response(sells: bool, limit_ms: int) -> None:
    world = SlowWorld()
    long_poll(world, b"300000")
    world.run_for(2 * SECOND)
    world.blocked.add((world.servers[0].address, CLIENT_ADDRESS))
    if sells:
        world.submit(b"sale")
    assert time_to_leave(world) <= limit_ms * MILLISECOND


def test_read_on_a_long_path_outlasts_a_stall_but_not_a_dead_server() -> None:
    world = SlowWorld()
    world.query(b"300000")
    world.run_for(SECOND)
    world.blocked.add((world.servers[0].address, CLIENT_ADDRESS))
    assert 2 * SECOND < time_to_leave(world) < 3 * SECOND


@pytest.mark.slow
def test_large_responses_on_a_fast_line_do_not_hide_a_stuck_sale() -> None:
    world = World(3)
    connect(world)
    world.servers[0].intercept = lambda server, peer, message: (
        isinstance(message, Request) or answer_with_size(server, peer, message)
    )
    world.submit(b"sale")
    for _ in range(18):
        world.query(b"20000")
        world.run_for(50 * MILLISECOND)
    assert time_to_leave(world) <= 100 * MILLISECOND


def test_idle_watch_costs_five_datagrams_a_second() -> None:
    world = World()
    connect(world)
    before = world.sent
    for _ in range(20):
        succeed(world, long_poll(world))
    assert round((world.sent - before) / 20) <= 5


@pytest.mark.parametrize("idle_ms", [1, 400, 530, 900])
@pytest.mark.parametrize(("sells", "limit_ms"), [(True, 300), (False, 750)])
def test_client_with_an_idle_watch_fails_over(idle_ms: int, sells: bool, limit_ms: int) -> None:
    world = World(3)
    connect(world)
    long_poll(world)
    world.run_for(idle_ms * MILLISECOND)
    world.crash(1)
    if sells:
        world.submit(b"sale")
    assert time_to_leave(world) <= limit_ms * MILLISECOND


def test_silence_during_an_idle_watch_does_not_count_against_a_sale() -> None:
    world = SlowWorld()
    long_poll(world)
    world.run_for(450 * MILLISECOND)
    succeed(world, world.submit(b"sale"))
    world.run_for(SECOND)
    assert (world.count(Query), world.count(Request)) == (1, 1)


@pytest.mark.slow
def test_slow_pages_do_not_hide_a_sale_that_the_server_leaves_unanswered() -> None:
    world = SlowWorld()
    world.servers[0].intercept = lambda server, peer, message: (
        isinstance(message, Request) or answer_with_size(server, peer, message)
    )
    world.submit(b"sale", seconds=60)
    for _ in range(5):
        world.answer(world.query(b"22000"))
    assert world.count(Request) > 1
