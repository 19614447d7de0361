"""The requests of the administrative methods, and their handling of the responses."""

import pytest

from distinv import InventoryClient
from distinv.api.backend import backend_of
from distinv.client.open_calls import Completion
from distinv.errors import ConfigError, InvalidRequest, OutcomeUnknown, PermissionDenied, TimedOut
from distinv.testing.clock import jumping_clock, loop_time

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


class Driver:
    """A driver and its session."""

    def __init__(self):
        self.session, self.failure = self, None
        self.errors, self.requests = {}, []

    async def call(self, submit):
        return submit(0)

    def admin_request(self, what, node, now, deadline, *, confirmed, name):
        self.requests.append((what, name))
        if what in self.errors:
            raise self.errors[what]
        return Completion(1, b"", None)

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


async def test_check_fails_if_nothing_commits_in_time(client, driver):
    driver.errors = {"check": OutcomeUnknown()}
    with pytest.raises(TimedOut, match="did not commit"):
        await client.check_commits()


async def test_check_fails_with_an_invalid_credential(client, driver):
    driver.errors = {"check": PermissionDenied("revoked")}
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
