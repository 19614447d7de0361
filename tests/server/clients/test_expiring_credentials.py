"""Servers report the credentials in use that have expired, or will expire within 14 days."""

from types import SimpleNamespace

import anyio
import pytest
from msgspec.structs import replace

from distinv.config import SECOND
from distinv.credentials import make_claims
from distinv.server.clients.permissions import Permissions
from distinv.telemetry.metrics import ServerMetrics
from distinv.testing import MemoryCluster, jumping_clock
from distinv.wire.keyring import make_credential

HOUR_US = 3_600 * SECOND
DAY_US = 24 * HOUR_US
END_US = 20_000 * DAY_US
TILL = replace(make_claims("till-8", "till"), expires_s=END_US // SECOND)


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


class Server:
    """The parts of a server's context that the check of a name uses."""

    def __init__(self) -> None:
        self.node = SimpleNamespace(time_us=0)
        self.machine = SimpleNamespace(revoked={})
        self.warnings: list[str] = []
        self.permissions = Permissions(self)

    def log(self, text: str, level: str) -> None:
        assert level == "warning"
        self.warnings.append(text)

    def check(self, time_us: int, claims=TILL) -> str:
        self.node.time_us = time_us
        return self.permissions.check_name(claims.name, claims)


def test_expiring_credential_is_logged_daily_from_14_days_before_and_afterwards():
    server = Server()
    logged_on = []
    for time_us in range(END_US - 20 * DAY_US, END_US + 3 * DAY_US, 6 * HOUR_US):
        assert bool(server.check(time_us)) == (time_us >= END_US)
        if len(server.warnings) > len(logged_on):
            logged_on.append((time_us - END_US) / DAY_US)
    assert logged_on == list(range(-14, 3))
    assert "till-8 expires on" in server.warnings[13]
    assert "till-8 expired on" in server.warnings[14]


def test_expiry_is_logged_although_a_warning_was_logged_that_day():
    server = Server()
    server.check(END_US - 1)
    server.check(END_US)
    assert len(server.warnings) == 2


@pytest.mark.parametrize("remedy", ["renewed", "unlimited", "revoked", "unused"])
def test_expiring_credentials_omits_a_credential_that_needs_no_renewal(remedy):
    server = Server()
    server.check(END_US + HOUR_US)
    assert server.permissions.expiring_credentials() == {"till-8": -HOUR_US}
    if remedy == "renewed":
        server.check(END_US + HOUR_US, replace(TILL, expires_s=2 * TILL.expires_s))
    elif remedy == "unlimited":
        server.check(END_US + HOUR_US, replace(TILL, expires_s=0))
    elif remedy == "revoked":
        server.machine.revoked["till-8"] = None
    else:
        server.node.time_us += DAY_US
    assert server.permissions.expiring_credentials() == {}


@pytest.mark.anyio
async def test_expiring_credential_reaches_the_log_and_the_metrics(caplog):
    key = bytes(range(32))
    credential = make_credential(key, make_claims("till-8", "office", expires="3d"))
    metrics = ServerMetrics()
    async with MemoryCluster(1, key=key, plugins=[metrics]) as cluster:
        async with cluster.client(None, key=credential) as client:
            await client.put_item("MUG")
        await anyio.sleep(2)
        remaining = metrics.registry.get_sample_value(
            "distinv_credential_remaining_seconds", {"credential": "till-8"}
        )
    assert remaining == pytest.approx(3 * 86_400, abs=600)
    assert caplog.text.count("the credential of till-8 expires") == 1
