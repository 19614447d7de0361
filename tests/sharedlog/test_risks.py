"""A service that can lose records gets no new log, and an existing log fails the health checks."""

from contextlib import asynccontextmanager

import pytest
from attrs import evolve
from support.polling import eventually
from support.sharedlog.relay_cluster import Service

from distinv import ConfigError, InventoryStore, Unavailable, hookimpl
from distinv.cli.cluster.status import _check
from distinv.cli.doctor.diagnosis import diagnose
from distinv.plugins.manager import Plugins
from distinv.runtime.maintenance.new_log import restore_to_log
from distinv.sharedlog.api import LossRisk
from distinv.telemetry.metrics import ServerMetrics
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.cluster import quick

pytestmark = pytest.mark.anyio

URL = "fake://db"
ACCEPTING = f"{URL}?accept_data_loss=true"
RISK = LossRisk("fsync is off")


class FakeLogs:
    def __init__(self, *warnings):
        self.service = Service()
        self.service.warnings = warnings

    @hookimpl
    def distinv_logs(self):
        return {"fake": self.service.open}

    def is_empty(self):
        return not any(log.blobs for log in self.service.logs.values())


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@asynccontextmanager
async def serving(url, *plugins):
    config = evolve(quick(), timing=evolve(quick().timing, alarm_us=2_000_000))
    async with (
        MemoryCluster(1, log=url, plugins=plugins, config=config) as cluster,
        cluster.client() as client,
    ):
        await client.put_item("MUG")
        yield cluster, client


async def test_server_creates_no_log_that_can_lose_sales():
    logs = FakeLogs(RISK)
    with pytest.raises(ConfigError, match=r"fsync is off.*accept_data_loss=true"):
        async with serving(URL, logs):
            pass
    assert logs.is_empty()


@pytest.mark.slow
async def test_restore_creates_a_log_that_can_lose_sales_only_if_accepted(tmp_path):
    logs, path = FakeLogs(RISK), tmp_path / "stock.db"
    with InventoryStore(path) as store:
        store.put_item("MUG")
    with pytest.raises(ConfigError, match="fsync is off"):
        await restore_to_log(path, URL, cluster_name="shop", plugins=[logs])
    assert logs.is_empty()
    await restore_to_log(path, ACCEPTING, cluster_name="shop", plugins=[logs])
    assert not logs.is_empty()


@pytest.mark.slow
@pytest.mark.parametrize(("url", "warning"), [(ACCEPTING, RISK), (URL, "small max_payload")])
async def test_accepted_risk_or_lesser_warning_passes_the_checks(url, warning):
    async with serving(url, FakeLogs(warning)) as (_, client):
        status = await client.cluster()
        assert (status.log_warnings, status.log_risks) == ((warning,), ())
        assert await _check(client, None) == 1
        assert all(finding.good for finding in diagnose("shop", await client.status()))


@pytest.mark.slow
async def test_existing_log_with_a_risk_sells_but_fails_the_checks():
    logs, metrics = FakeLogs(), ServerMetrics()

    def is_unsafe():
        return metrics.registry.get_sample_value("distinv_shared_log_unsafe")

    async with serving(URL, logs, metrics) as (cluster, client):
        logs.service.warnings = [RISK]
        await eventually(is_unsafe)
        await cluster.crash(*cluster.servers)
        await cluster.start(*cluster.servers)
        await client.receive({"MUG": 1})
        with pytest.raises(Unavailable, match="fsync is off"):
            await _check(client, None)
        [failed] = [each for each in diagnose("shop", await client.status()) if not each.good]
        assert "accept_data_loss=true" in failed.text

        logs.service.warnings = []
        await eventually(lambda: is_unsafe() == 0)
        assert await _check(client, None) == 2


@pytest.mark.parametrize(
    ("options", "remaining", "accepts"),
    [
        ("?accept_data_loss=true#new", "", True),
        ("?a=%20&accept_data_loss=true&b=2", "?a=%20&b=2", True),
        ("?accept_data_loss=false", "", False),
        ("?a=accept_data_loss", "?a=accept_data_loss", False),
    ],
)
def test_plugin_gets_the_url_without_accept_data_loss(options, remaining, accepts):
    chosen = Plugins([FakeLogs()]).log(URL + options, "shop")
    assert (chosen.context.url, chosen.accepts_loss) == (URL + remaining, accepts)


@pytest.mark.parametrize("value", ["", "=yes", "=true&accept_data_loss=false"])
def test_unclear_accept_data_loss_is_rejected(value):
    with pytest.raises(ConfigError, match="true or false"):
        Plugins([FakeLogs()]).log(f"{URL}?accept_data_loss{value}", "shop")
