"""Admin requests that are retried within one call."""

from random import Random
from types import SimpleNamespace

import pytest

from distinv import config
from distinv.client.open_calls import OpenCalls
from distinv.client.reads import PendingRead, Reads
from distinv.errors import DistinvError, NoLeader, NotFound, OutcomeUnknown
from distinv.wire.messages import AdminRequest, QueryFailed

CONFIG = config.test()
MINUTE = 60_000_000
UNKNOWN = "the leader knows no such server"


def unavailable(reason: str) -> DistinvError:
    return NoLeader(reason)


class AdminCall:
    """A harness that submits one admin request and captures its result."""

    def __init__(self, what: str) -> None:
        self.calls, self.now = OpenCalls(), 0
        context = SimpleNamespace(
            calls=self.calls, random=Random(1), timing=CONFIG.timing, limits=CONFIG.limits
        )
        self.reads = Reads(context, unavailable)
        self.number = self.reads.submit(b"", True, 0, MINUTE, (what, 5, False))

    def send(self) -> None:
        self.now += MINUTE // 10
        assert isinstance(self.reads.next_query(self.now), AdminRequest)

    def reject(self, reason: str) -> None:
        self.reads.failed(QueryFailed(self.number, reason, UNKNOWN, 0, None), self.now)

    def error(self) -> DistinvError | None:
        (end,) = self.calls.completions
        assert end.call == self.number
        return end.error


@pytest.mark.parametrize("what", ["remove", "leave"])
@pytest.mark.parametrize("reason", ["", "not_yet", "no_leader"])
def test_retried_removal_succeeds_if_server_is_already_gone(what: str, reason: str) -> None:
    """The first attempt took effect but was not confirmed, so the retry gets `unknown_server`."""
    admin = AdminCall(what)
    admin.send()
    if reason:
        admin.reject(reason)
    else:
        admin.reads.rewind()
    admin.send()
    admin.reject("unknown_server")
    assert admin.error() is None


@pytest.mark.parametrize("reason", ["not_leader", "overloaded"])
def test_removing_an_unknown_server_fails_unless_an_earlier_attempt_started(reason: str) -> None:
    admin = AdminCall("remove")
    admin.send()
    admin.reject(reason)
    admin.send()
    admin.reject("unknown_server")
    error = admin.error()
    assert isinstance(error, NotFound)
    assert UNKNOWN in str(error)


def test_promoting_an_unknown_server_fails_even_after_a_retry() -> None:
    admin = AdminCall("promote")
    admin.send()
    admin.reads.rewind()
    admin.send()
    admin.reject("unknown_server")
    assert isinstance(admin.error(), NotFound)


def test_unanswered_admin_request_has_unknown_outcome() -> None:
    """`distinv remove` must not report "not applied" for a removal that may still take effect."""
    for tries in (["silence"], ["silence", "not_leader"], ["not_yet"], ["not_yet", "no_leader"]):
        admin = AdminCall("remove")
        for answer in tries:
            admin.send()
            admin.reads.rewind() if answer == "silence" else admin.reject(answer)
        admin.calls.expire(MINUTE)
        error = admin.error()
        assert isinstance(error, OutcomeUnknown), tries
        assert "distinv status" in str(error)
    admin = AdminCall("remove")
    admin.send()
    admin.calls.expire(MINUTE)
    assert isinstance(admin.error(), OutcomeUnknown)


@pytest.mark.parametrize("reason", ["", "no_leader", "not_leader", "overloaded"])
def test_admin_request_raises_unavailable_if_no_leader_started_it(reason: str) -> None:
    admin = AdminCall("remove")
    if reason:
        admin.send()
        admin.reject(reason)
    admin.calls.expire(MINUTE)
    assert isinstance(admin.error(), NoLeader)


def test_cancelled_admin_request_reports_unknown_outcome() -> None:
    """This is the case of Ctrl-C during `distinv leave`."""
    admin = AdminCall("leave")
    admin.send()
    (order,) = admin.calls.open.values()
    assert isinstance(order, PendingRead)
    assert isinstance(admin.reads.detach(order), OutcomeUnknown)
    read = admin.calls.open.get(admin.reads.submit(b"", True, 0, MINUTE))
    assert isinstance(read, PendingRead)
    assert admin.reads.detach(read) is None
