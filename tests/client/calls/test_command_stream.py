"""The command stream on its own: exact limits, timers, and what each reply means for a command."""

from typing import Any

import pytest
from support.client.client_parts import NEVER, TIMING, new_context, take_results

from distinv.client.stream import CommandStream, StreamProgress, UnclaimedOutcomes
from distinv.errors import (
    DistinvError,
    InvalidRequest,
    OutcomeUnknown,
    Overloaded,
    PermissionDenied,
    Unavailable,
)
from distinv.inventory.protocol.commands import session_key
from distinv.wire.messages import OpenSession, Reply, Request, RequestNotAppended, SessionOpened

SESSION = 1
TIMEOUT = TIMING.client_answer_us
PAUSE = TIMING.client_backoff_floor_us


class Rig:
    def __init__(self, seed: int = 1, **limits: int) -> None:
        self.context = new_context(seed, **limits)
        self.stream = CommandStream(self.context, lambda reason: Unavailable(f"[{reason}]"))

    def submit(self, *bodies: bytes) -> list[int]:
        return [self.stream.submit(body, NEVER, None) for body in bodies]

    def open(self, session: int = SESSION, now: int = 0) -> None:
        opening = self.stream.next_open(now)
        assert opening is not None
        self.stream.opened(SessionOpened(opening.nonce, session), now)

    def start(self, *bodies: bytes) -> list[int]:
        """Open a session and send the commands. Return their call ids."""
        calls = self.submit(*bodies)
        self.open()
        self.send()
        return calls

    def send(self, now: int = 0) -> list[tuple[int, int, bytes]]:
        """Return the number, attempt and body of each request that is due."""
        return [(each.number, each.copy, each.command) for each in self.stream.requests(now)]

    def reply(self, number: int, now: int = 0, session: int = SESSION) -> None:
        self.stream.reply(Reply(session, number, b"ok"), now)

    def refuse(
        self, number: int, attempt: int, reason: str, now: int = 0, session: int = SESSION
    ) -> None:
        message = RequestNotAppended(session, number, attempt, reason, "why", 0, None)
        self.stream.not_appended(message, now)

    def cancel(self, call: int) -> DistinvError:
        command: Any = self.context.calls.open[call]
        return self.stream.detach(command)

    def results(self) -> dict[int, Any]:
        return take_results(self.context)

    def assert_room_for(self, size: int) -> None:
        with pytest.raises(Overloaded):
            self.submit(bytes(size + 1))
        self.cancel(*self.submit(bytes(size)))


# --- Limits -----------------------------------------------------------------------------------


def test_command_may_have_one_byte_or_fill_the_window() -> None:
    rig = Rig(client_window_bytes=4)
    with pytest.raises(InvalidRequest, match="has 5 bytes, but must have between 1 and 4"):
        rig.submit(b"12345")
    rig.submit(b"1", b"1234")
    assert rig.stream.held == 2


def test_queue_regains_the_bytes_of_each_command_exactly_once() -> None:
    rig = Rig(client_queue_bytes=20)
    _, cancelled, _ = rig.start(b"a", b"bb", b"cccc")
    rig.assert_room_for(13)
    rig.reply(1)
    rig.assert_room_for(14)
    rig.cancel(cancelled)
    rig.assert_room_for(16)
    rig.reply(2)
    rig.assert_room_for(16)
    rig.refuse(3, 1, "session_expired")
    rig.assert_room_for(16)
    assert rig.stream.held == 1


def test_bytes_in_flight_may_reach_the_limit_also_after_going_back() -> None:
    rig = Rig(client_window_bytes=4)
    rig.submit(b"a", b"bbb", b"c", b"ddd", b"e")
    rig.open()
    assert rig.send() == [(1, 1, b"a"), (2, 1, b"bbb")]
    rig.stream.rewind(0)
    assert rig.send() == [(1, 2, b"a"), (2, 2, b"bbb")]
    rig.stream.rewind(0)
    rig.reply(2)
    assert rig.send() == [(1, 3, b"a"), (3, 1, b"c")]
    rig.reply(1)
    assert rig.send() == [(4, 1, b"ddd")]
    assert rig.stream.retries == 3


