"""How a client's traffic ties its calls to the history check, the timers and the link."""

from collections.abc import Callable

import pytest
from support.client.client_parts import NEVER, TIMING
from support.client.client_world import CLIENT_ADDRESS, MILLISECOND, SECOND, FakeServer, World

from distinv.api.values import UNKNOWN_COMMAND
from distinv.config import Limits
from distinv.entry import NodeId
from distinv.errors import InvalidRequest, NoQuorum, OutcomeUnknown, PermissionDenied
from distinv.inventory.protocol.outcomes import Cancelled, encode_outcome
from distinv.wire.events import LinkReset, Notice
from distinv.wire.mark import BEGINNING, Mark
from distinv.wire.messages import (
    Answer,
    EndSession,
    Goodbye,
    HistoryAnswer,
    HistoryQuery,
    Message,
    OpenSession,
    Ping,
    Query,
    QueryFailed,
    Replies,
    Reply,
    Request,
    RequestNotAppended,
    StatusRequest,
)

OLD, NEW = (Mark(seq, bytes(8), seq, 0, 0).encode() for seq in (1, 2))
MOMENT = 5 * MILLISECOND
"""Long enough for a few round trips, and shorter than any of the client's timers."""

START: dict[type, Callable[[World], int]] = {
    Request: lambda world: world.submit(b"a"),
    Query: lambda world: world.query(b"a"),
    HistoryQuery: lambda world: unchecked(world).query(b"a"),
    EndSession: lambda world: world.client.end_session(5, world.now, NEVER),
    StatusRequest: lambda world: world.client.status(world.now, NEVER),
}
"""For each kind of request, a function that makes the client send one."""


def connected(servers: int = 1) -> tuple[World, FakeServer]:
    """Return a world whose client has an open session, and the leader."""
    world = World(servers)
    world.answer(world.submit(b"first"))
    world.run_for(MOMENT)
    world.servers[0].received.clear()
    return world, world.servers[0]


def unchecked(world: World) -> World:
    """Make the client see changes elsewhere, so that its servers must prove their history."""
    world.client.traffic.history.saw(NodeId(9), OLD, checked=True)
    return world


def ignore(server: FakeServer, kind: type) -> list[int]:
    """Ignore one kind of request. Return a list that collects their times of arrival."""
    times: list[int] = []

    def intercept(server: FakeServer, peer: NodeId, message: Message) -> bool:
        if type(message) is kind:
            times.append(server.world.now)
        return type(message) is kind

    server.intercept = intercept
    return times


def tell(server: FakeServer, message: Message) -> None:
    """Let the client's requests arrive, send it a message, and let it react."""
    world = server.world
    world.run_for(MOMENT)
    server.send(world.client_endpoint.self_id, message)
    world.run_for(MOMENT)


def mark_of(world: World) -> bytes:
    return world.client.traffic.history.query(0, 0, 0).mark


# --- Timers -----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("kind", "timeout"),
    [
        (Request, TIMING.client_answer_us),
        (Query, TIMING.client_read_us),
        (HistoryQuery, TIMING.client_read_us),
        (EndSession, TIMING.client_silence_us),
        (StatusRequest, TIMING.client_silence_us),
    ],
)
def test_ignored_request_is_repeated_at_its_timeout(kind: type, timeout: int) -> None:
    world, server = connected()
    times = ignore(server, kind)
    began = world.now
    START[kind](world)
    world.run_for(timeout - 1)
    assert len(times) == 1
    assert world.client.traffic.deadline() == began + timeout
    assert server.received_of_type(Ping), "a server that owes a response is watched"
    world.run_until(lambda: len(times) == 2, world.now + 100 * MILLISECOND)
    assert len(times) == 2


@pytest.mark.parametrize("kind", [Request, Query, HistoryQuery])
def test_paused_client_does_not_blame_its_server(kind: type) -> None:
    world, server = connected()
    ignore(server, kind)
    START[kind](world)
    world.run_for(MOMENT)
    world.client.traffic.on_deadline(world.now + 5 * SECOND)
    assert world.client.current_server == server.node


