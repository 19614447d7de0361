"""The log says when a server founds a cluster, when a voter is lost, and why there is no leader."""

from logging import INFO, WARNING
from pathlib import Path

import anyio
import pytest

from distinv import Cluster
from distinv.config import lan
from distinv.sharedlog.memory import MemoryLogService
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.cluster import quick
from distinv.transport.memory import MemoryNetwork

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.fixture(autouse=True)
def info_level(caplog):
    caplog.set_level(INFO, "distinv")


def logged(caplog, words):
    return [(level, text) for _, level, text in caplog.record_tuples if words in text]


@pytest.mark.parametrize("anyio_backend", ["asyncio"])
@pytest.mark.parametrize(("is_shared", "wanted"), [(True, WARNING), (False, INFO)])
async def test_only_the_founder_logs_a_new_inventory(
    tmp_path, monkeypatch, caplog, is_shared, wanted
):
    monkeypatch.chdir(tmp_path)
    network = MemoryNetwork()
    options = {
        "transport": network.open_transport,
        "discovery": network.open_discovery,
        "log": MemoryLogService().open if is_shared else None,
        "config": quick(),
    }
    for _ in range(2):
        async with Cluster("shop", data_dir="first", **options) as founder:
            await founder.ready()
            async with Cluster("shop", data_dir="second", expect=3, **options) as joiner:
                await joiner.ready()
    ((level, text),) = logged(caplog, "created a new, empty inventory")
    assert level == wanted
    assert str(Path.cwd() / "first") in text
    assert ("--log" in text) == is_shared


async def test_start_and_brief_restart_log_no_warning(caplog):
    async with MemoryCluster(3, config=lan()) as cluster:
        follower, _ = await cluster.followers()
        await cluster.crash(follower)
        await anyio.sleep(2)
        await cluster.start(follower)
        await anyio.sleep(20)
        assert {record.levelno for record in caplog.records} == {INFO}


@pytest.mark.parametrize(("size", "is_leader"), [(3, False), (3, True), (5, False)])
async def test_each_server_logs_a_dead_voter_and_its_return_once(caplog, size, is_leader):
    async with MemoryCluster(size, config=lan()) as cluster:
        dead = await cluster.leader() if is_leader else (await cluster.followers())[0]
        await cluster.crash(dead)
        await anyio.sleep(20)
        await (await cluster.leader()).cluster.transfer_leadership()
        await anyio.sleep(20)
        losses = logged(caplog, f"voter {dead.name} is unreachable")
        assert [level for level, _ in losses] == [WARNING] * (size - 1)
        assert ("The next failure" in caplog.text) == (size == 3)
        assert not logged(caplog, "is back")
        await cluster.start(dead)
        await anyio.sleep(20)
        assert len(logged(caplog, f"voter {dead.name} is back")) == size - 1


@pytest.mark.parametrize("election", ["bully", "ring"])
@pytest.mark.parametrize("size", [3, 5])
async def test_minority_logs_only_the_missing_servers_once_a_minute(caplog, size, election):
    async with MemoryCluster(size, config=lan(), election=election) as cluster:
        dead = cluster.servers[size // 2 :]
        for server in dead:
            await cluster.crash(server)
        advice = f"Restart these servers: {', '.join(server.name for server in dead)}."
        await anyio.sleep(10)
        assert advice in caplog.text
        await anyio.sleep(20)
        caplog.clear()
        await anyio.sleep(60)
        assert len(caplog.messages) == len(logged(caplog, advice)) == size // 2