# --- Opening a session ------------------------------------------------------------------------


def test_session_is_requested_once_and_only_for_a_command() -> None:
    rig = Rig()
    stream, nonce = rig.stream, rig.stream.progress.nonce
    assert stream.next_open(0) is None
    rig.submit(b"a")
    assert stream.next_open(7) == OpenSession(nonce, "till", 1, False)
    assert stream.next_open(8) is None
    assert stream.deadline() == 7 + TIMEOUT
    stream.opened(SessionOpened(nonce + 2, 5), 9)
    stream.opened(SessionOpened(nonce, 0), 9)
    assert (stream.session, stream.in_flight) == (0, True)
    stream.opened(SessionOpened(nonce, SESSION), 9)
    stream.opened(SessionOpened(nonce, 6), 9)
    assert (stream.session, stream.in_flight) == (SESSION, False)
    assert list(stream.requests(9)) == [Request(SESSION, 1, 1, 1, b"a")]


def test_only_a_refusal_of_the_latest_request_for_a_session_counts() -> None:
    rig = Rig()
    stream, nonce = rig.stream, rig.stream.progress.nonce
    first, second = rig.submit(b"a", b"b")
    stream.next_open(0)
    rig.refuse(nonce, 1, "no_quorum", session=0)
    assert str(rig.cancel(first)) == "[no_quorum]"
    assert stream.next_open(PAUSE - 1) is None
    assert stream.next_open(PAUSE) == OpenSession(nonce, "till", 2)
    rig.refuse(nonce, 1, "permission_denied", session=0)
    rig.refuse(nonce + 2, 2, "permission_denied", session=0)
    assert (rig.results(), stream.in_flight) == ({}, True)
    rig.refuse(nonce, 2, "permission_denied", session=0)
    assert type(rig.results()[second]) is PermissionDenied
    assert (stream.held, stream.deadline()) == (0, None)
    rig.submit(b"c")
    assert stream.next_open(PAUSE) == OpenSession(nonce, "till", 3)


def test_opened_session_clears_the_earlier_failures() -> None:
    rig = Rig()
    first, _ = rig.submit(b"a", b"b")
    rig.stream.next_open(0)
    rig.stream.silent(0)
    rig.stream.next_open(0)
    rig.refuse(rig.stream.progress.nonce, 2, "no_leader", session=0)
    rig.open(now=PAUSE)
    assert str(rig.cancel(first)) == "[]"
    rig.send(PAUSE)
    assert rig.stream.timeout_at() == PAUSE + TIMEOUT


# --- Replies ----------------------------------------------------------------------------------


def test_messages_about_other_sessions_commands_or_attempts_are_ignored() -> None:
    rig = Rig()
    (call,) = rig.start(b"a")
    rig.reply(1, session=2)
    rig.reply(2)
    rig.refuse(1, 1, "session_expired", session=2)
    for number, attempt in [(2, 1), (1, 0), (1, 2)]:
        rig.refuse(number, attempt, "session_expired")
    assert rig.results() == {}
    rig.submit(b"b")
    assert rig.send() == [(2, 1, b"b")]
    assert type(rig.cancel(call)) is OutcomeUnknown


@pytest.mark.parametrize(
    ("refused", "expected"), [([1], OutcomeUnknown), ([2], OutcomeUnknown), ([2, 1], Unavailable)]
)
def test_command_is_known_to_be_unapplied_only_if_every_attempt_was_refused(
    refused: list[int], expected: type
) -> None:
    rig = Rig()
    (call,) = rig.start(b"a")
    rig.stream.rewind(0)
    rig.send()
    for attempt in refused:
        rig.refuse(1, attempt, "no_leader")
    assert type(rig.cancel(call)) is expected


def test_each_command_reports_its_own_reason_or_else_the_latest_one() -> None:
    rig = Rig()
    calls = rig.start(b"a", b"b", b"c")
    for number, reason in enumerate(["no_leader", "overloaded", "gap"], 1):
        rig.refuse(number, 1, reason)
    reasons = [str(rig.cancel(call)) for call in calls]
    assert reasons == ["[no_leader]", "[overloaded]", "[overloaded]"]


