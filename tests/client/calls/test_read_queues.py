"""A client's queues of reads and admin requests: their order, limits, timers and errors."""

from typing import Any

import pytest
from support.client.client_parts import NEVER, TIMING, new_context, take_results

from distinv.client.reads import Reads
from distinv.errors import (
    DistinvError,
    InvalidRequest,
    NoLeader,
    NoServer,
    NotFound,
    OutcomeUnknown,
    Overloaded,
    PermissionDenied,
    TimedOut,
    Unavailable,
)
from distinv.wire.messages import AdminRequest, Answer, Query, QueryFailed

TIMEOUT = TIMING.client_read_us
PAUSE = TIMING.client_backoff_floor_us


class Rig:
    def __init__(self, **limits: int) -> None:
        self.context = new_context(**limits)
        self.error: type[DistinvError] = TimedOut
        self.reads = Reads(self.context, lambda reason: self.error(reason))

    def read(self, *, local: bool = False, min_seq: int = 0, patience_us: int = 0) -> int:
        return self.reads.submit(b"stock", not local, min_seq, NEVER, patience_us=patience_us)

    def admin(self, what: str) -> int:
        return self.reads.submit(b"", True, 0, NEVER, (what, 2, False, ""))

    def send(self, now: int = 0, **options: bool) -> list[int]:
        ready = iter(lambda: self.reads.next_query(now, **options), None)
        return [query.number for query in ready]

    def fail(self, call: int, reason: str, now: int = 0, detail: str = "") -> None:
        self.reads.failed(QueryFailed(call, reason, detail, 0, None), now)

    def result(self, call: int) -> Any:
        """Return the call's value or error, letting its deadline pass if necessary."""
        self.context.calls.expire(NEVER)
        return take_results(self.context)[call]


def test_requests_carry_the_callers_arguments() -> None:
    reads = Rig().reads
    plain = reads.submit(b"a", True, 0, NEVER)
    poll = reads.submit(b"b", False, 7, NEVER, patience_us=9)
    admin = reads.submit(b"", True, 0, NEVER, ("remove", 2, True, "x"))
    assert [reads.next_query(0) for _ in range(4)] == [
        Query(poll, False, 7, b"b", 9),
        Query(plain, True, 0, b"a", 0),
        AdminRequest(admin, "remove", 2, True, "x"),
        None,
    ]


def test_each_queue_has_its_own_window_and_resends_oldest_first() -> None:
    rig = Rig(session_window=2, pending_reads=6)
    strict = [rig.read() for _ in range(3)]
    local = [rig.read(local=True) for _ in range(3)]
    with pytest.raises(Overloaded):
        rig.read()
    assert rig.send(local_only=True) == local[:2]
    assert rig.send() == strict[:2]
    rig.reads.rewind()
    assert not rig.reads.in_flight
    assert rig.send() == local[:2] + strict[:2]
    rig.reads.answer(Answer(strict[1], b"result"))
    assert rig.send() == [strict[2]]


def test_long_polls_are_counted_until_they_end() -> None:
    rig = Rig()
    plain, first, second = rig.read(), rig.read(patience_us=1), rig.read(patience_us=1)
    rig.reads.answer(Answer(plain, b""))
    assert rig.reads.long_polls == 2
    rig.reads.answer(Answer(first, b""))
    assert rig.reads.long_polls == 1
    assert rig.reads.detach(rig.reads.open[second]) is None
    assert (rig.reads.long_polls, len(rig.context.calls), rig.send()) == (0, 0, [])


def test_backoff_doubles_once_per_round_and_is_reset_by_an_answer() -> None:
    rig, now = Rig(), 0
    first, second = rig.read(), rig.read()
    rig.send()
    for pause in (PAUSE, 2 * PAUSE, 4 * PAUSE):
        rig.fail(second, "overloaded", now)
        rig.fail(first, "overloaded", now + 1)
        now += pause
        assert rig.reads.deadline() == now
        assert rig.reads.deadline(paused=False) is None
        assert rig.send(now - 1) == []
        assert rig.send(now) == [first, second]
    rig.reads.answer(Answer(first, b""))
    rig.fail(second, "overloaded", now)
    assert rig.reads.deadline() == now + PAUSE


def test_backoff_holds_only_its_own_queue_and_ends_with_a_new_leader() -> None:
    rig = Rig()
    strict = rig.read()
    rig.send()
    rig.fail(strict, "no_leader")
    local = rig.read(local=True)
    assert rig.send() == [local]
    assert (rig.reads.deadline(), rig.reads.deadline(paused=False)) == (PAUSE, TIMEOUT)
    rig.reads.resume()
    assert rig.reads.deadline() == TIMEOUT
    assert rig.send() == [strict]


