"""A server whose files were rolled back starts over, and becomes a voter under a new id."""

import shutil
from pathlib import Path

import pytest
from support.file_cluster import FileCluster, running
from support.polling import eventually

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


@pytest.mark.slow
async def test_rolled_back_follower_rejoins_as_a_new_server(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Under its old id, it would silently never catch up."""
    caplog.set_level("INFO", "distinv")
    kit = FileCluster(tmp_path)
    directory, night = tmp_path / "node-2", tmp_path / "night"
    async with kit.server(0), kit.server(1), kit.client() as shop:
        async with running(kit.server(2)) as (server,):
            await shop.put_item("MUG")
            old = server.node_id
            if server.is_leader:
                await server.transfer_leadership()
        shutil.copytree(directory, night)
        async with running(kit.server(2)) as (server,):
            seq = (await shop.receive({"MUG": 5})).seq
            await eventually(lambda: server.status().seq >= seq)
        shutil.rmtree(directory)
        night.rename(directory)
        async with running(kit.server(2)) as (server,):
            await eventually(lambda: server.node_id != old and server.status().seq >= seq)
            await eventually(lambda: server.status().role == "follower")
            status = await shop.cluster()
            assert [line.partition(" was rolled back")[0] for line in status.put_back] == [
                "the disk of node-2"
            ]
        async with running(kit.server(2)) as (server,):
            assert server.status().put_back_us, "the rollback time must survive a restart"
    assert (directory / f"outdated-{old:016x}" / "journal").is_dir()
    assert any("its disk must have been rolled back" in line for line in caplog.messages)