@pytest.mark.parametrize(("reason", "resent"), [("overloaded", [2, 3]), ("gap", [1, 2, 3])])
def test_stream_goes_back_to_the_refused_command_or_to_the_start_of_a_gap(
    reason: str, resent: list[int]
) -> None:
    rig = Rig()
    rig.start(b"a", b"b", b"c")
    rig.refuse(2, 1, reason)
    assert rig.stream.deadline() == PAUSE
    assert [number for number, _, _ in rig.send(PAUSE)] == resent


def test_refusal_of_a_command_that_is_about_to_be_resent_adds_no_backoff() -> None:
    rig = Rig()
    rig.start(b"a")
    rig.stream.rewind(0)
    rig.refuse(1, 1, "overloaded")
    assert rig.send() == [(1, 2, b"a")]


@pytest.mark.parametrize(
    ("was_lost", "expected"), [(False, PermissionDenied), (True, OutcomeUnknown)]
)
def test_finally_rejected_command_is_cancelled_at_once(was_lost: bool, expected: type) -> None:
    rig = Rig()
    (call,) = rig.start(b"a")
    if was_lost:
        rig.stream.rewind(0)
        rig.send()
    attempt = 1 + was_lost
    rig.refuse(1, attempt, "permission_denied")
    assert type(rig.results()[call]) is expected
    assert rig.send() == [(1, attempt + 1, b"")]
    rig.refuse(1, attempt + 1, "permission_denied")
    assert rig.send(PAUSE - 1) == [], "a rejected cancellation must not be resent in a loop"
    assert rig.send(PAUSE) == [(1, attempt + 2, b"")]


# --- Timers -----------------------------------------------------------------------------------


def test_backoff_doubles_until_a_reply_arrives() -> None:
    rig, now = Rig(), 0
    rig.start(b"a", b"b")
    for attempt, pause in enumerate([PAUSE, 2 * PAUSE, 4 * PAUSE], 1):
        rig.refuse(1, attempt, "overloaded", now)
        now += pause
        assert rig.stream.deadline() == now
        assert rig.send(now - 1) == []
        assert len(rig.send(now)) == 2
        assert rig.stream.deadline() == now + TIMEOUT
    rig.reply(1, now)
    rig.refuse(2, 4, "overloaded", now)
    assert rig.stream.deadline() == now + PAUSE
    rig.stream.resume()
    assert rig.send(now) == [(2, 5, b"b")]


def test_lost_link_causes_a_backoff_only_if_a_command_was_in_flight() -> None:
    rig = Rig()
    rig.submit(b"a")
    rig.open()
    rig.stream.rewind(0, pause=True)
    assert rig.send() == [(1, 1, b"a")]
    rig.stream.rewind(0, pause=True)
    assert (rig.send(), rig.stream.deadline()) == ([], PAUSE)
    rig.reply(1)
    assert rig.stream.deadline() is None


def test_timeout_restarts_with_each_response_or_pause_but_not_with_a_new_command() -> None:
    rig = Rig()
    rig.submit(b"a", b"b")
    rig.open()
    rig.send(10)
    rig.submit(b"c")
    rig.send(20)
    assert rig.stream.timeout_at() == 10 + TIMEOUT
    rig.reply(1, 30)
    assert rig.stream.timeout_at() == 30 + TIMEOUT
    rig.refuse(3, 1, "overloaded", 40)
    assert rig.stream.timeout_at() == 40 + TIMEOUT
    rig.stream.on_paused(50)
    assert rig.stream.timeout_at() == 50 + TIMEOUT


def test_replies_to_later_commands_do_not_postpone_the_retry_of_an_earlier_one() -> None:
    """A leader that repairs its store forgets who is waiting, but answers all later commands."""
    rig = Rig()
    forgotten, _, _ = rig.start(b"a", b"b", b"c")
    rig.reply(2, 10)
    rig.submit(b"d")
    rig.send(20)
    rig.reply(3, 30)
    assert rig.stream.timeout_at() == TIMEOUT
    rig.stream.silent(TIMEOUT)
    assert rig.send(TIMEOUT) == [(1, 2, b"a"), (4, 2, b"d")]
    rig.reply(1, TIMEOUT + 10)
    assert rig.results()[forgotten] == b"ok"
    assert rig.stream.timeout_at() == TIMEOUT + 10 + TIMEOUT