@pytest.mark.parametrize(("lateness", "stays"), [(0, False), (1, True)])
def test_client_counts_as_paused_if_it_is_late_by_more_than_a_ping_interval(
    lateness: int, stays: bool
) -> None:
    world, server = connected()
    ignore(server, Request)
    world.submit(b"a")
    world.run_for(TIMING.client_answer_us - 1)
    traffic = world.client.traffic
    traffic.on_deadline(traffic.deadline() + TIMING.client_ping_us + lateness)
    assert (world.client.current_server == server.node) == stays


@pytest.mark.parametrize("kind", [Request, Query, HistoryQuery])
def test_only_a_command_uses_up_its_attempts_when_requests_time_out(kind: type) -> None:
    world = World(limits=Limits(client_attempts=1))
    ignore(world.servers[0], kind)
    call = START[kind](world)
    if kind is HistoryQuery:
        call = world.submit(b"a")
    world.run_for(TIMING.client_read_us + 100 * MILLISECOND)
    ended = world.completions.get(call)
    assert (ended and type(ended.error)) is (OutcomeUnknown if kind is Request else None)


def test_client_stops_watching_a_server_when_no_call_needs_its_history_check() -> None:
    world, server = connected()
    ignore(server, HistoryQuery)
    call = START[HistoryQuery](world)
    world.run_for(MOMENT)
    world.client.detach(call)
    world.run_for(TIMING.client_silence_us)
    assert not server.received_of_type(Ping)


@pytest.mark.parametrize("kind", START)
def test_request_is_repeated_soon_after_its_link_was_reset(kind: type) -> None:
    world, server = connected()
    times = ignore(server, kind)
    START[kind](world)
    world.run_for(MOMENT)
    world.client_endpoint.events.append(LinkReset(server.node, "refused"))
    world.run_for(TIMING.client_backoff_floor_us + MOMENT)
    assert len(times) == 2


@pytest.mark.parametrize("kind", [Request, Query, HistoryQuery, EndSession])
def test_request_is_due_again_at_once_when_its_server_falls_silent(kind: type) -> None:
    world, server = connected()
    times = ignore(server, kind)
    START[kind](world)
    world.run_for(MOMENT)
    world.client.traffic.silent(world.now)
    world.run_for(MOMENT)
    assert len(times) == 2


@pytest.mark.parametrize("kind", [Request, Query, HistoryQuery])
def test_news_of_a_leader_ends_the_backoff(kind: type) -> None:
    world, server = connected()
    times = ignore(server, kind)
    call = START[kind](world)
    world.run_for(MOMENT)
    refusal = {
        Request: RequestNotAppended(world.client.session, 2, 1, "overloaded", "", 0, None),
        Query: QueryFailed(call, "overloaded", "", 0, None),
        HistoryQuery: QueryFailed(0, "overloaded", "", 0, None),
    }
    server.send(world.client_endpoint.self_id, refusal[kind])
    server.push_servers(world.log.ballot)
    world.run_for(MILLISECOND)
    assert len(times) == 2


@pytest.mark.parametrize("kind", START)
def test_call_restores_a_discarded_link_at_once(kind: type) -> None:
    world, server = connected()
    times = ignore(server, kind)
    world.client_endpoint.forget(server.node)
    world.restart(1)
    START[kind](world)
    world.run_for(TIMING.client_backoff_floor_us + 2 * MOMENT)
    assert times


# --- History ----------------------------------------------------------------------------------


def test_history_query_describes_the_session() -> None:
    world, server = connected()
    nonce = world.client.progress.nonce
    world.answer(START[HistoryQuery](world))
    assert server.received_of_type(HistoryQuery) == [
        HistoryQuery(OLD, 9, world.client.session, nonce, 1)
    ]


def test_undecided_server_gets_only_local_reads_and_explains_the_other_failures() -> None:
    world, server = connected()
    times = ignore(server, HistoryQuery)
    strict = unchecked(world).query(b"strict", seconds=0.05)
    local = world.query(b"local", linearizable=False)
    world.run_for(MOMENT)
    assert not server.received_of_type(Query)
    tell(server, QueryFailed(0, "no_quorum", "", 0, None))
    assert [each.number for each in server.received_of_type(Query)] == [local]
    assert type(world.answer(strict)[0].error) is NoQuorum
    world.submit(b"a")
    world.run_for(TIMING.client_ping_us)
    assert len(times) == 2
    assert abs(times[1] - times[0] - 2 * MOMENT - TIMING.client_ping_us) < MILLISECOND
    assert not server.received_of_type(Request)


