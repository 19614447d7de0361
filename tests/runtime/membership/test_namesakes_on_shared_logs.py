"""Two shared logs whose clusters have one name."""

import anyio
import pytest
from support.file_cluster import FileCluster, running
from support.polling import eventually
from support.runtime.static_discovery import LONG_ENOUGH_S, listing
from support.virtual_time import run_without_threads

from distinv import InventoryClient, InventoryStore
from distinv.errors import Unavailable
from distinv.runtime import driver
from distinv.runtime.maintenance.new_log import restore_to_log
from distinv.sharedlog.memory import MemoryLogService


@pytest.fixture
def anyio_backend(virtual_time, monkeypatch):
    run_without_threads(monkeypatch)
    return virtual_time


@pytest.mark.slow
@pytest.mark.anyio
async def test_relay_reports_only_a_namesake_that_has_data(tmp_path):
    cluster = FileCluster(tmp_path, None)
    logs = [MemoryLogService(lambda: driver.calendar_us()).open for _ in range(2)]
    async with running(listing(cluster, 0, 1, log=logs[0])) as (used,):
        transport = cluster.network.open_transport
        async with InventoryClient(
            "shop", servers=["127.0.0.1:5000"], transport=transport
        ) as client:
            await client.put_item("MUG")
        async with running(listing(cluster, 1, 0, log=logs[1])) as (empty,):
            await eventually(lambda: empty.status().namesakes)
            await anyio.sleep(2 * LONG_ENOUGH_S)
            assert not used.status().namesakes


@pytest.mark.slow
@pytest.mark.anyio
async def test_restored_log_accepts_commands_only_after_its_namesake_stops(tmp_path):
    cluster = FileCluster(tmp_path, None)
    logs = [MemoryLogService(lambda: driver.calendar_us()).open for _ in range(2)]
    with InventoryStore(tmp_path / "stock.db") as store:
        store.put_item("MUG")
    await restore_to_log(tmp_path / "stock.db", logs[1], cluster_name="shop")

    async def put_item(address):
        transport = cluster.network.open_transport
        async with InventoryClient("shop", servers=[address], transport=transport) as client:
            await client.put_item("CUP")

    async with running(listing(cluster, 1, 0, log=logs[1])) as (restored,):
        async with running(listing(cluster, 0, 1, log=logs[0])):
            await put_item("127.0.0.1:5000")
            await eventually(lambda: restored.status().namesakes)
            with pytest.raises(Unavailable, match=r"stop its servers: .* at 127.0.0.1:5000"):
                await put_item("127.0.0.1:5001")
        await anyio.sleep(20)
        await put_item("127.0.0.1:5001")