@pytest.mark.parametrize("reason", ["invalid_request", "permission_denied", "store_damaged"])
def test_later_command_that_fails_does_not_postpone_the_retry_of_an_earlier_one(
    reason: str,
) -> None:
    rig = Rig()
    rig.start(b"a", b"b")
    rig.refuse(2, 1, reason, 10)
    assert rig.send(20) == [(2, 2, b"")]
    rig.reply(2, 30)
    assert rig.stream.timeout_at() == TIMEOUT


def test_later_command_that_fails_does_not_shorten_the_timeout_of_an_earlier_one() -> None:
    rig = Rig()
    rig.start(b"a")
    rig.stream.silent(0)
    rig.submit(b"b")
    rig.send()
    rig.refuse(2, 1, "invalid_request", 10)
    assert rig.stream.timeout_at() == 2 * TIMEOUT


def test_timeout_doubles_three_times_until_the_attempts_are_used_up() -> None:
    rig = Rig(client_attempts=5)
    (call,) = rig.start(b"a")
    for factor in (1, 2, 4, 8, 8):
        assert (rig.results(), rig.stream.timeout_at()) == ({}, factor * TIMEOUT)
        rig.stream.silent(0)
        rig.send()
    assert rig.results()[call].idempotency_key == session_key(SESSION, 1)
    rig.stream.silent(0)
    assert rig.send() == [(1, 7, b"")]
    rig.reply(1)
    rig.submit(b"b")
    rig.send()
    assert rig.stream.timeout_at() == TIMEOUT


def test_silence_counts_against_every_command_in_flight_and_no_other() -> None:
    rig = Rig(client_attempts=1)
    cancelled, _, in_flight, _ = rig.start(b"a", b"b", b"c", b"d")
    rig.cancel(cancelled)
    rig.reply(2)
    rig.refuse(4, 1, "overloaded")
    rig.results()
    rig.stream.silent(0)
    assert list(rig.results()) == [in_flight]
    assert rig.send(PAUSE) == [(1, 2, b""), (3, 2, b""), (4, 2, b"d")]


@pytest.mark.parametrize(("refused", "factor"), [([2], 2), ([1, 2], 1)])
def test_timeout_stays_long_while_a_slow_leader_may_hold_an_attempt(
    refused: list[int], factor: int
) -> None:
    rig = Rig()
    rig.start(b"a")
    rig.stream.silent(0)
    rig.send()
    for attempt in refused:
        rig.refuse(1, attempt, "not_leader")
    rig.send(PAUSE)
    assert rig.stream.timeout_at() == PAUSE + factor * TIMEOUT


# --- Changing the session ---------------------------------------------------------------------


def test_expired_session_drains_before_its_unapplied_commands_start_a_new_one() -> None:
    rig = Rig()
    _, _, cancelled, _, _ = rig.start(b"a", b"b", b"c", b"d", b"e")
    old = rig.stream.progress
    rig.submit(b"f")
    rig.reply(1)
    for number in (5, 3, 4):
        rig.refuse(number, 1, "session_expired")
    assert type(rig.cancel(cancelled)) is Unavailable
    assert rig.send() == []
    assert rig.stream.progress == StreamProgress(SESSION, old.nonce, 0)
    rig.reply(2)
    assert (rig.stream.session, rig.stream.held) == (0, 3)
    opening = rig.stream.next_open(0)
    assert opening is not None
    assert (opening.nonce != old.nonce, opening.copy) == (True, 1)
    rig.stream.opened(SessionOpened(opening.nonce, 2), 0)
    assert rig.send() == [(1, 1, b"d"), (2, 1, b"e"), (3, 1, b"f")]
    assert rig.stream.retries == 0


def test_command_that_may_have_been_applied_never_moves_to_a_new_session() -> None:
    rig = Rig()
    unanswered, _ = rig.start(b"a", b"b")
    waiter = rig.stream.unclaimed.wait_for(SESSION, 1, NEVER)
    rig.refuse(2, 1, "session_expired")
    rig.stream.rewind(0)
    keys = {call: error.idempotency_key for call, error in rig.results().items()}
    assert keys == dict.fromkeys([unanswered, waiter], session_key(SESSION, 1))
    rig.open(2)
    assert rig.send() == [(1, 1, b"b")]