def test_backoff_needs_no_timer_once_nothing_waits() -> None:
    rig = Rig()
    call = rig.read()
    rig.send()
    rig.fail(call, "no_leader")
    rig.reads.answer(Answer(call, b"late"))
    assert rig.reads.deadline() is None
    assert rig.result(call) == b"late"


def test_timeout_doubles_eight_times_and_is_reset_by_a_rejection() -> None:
    rig, now = Rig(), 5
    call = rig.read()
    for factor in (1, 2, 4, 8, 16, 32, 64, 128, 256, 256):
        rig.reads.rewind()
        assert not rig.reads.check_timeout(now)
        rig.send(now)
        now += factor * TIMEOUT
        assert rig.reads.deadline() == now
        assert not rig.reads.check_timeout(now - 1)
        assert rig.reads.check_timeout(now)
    rig.fail(call, "overloaded", now)
    rig.send(now + PAUSE)
    assert rig.reads.deadline() == now + PAUSE + TIMEOUT


def test_timer_follows_the_read_that_is_due_first() -> None:
    rig = Rig()
    rig.read()
    rig.send()
    assert rig.reads.check_timeout(TIMEOUT)
    rig.reads.rewind()
    rig.send(TIMEOUT)
    quick = rig.read(local=True)
    rig.send(TIMEOUT + 1)
    rig.read()
    rig.send(TIMEOUT + 2)
    assert rig.reads.deadline() == 2 * TIMEOUT + 1
    rig.reads.answer(Answer(quick, b""))
    assert not rig.reads.check_timeout(2 * TIMEOUT + 1)
    assert rig.reads.deadline() == 2 * TIMEOUT + 2


@pytest.mark.parametrize(
    ("min_seq", "reason", "usual", "expected"),
    [
        (7, "", TimedOut, Unavailable),
        (0, "", TimedOut, TimedOut),
        (7, "not_yet", TimedOut, TimedOut),
        (7, "", NoServer, NoServer),
    ],
)
def test_timeout_blames_a_lagging_server_only_if_nothing_else_explains_it(
    min_seq: int, reason: str, usual: type[DistinvError], expected: type[DistinvError]
) -> None:
    rig = Rig()
    rig.error = usual
    call = rig.read(local=True, min_seq=min_seq)
    rig.send()
    if reason:
        rig.fail(call, reason)
    error = rig.result(call)
    assert type(error) is expected
    assert ("did not reach seq 7" in str(error)) == (expected is Unavailable)


@pytest.mark.parametrize(
    ("reasons", "expected"),
    [
        ([], NoLeader),
        (["no_leader", "overloaded"], NoLeader),
        (["not_yet", "no_leader"], OutcomeUnknown),
        (["lost", "not_leader"], OutcomeUnknown),
    ],
)
def test_admin_request_stays_in_doubt_after_an_attempt_that_may_take_effect(
    reasons: list[str], expected: type[DistinvError]
) -> None:
    rig = Rig()
    rig.error = NoLeader
    call = rig.admin("promote")
    for reason in reasons:
        rig.reads.resume()
        rig.send()
        if reason == "lost":
            rig.reads.rewind()
        else:
            rig.fail(call, reason)
    assert type(rig.result(call)) is expected


@pytest.mark.parametrize(
    ("last_reason", "expected"), [("unknown_server", bytes), ("invalid_request", InvalidRequest)]
)
def test_removal_whose_answer_was_lost_succeeds_only_if_the_server_is_gone(
    last_reason: str, expected: type
) -> None:
    rig = Rig()
    call = rig.admin("remove")
    rig.send()
    rig.reads.rewind()
    rig.send()
    rig.fail(call, "not_leader")
    rig.send(PAUSE)
    rig.fail(call, last_reason)
    assert not rig.reads.open
    assert type(rig.result(call)) is expected


@pytest.mark.parametrize(
    ("what", "is_retry", "reason", "detail", "expected", "message"),
    [
        ("limits", False, "permission_denied", "no right", PermissionDenied, "no right"),
        ("limits", True, "invalid_request", "too low", OutcomeUnknown, "rejected: too low"),
        ("switch", True, "invalid_request", "no such", OutcomeUnknown, "rejected: no such"),
        ("promote", True, "unknown_server", "who", NotFound, "who"),
        ("allow", False, "invalid_request", "no 'allow'", InvalidRequest, "no 'allow'"),
    ],
)
def test_final_rejection_ends_an_admin_request(
    what: str, is_retry: bool, reason: str, detail: str, expected: type, message: str
) -> None:
    rig = Rig()
    call = rig.admin(what)
    rig.send()
    if is_retry:
        rig.reads.rewind()
        rig.send()
    rig.fail(call, reason, detail=detail)
    assert (rig.reads.open, rig.reads.in_flight) == ({}, False)
    error = rig.result(call)
    assert type(error) is expected
    assert str(error).endswith(message)
