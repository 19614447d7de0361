"""Clients, clusters and the store under freezegun and time-machine."""

from datetime import UTC, datetime, timedelta
from functools import partial

import anyio
import pytest
import time_machine
from freezegun import freeze_time

from distinv import ConfigError, InventoryStore, Unavailable, sync
from distinv.testing import MemoryCluster, ServerProcesses, jumping_clock
from distinv.transport.memory import MemoryNetwork

THEN = datetime(2060, 1, 1, tzinfo=UTC)
# freezegun reads every attribute of every module, including deprecated ones.
pytestmark = [pytest.mark.filterwarnings("ignore::DeprecationWarning"), pytest.mark.slow]
mocks = pytest.mark.parametrize("mock", [freeze_time, partial(time_machine.travel, tick=False)])


async def use(cluster):
    async with cluster, cluster.client() as inventory:
        return (await inventory.put_item("MUG")).sku


@mocks
def test_blocking_cluster_starts_at_the_mocked_date(mock):
    with mock(THEN), MemoryCluster().blocking_client() as inventory:
        inventory.put_item("MUG")
        assert inventory.receive({"MUG": 1}).at.date() == THEN.date()


@mocks
def test_blocking_fixture_survives_a_mock_that_starts_later(mock, distinv_inventory):
    distinv_inventory.put_item("MUG")
    with mock(THEN):
        distinv_inventory.receive({"MUG": 3})
        distinv_inventory.reserve({"MUG": 1}, ttl=600)
    assert distinv_inventory.available("MUG") == 2


@pytest.mark.parametrize(("backend", "error"), [("asyncio", Unavailable), ("trio", ConfigError)])
@pytest.mark.parametrize(
    "make", [partial(sync.InventoryClient, "shop"), partial(sync.PartitionedClient, ["a", "b"])]
)
def test_blocking_client_without_servers_fails_under_freezegun(make, backend, error):
    network = MemoryNetwork()
    settings = {"transport": network.open_transport, "discovery": network.open_discovery}
    with freeze_time(THEN), pytest.raises(error), make(backend=backend, **settings) as inventory:
        inventory.level("MUG", timeout=0.05)


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
@pytest.mark.parametrize("kind", [MemoryCluster, ServerProcesses])
def test_cluster_raises_in_a_frozen_loop(kind, backend):
    with freeze_time(THEN), pytest.raises(ConfigError, match="real_asyncio"):
        anyio.run(lambda: use(kind(1)), backend=backend)


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_open_client_raises_once_its_loop_is_frozen(backend):
    async def main():
        async with MemoryCluster(1) as cluster, cluster.client() as inventory:
            with freeze_time(THEN), pytest.raises(ConfigError, match="freezegun"):
                await inventory.put_item("MUG")
            assert (await inventory.put_item("MUG")).version == 1

    anyio.run(main, backend=backend)


@pytest.mark.parametrize("options", [{"real_asyncio": True}, {"tick": True}, {}])
def test_cluster_works_under_freezegun_if_the_loop_has_a_clock(options):
    backend, settings = ("asyncio", {}) if options else jumping_clock()
    with freeze_time(THEN, **options):
        sku = anyio.run(lambda: use(MemoryCluster(1)), backend=backend, backend_options=settings)
    assert sku == "MUG"


@mocks
def test_store_follows_a_mocked_clock(mock):
    with InventoryStore() as store:
        store.put_item("VASE")
        with mock(THEN) as clock:
            assert store.receive({"VASE": 1}).at == THEN
            store.reserve({"VASE": 1}, ttl=900)
            for seconds, available in (899, 0), (901, 1):
                clock.move_to(THEN + timedelta(seconds=seconds))
                assert store.available("VASE") == available
