"""The requests of the administrative methods, and their handling of the responses."""

from __future__ import annotations

from types import SimpleNamespace

import anyio
import pytest

from distinv import InventoryClient
from distinv.api.backend import backend_of
from distinv.client.open_calls import Completion
from distinv.config import SECOND, Timing
from distinv.errors import ConfigError, InvalidRequest, OutcomeUnknown, PermissionDenied, TimedOut
from distinv.testing.clock import jumping_clock, loop_time

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


class Driver:
    """A driver and its session, whose leader has nine entries and reports `commits` in turn."""

    def __init__(self):
        self.session, self.failure = self, None
        self.errors, self.requests, self.commits, self.digests = {}, [], [], []

    async def call(self, submit):
        return submit(0)

    def admin_request(self, what, node, now, deadline, *, confirmed, name):
        self.requests.append((what, name))
        if what in self.errors:
            raise self.errors[what]
        return Completion(1, b"", None)

    def status(self, now, deadline, *, digest):
        self.digests.append(digest)
        leader = SimpleNamespace(role="leader", last_index=9, commit=self.commits.pop(0))
        follower = SimpleNamespace(role="follower", last_index=3, commit=3)
        return Completion(1, b"", None, replies=(leader, follower))

    def counters(self):
        return {"command_retries": 2}


@pytest.fixture
def driver():
    return Driver()


@pytest.fixture
async def client(driver):
    client = InventoryClient("shop", servers=["127.0.0.1:1"])  # It is never opened.
    backend_of(client).driver = driver
    with loop_time():
        yield client


@pytest.mark.parametrize("error", [InvalidRequest(), PermissionDenied()])
async def test_check_on_an_older_leader_polls_until_its_entries_commit(client, driver, error):
    driver.errors, driver.commits = {"check": error}, [7, 8, 9]
    assert await client.check_commits() is False
    assert driver.digests == [False] * 3
    assert anyio.current_time() == pytest.approx(2 * Timing().retry_us / SECOND)


@pytest.mark.parametrize("error", [InvalidRequest(), OutcomeUnknown()])
async def test_check_fails_if_nothing_commits_in_time(client, driver, error):
    driver.errors, driver.commits = {"check": error}, [8] * 4
    with pytest.raises(TimedOut, match="did not commit"):
        await client.check_commits(timeout=2.5 * Timing().retry_us / SECOND)


async def test_check_fails_with_an_invalid_credential(client, driver):
    driver.errors = {"check": PermissionDenied(), "whoami": PermissionDenied("revoked")}
    with pytest.raises(PermissionDenied, match="revoked"):
        await client.check_commits()


async def test_switch_needs_an_election_a_multicast_or_both(client, driver):
    with pytest.raises(InvalidRequest, match="or both"):
        await client.switch()
    await client.switch(election="ring")
    await client.switch(multicast="tree")
    await client.switch(election="ring", multicast="tree")
    assert driver.requests == [("switch", name) for name in ("ring/", "/tree", "ring/tree")]


async def test_counters_outlast_the_client(client):
    backend_of(client).is_closed = True
    assert client.counters() == {"command_retries": 2}
    with pytest.raises(ConfigError, match="not open"):
        InventoryClient("shop", servers=["127.0.0.1:1"]).counters()
