"""A cluster on a shared log moves to a new protocol once every running server supports it."""

from contextlib import asynccontextmanager
from functools import partial

import anyio
import pytest
from attrs import evolve
from support.sharedlog.relay_cluster import client_at

from distinv import VersionMismatch, calls
from distinv.config import KEYS_MAX_BEFORE_PROTOCOL_3
from distinv.inventory.protocol import commands
from distinv.runtime import driver, startup
from distinv.sharedlog.memory import MemoryLogService
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.cluster import quick
from distinv.wire.batch import ClusterSettings
from distinv.wire.shared_limits import encode_limits
from distinv.wire.versions import NEWEST_PROTOCOL

pytestmark = pytest.mark.anyio

OLD = NEWEST_PROTOCOL - 1
DISCOVERY_S = 3 * quick().timing.beacon_us / 1_000_000 + 1
"""Time after which a new relay knows all other servers."""


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@asynccontextmanager
async def old_shop():
    """Yield two relays of the previous protocol, and a client. A restart upgrades a relay."""
    service = MemoryLogService(lambda: driver.calendar_us())
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(startup, "make_endpoint", partial(startup.make_endpoint, speaks=(OLD, OLD)))
        async with MemoryCluster(2, log=service.open) as cluster, cluster.client() as client:
            patch.undo()
            await client.put_location("shelf")
            assert await settings_of(cluster) == ClusterSettings(OLD)
            yield cluster, client


async def upgrade(cluster, number, **limits):
    cluster._config = evolve(quick(), limits=evolve(quick().limits, **limits))
    await cluster.restart(cluster.servers[number])


async def put_location_at(cluster, number, sellable):
    async with client_at(cluster, number) as client:
        await client.put_location("yard", sellable=sellable)


async def settings_of(cluster):
    await cluster.converged()
    return cluster.servers[0].cluster._engine.machine.cluster_settings


@pytest.mark.slow
async def test_old_operation_enables_the_new_protocol_after_a_rolling_upgrade():
    async with old_shop() as (cluster, client):
        for number, protocol in enumerate((OLD, NEWEST_PROTOCOL)):
            await upgrade(cluster, number)
            await anyio.sleep(DISCOVERY_S)
            await client.put_location("shelf")
            assert await settings_of(cluster) == ClusterSettings(protocol)


@pytest.mark.slow
async def test_new_relay_says_why_a_new_operation_must_wait(monkeypatch):
    monkeypatch.setitem(commands.OPERATION_SINCE, commands.PutItem, NEWEST_PROTOCOL)
    async with old_shop() as (cluster, _):
        for number in range(2):
            await upgrade(cluster, number)
        async with cluster.client() as client:
            with pytest.raises(VersionMismatch, match="must first learn the versions"):
                await client.put_item("mug")
            await anyio.sleep(DISCOVERY_S)
            await client.put_item("mug")


@pytest.mark.slow
@pytest.mark.parametrize("upgraded", [1, 2])
async def test_new_relay_creates_a_location_before_it_knows_the_other_servers(upgraded):
    async with old_shop() as (cluster, _):
        for number in range(upgraded):
            await upgrade(cluster, number)
        await put_location_at(cluster, 0, sellable=None)
        assert await settings_of(cluster) == ClusterSettings(OLD)


@pytest.mark.slow
@pytest.mark.parametrize("sellable", [True, None], ids=["old operation", "new operation"])
@pytest.mark.parametrize("limits", [{"quantity_max": 5}, {"keys_max": KEYS_MAX_BEFORE_PROTOCOL_3}])
async def test_new_protocol_keeps_the_recorded_limits_while_the_relays_disagree(
    limits, sellable, monkeypatch
):
    (ensure,) = calls.put_location("yard", sellable=None).operations
    async with old_shop() as (cluster, client):
        monkeypatch.setitem(commands.OPERATION_SINCE, type(ensure), NEWEST_PROTOCOL)
        await upgrade(cluster, 0, **limits)
        await upgrade(cluster, 1)
        await anyio.sleep(DISCOVERY_S)
        for number in range(2):
            await put_location_at(cluster, number, sellable)
            assert await settings_of(cluster) == ClusterSettings(NEWEST_PROTOCOL)
        await upgrade(cluster, 1, **limits)
        await anyio.sleep(DISCOVERY_S)
        await client.put_location("shelf")
        assert (await settings_of(cluster)).limits == encode_limits(cluster._config.limits, OLD)


async def test_status_names_the_relay_that_holds_back_the_protocol():
    async with old_shop() as (cluster, _):
        await upgrade(cluster, 0)
        await anyio.sleep(DISCOVERY_S)
        assert [line for reply in cluster._statuses() for line in reply.holdouts] == [
            f"{cluster.servers[1].name} supports only protocol {OLD}; upgrade it"
        ]