def test_late_news_of_an_expiry_waits_for_the_latest_attempt() -> None:
    rig = Rig()
    (call,) = rig.start(b"a")
    rig.stream.rewind(0)
    rig.send()
    rig.refuse(1, 1, "session_expired")
    assert rig.results() == {}
    rig.reply(1)
    assert (rig.results(), rig.stream.session) == ({call: b"ok"}, 0)


def test_draining_stream_sets_no_timer_for_its_backoff() -> None:
    rig = Rig()
    rig.start(b"a", b"b", b"c")
    rig.refuse(3, 1, "overloaded")
    rig.refuse(2, 1, "session_expired")
    assert rig.stream.deadline() == TIMEOUT


def test_restarted_session_resends_unanswered_commands_once_each_time() -> None:
    rig = Rig()
    _, cancelled, _ = rig.start(b"a", b"b", b"c")
    rig.cancel(cancelled)
    for session in (2, 3):
        rig.stream.restart_session()
        rig.open(session)
        assert rig.send() == [(1, 1, b"a"), (2, 1, b"c")]
        assert (rig.results(), rig.stream.held) == ({}, 2)


def test_successor_continues_the_session_with_its_unclaimed_outcomes() -> None:
    old, new = Rig(), Rig(seed=2)
    old.cancel(old.start(b"a", b"b")[0])
    old.stream.rewind(0)
    old.send()
    old.reply(1)
    old.reply(2)
    new.stream.succeed(old.stream, old.stream.progress)
    assert new.stream.progress == old.stream.progress
    assert (new.stream.retries, new.stream.in_flight) == (2, False)
    assert new.stream.knows(SESSION, 1)
    new.submit(b"c")
    assert list(new.stream.requests(0)) == [Request(SESSION, 3, 1, 3, b"c")]


def test_successor_does_not_reuse_the_attempt_number_of_a_request_for_a_session() -> None:
    old, new = Rig(), Rig(seed=2)
    idle = old.stream.progress
    old.submit(b"a")
    old.stream.next_open(0)
    new.stream.succeed(old.stream, idle)
    new.submit(b"a")
    assert new.stream.next_open(0) == OpenSession(idle.nonce, "till", 2)


# --- Unclaimed outcomes -----------------------------------------------------------------------


def test_stream_knows_undecided_commands_and_outcomes_that_nobody_received() -> None:
    rig = Rig()
    rig.cancel(rig.start(b"a", b"b", b"c")[0])
    rig.reply(1)
    rig.reply(2)
    assert [number for number in range(5) if rig.stream.knows(SESSION, number)] == [1, 3]
    assert not rig.stream.knows(2, 3)


def test_every_call_that_waits_for_an_outcome_gets_it() -> None:
    rig = Rig()
    rig.cancel(*rig.start(b"a"))
    calls = [rig.stream.unclaimed.wait_for(SESSION, 1, NEVER) for _ in range(2)]
    rig.reply(1)
    calls.append(rig.stream.unclaimed.wait_for(SESSION, 1, NEVER))
    assert rig.results() == dict.fromkeys(calls, b"ok")


@pytest.mark.parametrize(
    ("sizes", "kept"),
    [
        ([1, 1, 1], [0, 1, 2]),
        ([1, 1, 1, 1], [1, 2, 3]),
        ([400_000, 600_000], [0, 1]),
        ([400_000, 600_000, 1], [1, 2]),
        ([1, 600_000, 400_001], [2]),
    ],
)
def test_oldest_outcomes_are_evicted_beyond_the_limits(sizes: list[int], kept: list[int]) -> None:
    context = new_context(session_window=3, session_results_bytes=1_000_000)
    outcomes = UnclaimedOutcomes(context.calls, context.limits)
    for number, size in enumerate(sizes):
        outcomes.keep(SESSION, number, bytes(size))
    assert [number for _, number in outcomes.results] == kept
