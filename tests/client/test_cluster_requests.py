"""When polls and requests to close a session are sent, repeated and ended."""

from types import SimpleNamespace

import pytest

from distinv.client.admin.cluster_requests import Polls, SessionCloser, SnapshotChannel
from distinv.client.open_calls import OpenCalls
from distinv.client.routing.servers import Server
from distinv.config import Limits, Timing
from distinv.errors import NoServer, PermissionDenied
from distinv.wire.codec import encode
from distinv.wire.messages import (
    EndSession,
    KeyAnswer,
    RequestNotAppended,
    SessionEnded,
    SnapshotPull,
    StatusRequest,
)

SILENCE = Timing().client_silence_us
DEADLINE = 100 * SILENCE
SERVERS = [1, 2, 3]


@pytest.fixture
def calls():
    return OpenCalls()


@pytest.fixture
def closer(calls):
    return SessionCloser(SimpleNamespace(calls=calls, timing=Timing()), NoServer)


@pytest.fixture
def polls(calls):
    return Polls(SimpleNamespace(calls=calls, timing=Timing()), NoServer)


def ended(calls):
    """Return the class of the error, or else the servers that replied, by call."""
    return {
        each.call: type(each.error) if each.error else [reply.node for reply in each.replies]
        for each in calls.completions
    }


def test_close_is_repeated_after_each_silence_until_it_is_confirmed(calls, closer):
    call = closer.submit(7, 10, DEADLINE)
    assert closer.due_requests(10) == [EndSession(7, pass_on=False)]
    assert closer.deadline() == 10 + SILENCE
    assert closer.due_requests(9 + SILENCE) == []
    assert closer.due_requests(10 + SILENCE, pass_on=True) == [EndSession(7, pass_on=True)]
    closer.ended(SessionEnded(8))
    assert ended(calls) == {}
    closer.ended(SessionEnded(7))
    assert (ended(calls), closer.deadline()) == ({call: []}, None)


def test_close_is_sent_at_once_if_it_is_new_or_the_server_has_changed(closer):
    closer.submit(7, 10, DEADLINE)
    closer.due_requests(10)
    closer.submit(8, 11, DEADLINE)
    assert closer.due_requests(11) == [EndSession(7), EndSession(8)]
    closer.rewind(12)
    assert closer.due_requests(12) == [EndSession(7), EndSession(8)]


def test_denied_close_fails_only_the_calls_for_that_session(calls, closer):
    denied = closer.submit(7, 0, DEADLINE)
    closer.submit(8, 0, DEADLINE)
    closer.rejected(RequestNotAppended(7, 0, 0, "denied", "not yours", 0, None))
    assert ended(calls) == {denied: PermissionDenied}
    assert closer.due_requests(0) == [EndSession(8)]


def test_expired_close_fails_and_is_not_sent_again(calls, closer):
    call = closer.submit(7, 0, DEADLINE)
    calls.expire(DEADLINE)
    assert (ended(calls), closer.due_requests(DEADLINE)) == ({call: NoServer}, [])


def test_cancelled_requests_leave_nothing_behind(calls, closer, polls):
    closer.detach(calls.open[closer.submit(7, 0, DEADLINE)])
    polls.detach(calls.open[start(polls)])
    assert (len(calls), ended(calls)) == (0, {})
    assert (closer.due_requests(0), asked(polls, 0)) == ([], [])


def start(polls, skipped=None):
    return polls.submit(
        DEADLINE, lambda node, number: None if node == skipped else StatusRequest(number)
    )


def asked(polls, now, servers=SERVERS):
    return [node for node, _ in polls.due_requests(servers, now)]


def answer(polls, call, node):
    polls.reply(node, KeyAnswer(call, node, "", b"", ""), SERVERS)


def test_poll_ends_as_soon_as_every_server_that_it_asks_has_replied(calls, polls):
    call = start(polls, skipped=2)
    assert polls.due_requests(SERVERS, 0) == [(1, StatusRequest(call)), (3, StatusRequest(call))]
    answer(polls, call, 2)
    answer(polls, call + 1, 1)
    answer(polls, call, 3)
    assert ended(calls) == {}
    answer(polls, call, 1)
    assert (ended(calls), polls.deadline()) == ({call: [3, 1]}, None)


def test_poll_waits_for_silent_servers_for_one_silence_from_its_first_request(calls, polls):
    call = start(polls)
    assert (asked(polls, 5, servers=[]), polls.deadline()) == ([], None)
    polls.on_deadline(5)
    assert asked(polls, 10, servers=[1]) == [1]
    assert asked(polls, 20) == [2, 3]
    answer(polls, call, 2)
    assert polls.deadline() == 10 + SILENCE
    polls.on_deadline(9 + SILENCE)
    assert ended(calls) == {}
    polls.on_deadline(10 + SILENCE)
    assert ended(calls) == {call: [2]}


def test_poll_waits_longer_while_the_client_is_connecting(calls, polls):
    call = start(polls)
    asked(polls, 0)
    answer(polls, call, 1)
    polls.on_deadline(SILENCE, is_connecting=True)
    assert (ended(calls), polls.deadline()) == ({}, SILENCE + SILENCE // 2)


@pytest.mark.parametrize("is_connecting", [False, True])
def test_poll_without_replies_starts_again_and_fails_at_its_deadline(calls, polls, is_connecting):
    call = start(polls)
    asked(polls, 0)
    polls.on_deadline(SILENCE, is_connecting=is_connecting)
    assert (asked(polls, SILENCE), polls.deadline()) == (SERVERS, 2 * SILENCE)
    calls.expire(DEADLINE)
    assert (ended(calls), polls.deadline()) == ({call: NoServer}, None)


def test_only_unanswered_requests_are_repeated_on_a_new_link(polls):
    call = start(polls)
    asked(polls, 0)
    answer(polls, call, 1)
    polls.resend(1)
    polls.resend(2)
    assert asked(polls, 1) == [2]


def test_backup_connects_only_to_a_server_without_a_link_and_passes_chunks_on():
    connected, sent, received = [], [], []
    endpoint = SimpleNamespace(connected=lambda node: node == 1, send=lambda *a: sent.append(a))
    channel = SnapshotChannel(endpoint, Timing(), Limits(), lambda *a: connected.append(a))
    pull = SnapshotPull(b"", 0, 0)
    channel.pull(1, pull, 10)
    channel.pull(2, pull, 20)
    assert (connected, sent) == ([(2, 20)], [(1, encode(pull), 10), (2, encode(pull), 20)])

    channel.on_part(Server(2), "unwanted", 30)
    channel.listener = lambda *arguments: received.append(arguments)
    channel.on_part(Server(2), "chunk", 40)
    assert received == [(2, "chunk", 40)]
