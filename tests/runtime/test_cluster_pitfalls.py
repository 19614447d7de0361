"""Known pitfalls that can only be tested with data directories and a complete cluster."""

import shutil
from pathlib import Path

import anyio
import pytest
from support.configs import with_timing
from support.file_cluster import FileCluster, running
from support.polling import DEADLINE_S, eventually

from distinv.testing.cluster import quick

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


@pytest.mark.slow
async def test_server_with_wiped_disk_returns_under_a_new_id(tmp_path: Path) -> None:
    """The new id receives the log as a learner, without a vote."""
    never = 3_600_000_000  # Otherwise the autopilot would soon give it the old id's vote.
    shop = FileCluster(tmp_path, config=with_timing(quick(), autopilot_us=never))
    async with shop.server(0), shop.server(1), shop.client() as inventory:
        async with running(shop.server(2)) as (third,):
            old = third.node_id
            await inventory.put_item("a")
        shutil.rmtree(tmp_path / "node-2")
        async with running(shop.server(2)) as (third,):
            assert third.node_id != old
            with anyio.fail_after(DEADLINE_S):
                await eventually(lambda: third.status().seq >= 1)
            (leader,) = (each for each in await inventory.status() if each.role == "leader")
            roles = {server.node: server.role for server in leader.servers}
            assert roles[third.node_id] == "learner"
            assert third.status().role == "learner"
