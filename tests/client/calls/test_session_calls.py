"""A client session's calls: their limit, cancellation, and handover to a successor."""

import pytest
from support.client.client_parts import NEVER, new_context
from support.client.client_script import swallow_reads
from support.client.client_world import MILLISECOND, SECOND, World

from distinv.client.session import ClientSession
from distinv.entry import NodeId
from distinv.errors import HistoryMismatch, OutcomeUnknown, Overloaded
from distinv.wire.mark import Mark
from distinv.wire.messages import (
    AdminRequest,
    EndSession,
    HistoryAnswer,
    HistoryQuery,
    Query,
    StatusRequest,
)

MARK = Mark(7, bytes(8), 5, 0, 1).encode()

CALLS = {
    "command": lambda client, now: client.submit(b"a", now, NEVER),
    "read": lambda client, now: client.query(b"a", now, NEVER),
    "admin": lambda client, now: client.admin_request("remove", 2, now, NEVER),
    "status": lambda client, now: client.status(now, NEVER),
    "end_session": lambda client, now: client.end_session(5, now, NEVER),
    "outcome": lambda client, now: client.outcome_of(5, 1, NEVER),
}


@pytest.mark.parametrize("kind", ["status", "end_session", "outcome"])
def test_other_calls_share_the_room_for_commands_and_reads(kind: str) -> None:
    client = ClientSession(new_context(pending_commands=3, pending_reads=2))
    for _ in range(5):
        CALLS[kind](client, 0)
    with pytest.raises(Overloaded, match="too many pending calls"):
        CALLS[kind](client, 0)


@pytest.mark.parametrize("kind", CALLS)
def test_cancelled_call_leaves_nothing_to_send_or_complete(kind: str) -> None:
    world = World()
    call = CALLS[kind](world.client, world.now)
    assert not world.client.is_idle
    world.client.detach(call)
    assert world.client.is_idle
    world.run_for(10 * MILLISECOND)
    assert not world.completions
    assert {type(each).__name__ for each in world.servers[0].received} <= {"Ping"}


@pytest.mark.parametrize("kind", ["command", "read", "admin", "status", "end_session"])
def test_call_makes_an_idle_client_search_for_servers_sooner(kind: str) -> None:
    world = World()
    world.crash(1)
    world.run_for(60 * SECOND)
    planned = world.client.traffic.deadline()
    CALLS[kind](world.client, world.now)
    assert world.client.traffic.deadline() < planned


def test_calls_default_to_the_careful_options() -> None:
    world = World()
    read, admin, status, _ = (
        CALLS[kind](world.client, world.now) for kind in ("read", "admin", "status", "end_session")
    )
    world.run_for(10 * MILLISECOND)
    received = world.servers[0].received
    assert Query(read, True, 0, b"a", 0) in received
    assert AdminRequest(admin, "remove", 2, False, "") in received
    assert StatusRequest(status, True) in received
    assert EndSession(5) in received


def test_client_is_idle_during_a_long_poll_but_not_before_a_cancellation_is_decided() -> None:
    world = World()
    client = world.client
    assert client.linked_address is None
    world.answer(world.submit(b"a"))
    assert client.linked_address == world.servers[0].address
    client.query(b"changes", world.now, NEVER, patience_us=SECOND)
    assert client.is_idle
    call = world.submit(b"b")
    client.traffic.flush(world.now)
    client.detach(call)
    assert not client.is_idle


def test_history_is_reported_as_mismatched_only_after_a_server_has_denied_it() -> None:
    world = World()
    (server,) = world.servers
    world.client.traffic.history.saw(NodeId(9), MARK, checked=True)
    world.client.check_history()
    server.intercept = lambda server, peer, message: isinstance(message, HistoryQuery)
    world.query(b"a")
    world.run_for(10 * MILLISECOND)
    server.send(world.client_endpoint.self_id, HistoryAnswer(MARK, False))
    world.run_for(MILLISECOND)
    with pytest.raises(HistoryMismatch):
        world.client.check_history()


def test_successor_takes_over_the_session_servers_counters_and_long_polls() -> None:
    world = World()
    old, (server,) = world.client, world.servers
    server.intercept = swallow_reads
    world.answer(world.submit(b"a"))
    poll = old.query(b"changes", world.now, NEVER, linearizable=False, min_seq=3, patience_us=9)
    (last,) = world.answer(world.submit(b"b"))
    old.traffic.history.saw(server.node, MARK, checked=True)

    new = ClientSession(new_context())
    new.succeed(old, old.progress, old.pending_reads)
    assert (new.progress, new.counters()) == (old.progress, old.counters())
    assert new.traffic.has_results
    assert new.traffic.history.has_data
    assert [(each.name, each.address) for each in new.servers] == [(server.name, server.address)]
    assert new.traffic.reads.next_query(0) == Query(poll, False, 3, b"changes", 9)
    assert new.submit(b"c", 0, NEVER) > last.call + 1


def test_command_assumed_to_be_sent_is_in_doubt_and_is_sent_again() -> None:
    world = World()
    client = world.client
    world.answer(world.submit(b"a"))
    resent, cancelled = world.submit(b"b"), world.submit(b"c")
    before = client.resends
    client.assume_sent(world.now)
    assert isinstance(client.detach(cancelled), OutcomeUnknown)
    world.answer(resent, seconds=0.01)
    assert world.log.effects == [b"a", b"b"]
    assert client.resends != before
    assert client.counters()["command_retries"] == 2
