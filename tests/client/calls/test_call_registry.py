"""Each pending call ends once, and keeps its deadline however many other calls come and go."""

from distinv.client.open_calls import COMPACT_AT, Completion, OpenCalls
from distinv.client.stream import OutcomeCall
from distinv.errors import TimedOut


def enter(calls: OpenCalls, deadline: int) -> int:
    return calls.enter(OutcomeCall(deadline, 1, 1, calls))


def test_call_ends_only_once() -> None:
    calls, error = OpenCalls(), TimedOut()
    finished, failed, abandoned = (enter(calls, 10) for _ in range(3))
    assert calls.finish(finished)
    calls.fail(failed, error)
    assert calls.abandon(abandoned) is not None
    for call in (finished, failed, abandoned):
        assert not calls.finish(call, b"late")
        calls.fail(call, error)
    assert calls.completions == [Completion(finished, b"", None), Completion(failed, None, error)]


def test_deadlines_stay_in_order_while_many_short_calls_come_and_go() -> None:
    calls = OpenCalls()
    waiting = [enter(calls, deadline) for deadline in (40, 30, 20, 10)]
    for _ in range(COMPACT_AT):
        calls.abandon(enter(calls, 35))
    assert calls.first_deadline() == 10
    calls.expire(30)
    assert [each.call for each in calls.completions] == waiting[:0:-1]
    assert calls.first_deadline() == 40
