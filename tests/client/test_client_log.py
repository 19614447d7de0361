"""The client's log messages about its leader and its connection problems."""

import logging

import anyio
import pytest
from support.client.client_world import SECOND, World

from distinv.client.availability import WARN_AFTER_US, ConnectionLog
from distinv.testing import MemoryCluster, jumping_clock

INFO, WARNING = logging.INFO, logging.WARNING


def lines_of(world: World, log: ConnectionLog, seconds: float) -> list[tuple[int, str]]:
    """Run the world for some time, and return the messages logged meanwhile."""
    found = []
    end = world.now + int(seconds * SECOND)
    while world.now < end:
        world.run_for(SECOND // 20)
        if (line := log.check(world.client.router.connection_state, world.now)) is not None:
            found.append(line)
    return found


def test_leader_change_logs_one_line() -> None:
    world, log = World(3), ConnectionLog("shop")
    world.submit(b"a")
    assert lines_of(world, log, 5) == [
        (INFO, "server-1 at 10.0.0.1:4747 leads the cluster 'shop' and is reachable")
    ]
    world.lead(None)
    world.submit(b"b")
    assert lines_of(world, log, 0.5) == [], "an election is too short to be logged"
    world.lead(2)
    assert lines_of(world, log, 5) == [
        (INFO, "server-2 at 10.0.0.2:4747 leads the cluster 'shop' and is reachable")
    ]


@pytest.mark.slow
def test_lasting_outage_and_recovery_are_logged() -> None:
    world, log = World(3), ConnectionLog("shop")
    world.answer(world.submit(b"0"))
    (served,) = lines_of(world, log, 1)
    world.cut.add(world.servers[0].address)
    world.submit(b"a", seconds=60)
    ((level, line),) = lines_of(world, log, 10)
    assert level == WARNING
    assert line.startswith("server-1 at 10.0.0.1:4747 leads the cluster 'shop' but is unreachable")
    world.cut.update(server.address for server in world.servers)
    assert lines_of(world, log, 10) == [(WARNING, "no server of the cluster 'shop' answers")]
    world.cut.clear()
    assert lines_of(world, log, 10) == [served]
    world.lead(None)
    world.submit(b"b", seconds=60)
    ((level, line),) = lines_of(world, log, 10)
    assert level == WARNING
    assert line.startswith("the cluster 'shop' has no leader; connected to server-")
    assert WARN_AFTER_US < 10 * SECOND


@pytest.mark.slow
def test_inventory_client_logs_each_leader(caplog: pytest.LogCaptureFixture) -> None:
    async def work() -> None:
        async with MemoryCluster() as cluster, cluster.client() as inventory:
            await inventory.put_item("MUG")
            await cluster.crash(await cluster.leader())
            await inventory.receive({"MUG": 1})
            await anyio.sleep(1)

    backend, options = jumping_clock()
    with caplog.at_level(INFO, "distinv.client"):
        anyio.run(work, backend=backend, backend_options=options)
    reported = [each.getMessage() for each in caplog.records if each.name == "distinv.client"]
    assert len(reported) == 2
    assert all("leads the cluster 'shop' and is reachable" in line for line in reported)
    assert len(set(reported)) == 2
