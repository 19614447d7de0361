"""The session lifecycle: opening, expiry, and closing through the log."""

from support.client.client_script import own_outcome, requests, swallow, swallow_reads
from support.client.client_world import MILLISECOND, SECOND, FakeServer, World

from distinv.config import Limits
from distinv.entry import NodeId
from distinv.errors import OutcomeUnknown
from distinv.inventory.protocol.commands import session_key
from distinv.wire.messages import EndSession, Message, OpenSession, Query, Request

# --- Opening ----------------------------------------------------------------------------------


def test_reads_open_no_session() -> None:
    world = World()
    (end,) = world.answer(world.query(b"q"))
    assert end.value == b"answer:q"
    assert world.client.session == 0
    assert world.log.opened == 0


def test_open_session_is_retried_with_the_same_nonce() -> None:
    world = World(2)

    def open_and_die(server: FakeServer, peer: NodeId, message: Message) -> bool:
        if isinstance(message, OpenSession):
            world.log.open(message.nonce)
            world.crash(1)
            world.lead(2)
        return isinstance(message, OpenSession)

    world.servers[0].intercept = open_and_die
    world.answer(world.submit(b"a"))
    assert world.log.opened == 1
    nonces = {
        message.nonce
        for server in world.servers
        for message in server.received
        if isinstance(message, OpenSession)
    }
    assert len(nonces) == 1


# --- Expiry -----------------------------------------------------------------------------------


def test_expired_session_is_reopened_transparently() -> None:
    world = World()
    world.answer(world.submit(b"0"))
    first = world.client.session
    world.log.expire_all()
    calls = [world.submit(b"%d" % number) for number in range(1, 5)]
    ends = world.answer(*calls)
    assert [end.value for end in ends] == [b"ok:1", b"ok:2", b"ok:3", b"ok:4"]
    assert [end.number for end in ends] == [1, 2, 3, 4]
    assert world.client.session not in (0, first)
    assert world.log.effects == [b"%d" % number for number in range(5)]


def test_session_expiry_fails_commands_in_flight_and_sends_queued_ones() -> None:
    world = World(limits=Limits(session_window=3))
    world.answer(world.submit(b"0"))
    world.servers[0].intercept = swallow
    calls = [world.submit(b"%d" % number) for number in range(1, 6)]
    world.run_for(20 * MILLISECOND)
    old = world.client.session
    world.log.expire_all()
    world.servers[0].intercept = None
    world.crash(1)
    world.restart(1)
    ends = world.answer(*calls)
    unknown = [end.error for end in ends[:3]]
    assert all(isinstance(error, OutcomeUnknown) for error in unknown)
    keys = [error.idempotency_key for error in unknown if isinstance(error, OutcomeUnknown)]
    assert keys == [session_key(old, number) for number in (2, 3, 4)]
    assert [end.value for end in ends[3:]] == [b"ok:4", b"ok:5"]
    assert world.log.effects == [b"0", b"4", b"5"]


def test_client_recovers_from_session_expiry_even_if_replies_are_lost() -> None:
    world = World()
    world.answer(world.submit(b"0"))
    world.log.expire_all()

    def answer_the_first_only(server: FakeServer, peer: NodeId, message: Message) -> bool:
        return isinstance(message, Request) and message.number > 2 and message.session == 4096

    world.servers[0].intercept = answer_the_first_only
    calls = [world.submit(b"a"), world.submit(b"b")]
    world.run_for(20 * MILLISECOND)
    later = world.submit(b"c")
    ends = world.answer(*calls)
    world.answer(later)
    sent = [(each.number, each.command) for each in requests(world.servers[0])]
    assert sent == [(1, b"0"), (2, b"a"), (3, b"b"), (1, b"a"), (2, b"c")]
    assert ends[0].value == b"ok:a"
    assert isinstance(ends[1].error, OutcomeUnknown)


def test_cancelled_command_is_dropped_with_its_expired_session() -> None:
    world = World()
    world.answer(world.submit(b"0"))
    world.servers[0].intercept = swallow
    call = world.submit(b"a")
    world.run_for(20 * MILLISECOND)
    watched = own_outcome(world, 2)
    world.client.detach(call)
    world.log.expire_all()
    world.servers[0].intercept = None
    world.crash(1)
    world.restart(1)
    (outcome,) = world.answer(watched)
    assert isinstance(outcome.error, OutcomeUnknown)
    (end,) = world.answer(world.submit(b"b"))
    assert end.value == b"ok:b"
    assert world.log.effects == [b"0", b"b"]


# --- Closing another client's session ---------------------------------------------------------


def test_client_can_close_the_session_of_another_client() -> None:
    world = World(2)
    world.servers[0].intercept = lambda server, peer, message: isinstance(message, EndSession)
    call = world.client.end_session(12_345, world.now, world.now + 10 * SECOND)
    world.run_for(SECOND)
    assert call not in world.completions
    assert len(world.servers[0].received_of_type(EndSession)) > 1, (
        "the request is resent until it is confirmed"
    )
    world.lead(2)
    (end,) = world.answer(call)
    assert end.error is None
    assert world.log.ended == [12_345]


def test_client_switches_to_the_leader_to_close_a_session() -> None:
    """A follower drops the request without replying."""
    world = World(2)
    world.cut.add(world.servers[0].address)
    world.answer(world.query(b"q", linearizable=False))
    world.cut.clear()
    world.run_for(SECOND)
    assert (world.client.current_server, world.client.router.table.leader) == (2, 1)
    call = world.client.end_session(12_345, world.now, world.now + 10 * SECOND)
    began = world.now
    (end,) = world.answer(call)
    assert end.error is None
    assert world.now - began < world.timing.heartbeat_us


def test_closing_a_session_does_not_block_reads_if_leader_is_unreachable() -> None:
    world = World(2)
    world.cut.add(world.servers[0].address)
    world.answer(world.query(b"0", linearizable=False))
    world.client.end_session(12_345, world.now, world.now + 10 * SECOND)
    for _ in range(20):
        began = world.now
        world.answer(world.query(b"q", linearizable=False))
        assert world.now - began <= world.timing.client_ping_us + 10 * MILLISECOND
        world.run_for(50 * MILLISECOND)
    assert len(world.servers[1].received_of_type(Query)) == 21, "no query was sent twice"


def test_closing_a_session_does_not_resend_reads_if_leader_is_unreachable() -> None:
    """This holds even if an earlier attempt to reach the leader did cause a resend."""
    world = World(2)
    world.answer(world.query(b"0", linearizable=False))
    world.cut.add(world.servers[0].address)
    world.answer(world.query(b"1", linearizable=False))
    world.lead(1)
    world.run_for(SECOND)
    assert world.client.current_server == NodeId(2)
    world.servers[1].intercept = swallow_reads
    asked = len(world.servers[1].received_of_type(Query))
    world.query(b"slow", linearizable=False)
    world.client.end_session(12_345, world.now, world.now + 10 * SECOND)
    world.run_for(2 * SECOND)
    assert len(world.servers[1].received_of_type(Query)) == asked + 1
