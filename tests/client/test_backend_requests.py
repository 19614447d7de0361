"""The requests that the backend makes of its session, and its reports of failures."""

from types import SimpleNamespace
from uuid import uuid4

import anyio
import pytest

from distinv import calls
from distinv.api import query_builders
from distinv.api.values import Resolution
from distinv.api.watching import Watch
from distinv.client import backend as backend_module
from distinv.client.availability import RETRY_AFTER
from distinv.client.backend import ClientBackend, span_us
from distinv.client.open_calls import Completion
from distinv.config import SECOND, Limits, Timing
from distinv.errors import (
    ConfigError,
    InvalidRequest,
    NoServer,
    OutcomeUnknown,
    PermissionDenied,
    PluginError,
)
from distinv.inventory.protocol.commands import session_key
from distinv.inventory.protocol.query_results import KeyStatus
from distinv.testing.clock import jumping_clock, loop_time

pytestmark = pytest.mark.anyio

CLUSTER = 7
ABANDONED = session_key(5, 1)


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


class Driver:
    """A driver and its session. It gives the `answers` in turn, and raises the errors."""

    def __init__(self):
        self.session, self.failure = self, None
        self.answers, self.asked, self.options = [], [], []
        self.endpoint = SimpleNamespace(cluster_id=CLUSTER)

    async def call(self, submit):
        return Completion(1, submit(0), None)

    def _answer(self, request):
        self.asked.append(request)
        self.endpoint.cluster_id = CLUSTER
        if isinstance(answer := self.answers.pop(0), Exception):
            raise answer
        return answer

    def submit(self, *_):
        return self._answer("command")

    def query(self, body, now, deadline, **options):
        self.options.append(options)
        return self._answer(body)

    def end_session(self, session, now, deadline):
        return self._answer(f"end {session}")

    def knows(self, session, number):
        return False


def query(body="query", **options):
    """Return a query that is sent as `body`, and whose result is the driver's answer."""
    return SimpleNamespace(
        encode=lambda: body,
        value=lambda answer: answer,
        options=options,
        query=SimpleNamespace(is_cheap=False),
    )


def key_is(status):
    return Resolution("", status, 5, None)


@pytest.fixture
def driver():
    return Driver()


@pytest.fixture
async def backend(driver, monkeypatch):
    monkeypatch.setattr(query_builders, "resolve", query)
    backend = ClientBackend(str(uuid4()), None, Timing(), Limits(), None, None)
    backend.driver, backend.endpoint = driver, driver.endpoint
    with loop_time():
        yield backend


def abandon(backend, key):
    backend.attempts.end(backend.attempts.begin(key), OutcomeUnknown(idempotency_key=ABANDONED))


async def test_reads_are_linearizable_unless_they_are_local(backend, driver):
    driver.answers = ["answer"] * 3
    for options in {}, {"read": "local", "min_seq": 0}, {"read": "local", "min_seq": 2**63 - 1}:
        assert await backend.query(query(**options)) == "answer"
    sent = [(each["linearizable"], each["min_seq"]) for each in driver.options]
    assert sent == [(True, 0), (False, 0), (False, 2**63 - 1)]


@pytest.mark.parametrize("min_seq", [-1, 2**63, True, 1.0])
async def test_min_seq_must_be_an_integer_that_fits_a_seq(backend, min_seq):
    with pytest.raises(InvalidRequest, match="min_seq"):
        await backend.query(query(min_seq=min_seq))


@pytest.mark.parametrize("timeout", [0, True, float("nan")])
def test_timeout_must_be_a_positive_number(timeout):
    with pytest.raises(InvalidRequest, match="timeout"):
        span_us(timeout)


async def test_running_watch_long_polls_any_server_and_pauses_between_failures(backend, driver):
    watch = Watch()
    watch.answered, watch.query = True, query
    driver.answers = [NoServer(), NoServer(), "history"]
    assert await backend.next_history(watch) == "history"
    assert driver.options[-1] == {
        "linearizable": False,
        "min_seq": 0,
        "patience_us": SECOND,
        "may_extend": True,
        "is_cheap": False,
    }
    assert anyio.current_time() == pytest.approx(2 * RETRY_AFTER)


async def test_command_takes_the_route_that_it_is_given(backend):
    async def exchange(call, timeout):
        return "by the route"

    route = SimpleNamespace(exchange=exchange)
    assert await backend.send(calls.put_item("MUG"), None, route) == "by the route"


async def test_failed_client_reports_a_key_in_doubt_as_unknown(backend, driver):
    driver.failure = NoServer("failed")
    abandon(backend, "order")
    with pytest.raises(OutcomeUnknown):
        await backend.send(calls.put_item("MUG", idempotency_key="order"), None)
    driver.failure = PluginError("failed")
    with pytest.raises(PluginError) as caught:
        await backend.send(calls.put_item("MUG", idempotency_key="other"), None)
    assert caught.value.__cause__ is None


async def test_resolve_learns_the_cluster_before_it_closes_an_abandoned_session(backend, driver):
    abandon(backend, "order")
    driver.endpoint.cluster_id = 0
    absent, undecided, never = map(key_is, (KeyStatus.ABSENT, KeyStatus.UNDECIDED, KeyStatus.NEVER))
    driver.answers = [absent, undecided, b"", never, absent]
    assert await backend.resolve("order", None) is None
    assert driver.asked == ["order", ABANDONED, "end 5", ABANDONED, "order"]


@pytest.mark.parametrize("error", [PermissionDenied(), OutcomeUnknown(idempotency_key=ABANDONED)])
async def test_key_stays_unknown_if_an_abandoned_session_cannot_be_closed(backend, driver, error):
    abandon(backend, "order")
    driver.answers = [key_is(KeyStatus.UNDECIDED), error, key_is(KeyStatus.ABSENT)]
    with pytest.raises(OutcomeUnknown) as caught:
        await backend.resolve("order", None)
    assert caught.value.idempotency_key == "order"


async def test_release_after_an_error_completes_although_the_task_is_cancelled(backend):
    released = []

    async def release():
        await anyio.sleep(1)
        released.append(True)

    with anyio.CancelScope() as scope:
        scope.cancel()
        await backend.release_on_error(release)
    assert released == [True]


async def test_call_is_not_sent_if_its_timeout_could_never_expire(backend, driver, monkeypatch):
    def stopped_clock():
        raise ConfigError("the clock is stopped")

    monkeypatch.setattr(backend_module, "require_running_clock", stopped_clock)
    with pytest.raises(ConfigError, match="clock"):
        await backend.query(query())
    assert driver.asked == []


async def test_read_may_outlast_only_a_timeout_that_nobody_has_chosen(backend):
    with_timeout = ClientBackend(str(uuid4()), None, Timing(), Limits(), 5, None)
    assert backend.read_options(query())[-1]
    assert not backend.read_options(query(timeout=5))[-1]
    assert not with_timeout.read_options(query())[-1]