@pytest.mark.parametrize(
    "message", [HistoryAnswer(OLD, True), QueryFailed(0, "overloaded", "", 0, None)]
)
def test_only_the_current_server_can_end_the_history_check(message: Message) -> None:
    world, server = connected(2)
    world.answer(START[StatusRequest](world))
    times = ignore(server, HistoryQuery)
    START[HistoryQuery](world)
    tell(world.servers[1], message)
    world.run_for(2 * TIMING.client_ping_us)
    assert len(times) == 1


@pytest.mark.parametrize(
    ("message", "kept"),
    [(Reply(1, 1, b"", NEW), NEW), (Answer(99, b"", NEW), OLD)],
    ids=["reply", "answer"],
)
def test_reply_proves_a_servers_history_but_an_answer_does_not(
    message: Message, kept: bytes
) -> None:
    world, server = connected()
    unchecked(world)
    tell(server, message)
    assert mark_of(world) == kept


def test_session_ties_the_client_to_its_cluster_until_it_is_forgotten() -> None:
    assert not World().client.traffic.bound
    assert unchecked(World()).client.traffic.bound
    world, server = connected()
    traffic = world.client.traffic
    assert (traffic.bound, mark_of(world)) == (True, BEGINNING)
    traffic.forget_cluster()
    assert (traffic.bound, mark_of(world)) == (False, b"")
    world.answer(world.submit(b"a"))
    assert len(server.received_of_type(OpenSession)) == 1


@pytest.mark.parametrize(
    ("message", "has_results"),
    [
        (Reply(1, 1, encode_outcome(Cancelled(0))), False),
        (Reply(1, 1, b"receipt"), True),
        (Answer(99, b"", BEGINNING), False),
        (Answer(99, b"", OLD), True),
    ],
)
def test_client_has_results_from_its_first_receipt_or_data_on(
    message: Message, has_results: bool
) -> None:
    world = World()
    world.answer(world.query(b"a"))
    tell(world.servers[0], message)
    assert world.client.traffic.has_results == has_results
    tell(world.servers[0], Reply(1, 1, encode_outcome(Cancelled(0))))
    assert world.client.traffic.has_results == has_results


# --- Other messages ---------------------------------------------------------------------------


def test_bundled_replies_complete_their_commands_and_show_that_there_is_a_leader() -> None:
    world, server = connected()
    ignore(server, Request)
    calls, session = [world.submit(b"a"), world.submit(b"b")], world.client.session
    world.client.router.leaderless = True
    tell(server, Replies((Reply(session, 2, b"A"), Reply(session, 3, b"B"))))
    assert [world.completions[call].value for call in calls] == [b"A", b"B"]
    assert not world.client.router.leaderless


def test_refusal_to_close_a_session_fails_the_call() -> None:
    world, server = connected()
    ignore(server, EndSession)
    call = START[EndSession](world)
    tell(server, RequestNotAppended(5, 0, 0, "permission_denied", "not yours", 0, None))
    assert type(world.completions[call].error) is PermissionDenied


def test_command_unknown_to_an_up_to_date_server_is_invalid() -> None:
    world, server = connected()
    ignore(server, Request)
    call, session = world.submit(b"a"), world.client.session
    tell(server, RequestNotAppended(session, 2, 1, "invalid_request", UNKNOWN_COMMAND, 0, None))
    assert type(world.completions[call].error) is InvalidRequest


def test_status_includes_the_servers_that_only_a_reply_names() -> None:
    world = World(2)
    world.targets = lambda: [world.servers[0].address]
    (status,) = world.answer(START[StatusRequest](world))
    assert [reply.node for reply in status.replies] == [1, 2]


def test_closing_client_says_goodbye() -> None:
    world, server = connected()
    for _, datagram in world.client.traffic.goodbye(world.now):
        server.receive(datagram, CLIENT_ADDRESS)
    assert server.received == [Goodbye()]


def test_only_the_first_sixteen_notices_are_kept_until_they_are_taken() -> None:
    world = World()
    notices = [Notice("small_mtu", ("10.0.0.1", port), "") for port in range(1, 18)]
    world.client_endpoint.events.extend(notices)
    world.client.traffic.flush(world.now)
    assert world.client.traffic.take_notices() == notices[:16]
    assert world.client.traffic.take_notices() == []
