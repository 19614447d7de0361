"""A blocking call has the same result, and leaves its key in the same state, on every path."""

from concurrent.futures import Future
from inspect import iscoroutine
from types import SimpleNamespace
from uuid import uuid4

import pytest

from distinv.api.blocking import run_now
from distinv.client.backend import ClientBackend
from distinv.client.open_calls import Completion
from distinv.config import Limits, Timing
from distinv.errors import ConfigError, NoServer, OutcomeUnknown, Rejected
from distinv.sync.direct import DirectCalls

DONE = Completion(1, b"done", None)


class Loop:
    """A loop, with its lender. `run` decides what becomes of a loan."""

    def __init__(self, run):
        self.run, self.jobs, self.calls = run, [], 0
        self.is_closed = False
        self.backend = ClientBackend(str(uuid4()), None, Timing(), Limits(), None, None)
        self.backend.exchange = self.backend.query = lambda *_: "from the loop"
        self.direct = DirectCalls(self.backend, self)

    def free_lender(self):
        return self if self.run else None

    def call(self, function, *arguments):
        self.calls += 1
        if self.is_closed:
            raise ConfigError("closed")
        value = function(*arguments)
        return run_now(value) if iscoroutine(value) else value

    def start_task_soon(self, function):
        self.jobs.append(function)

    def send(self, key="order"):
        return run_now(self.direct.exchange(request(key), None))

    def query(self):
        return run_now(self.direct.query(request(None)))

    def key_state(self):
        """Return whether the key "order" is "settled", "in doubt" or "in flight"."""
        attempts = self.backend.attempts
        if isinstance(attempts.checked("order", NoServer()), NoServer):
            return "settled"
        return "in doubt" if attempts.begin("order").was_first else "in flight"


def request(key):
    """Return a command or a query whose result is the server's response."""
    return SimpleNamespace(
        idempotency_key=key, options={}, encode=lambda: b"body", value=lambda data, key=None: data
    )


def taken_over(completion):
    def run(loan):
        loan.future = Future()
        loan.future.set_result(completion)
        if loan.attempt is not None:
            loan.attempt.owner.end(loan.attempt, None)

    return run


@pytest.mark.parametrize(
    ("run", "result", "loop_calls"),
    [
        (lambda loan: DONE, b"done", 0),
        (taken_over(DONE), b"done", 1),
        (lambda loan: None, "from the loop", 2),
        (None, "from the loop", 1),
    ],
    ids=["borrowed", "taken over", "not begun", "not lent"],
)
def test_call_runs_once_and_leaves_its_key_settled(run, result, loop_calls):
    loop = Loop(run)
    assert (loop.send(), loop.key_state(), loop.calls) == (result, "settled", loop_calls)
    assert (loop.send(key=None), loop.query()) == (result, result)


def test_only_a_command_needs_a_session_and_its_key_is_in_flight_meanwhile():
    seen = []
    loop = Loop(lambda loan: seen.append((loan.is_command, loop.key_state())) or DONE)
    loop.query()
    loop.send()
    assert seen == [(False, "settled"), (True, "in flight")]


def test_call_that_is_taken_over_raises_its_own_error_although_the_client_is_closed():
    loop = Loop(taken_over(Completion(1, None, NoServer("gone"))))
    loop.is_closed = True
    for call in loop.send, loop.query:
        with pytest.raises(NoServer, match="gone"):
            call()


@pytest.mark.parametrize(("future", "state"), [(None, "in doubt"), (Future(), "in flight")])
def test_interrupted_attempt_is_ended_unless_the_loop_continues_it(future, state):
    loans = []

    def press_ctrl_c(loan):
        loans.append(loan)
        raise KeyboardInterrupt

    loop = Loop(press_ctrl_c)
    for call in loop.send, loop.query:
        with pytest.raises(KeyboardInterrupt):
            call()
    assert [loan.is_returned for loan in loans] == [True, True]
    loans[0].future = future
    for job in loop.jobs:
        run_now(job())
    assert loop.key_state() == state


def test_rejection_needs_the_loop_only_if_its_key_has_another_attempt():
    loop, rejection = Loop(None), Rejected("no stock")
    loop.is_closed = True
    attempt = loop.backend.attempts.begin("order")
    run_now(loop.direct.confirm(rejection, attempt, 0))
    loop.backend.attempts.begin("order")
    with pytest.raises(OutcomeUnknown) as caught:
        run_now(loop.direct.confirm(rejection, attempt, 0))
    assert caught.value.idempotency_key == "order"
