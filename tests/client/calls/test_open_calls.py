"""Pending calls expire exactly at their deadlines, in whatever order these were given."""

from random import Random

import pytest

from distinv.client.open_calls import OpenCalls
from distinv.client.stream import OutcomeCall


@pytest.mark.parametrize("timeouts", [(20,), (20, 20, 20, 5), (1, 7, 20, 300)])
def test_calls_expire_at_their_deadlines(timeouts: tuple[int, ...]) -> None:
    random, calls = Random(1), OpenCalls()
    deadlines: dict[int, int] = {}
    for now in range(3_000):
        if random.random() < 0.3:
            deadline = now + random.choice(timeouts)
            deadlines[calls.enter(OutcomeCall(deadline, 1, 1, calls))] = deadline
        if deadlines and random.random() < 0.2:
            calls.finish(random.choice([*deadlines]))
        calls.expire(now)
        for completion in calls.completions:
            deadline = deadlines.pop(completion.call)
            assert completion.error is None or deadline == now
        calls.completions.clear()
        assert calls.first_deadline() == min(deadlines.values(), default=None)
