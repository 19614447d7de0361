"""`InventoryClient.servers`, the client's live list of servers."""

import pytest
from support.client.client_shop import GatedNetwork
from support.polling import eventually

from distinv.client.client import InventoryClient
from distinv.client.routing.servers import Server
from distinv.client.status import KnownServer
from distinv.client.status_assembly import known_servers
from distinv.entry import NodeId
from distinv.testing import jumping_clock
from distinv.testing.cluster import MemoryCluster

pytestmark = pytest.mark.anyio

TIMEOUT_S = 60


@pytest.fixture(params=["asyncio", "trio"])
def anyio_backend(request):
    return jumping_clock(request.param)


def named(inventory: InventoryClient) -> dict[str, KnownServer]:
    return {each.name: each for each in inventory.servers}


@pytest.mark.slow
async def test_server_list_reflects_crash_and_restart() -> None:
    async with MemoryCluster() as cluster, cluster.client() as inventory:
        await inventory.put_item("a")
        leader = await cluster.leader()
        (dies, _) = await cluster.followers()
        await eventually(lambda: len(named(inventory)) == 3)
        assert [each.votes for each in inventory.servers] == [True] * 3
        assert sorted(each.role for each in inventory.servers) == ["follower", "follower", "leader"]
        home = named(inventory)[leader.name]
        assert (home.home, home.role, home.reachable) == (True, "leader", True)
        assert home.address == leader.address
        assert not named(inventory)[dies.name].home
        await cluster.crash(dies)
        await eventually(lambda: not named(inventory)[dies.name].reachable)
        assert named(inventory)[dies.name].votes
        await cluster.restart(dies)
        await eventually(lambda: named(inventory)[dies.name].role == "follower")
        assert [each.no_quorum_us for each in inventory.servers] == [0, 0, 0]


async def test_server_list_is_empty_before_any_server_answers() -> None:
    async with GatedNetwork().client() as inventory:
        assert inventory.servers == ()


async def test_known_servers_computes_time_without_leader() -> None:
    alone = Server(NodeId(2), "b", ("10.0.0.2", 4747), leaderless_since=400)
    found = known_servers([alone, Server(NodeId(1), "a", role="unreachable", lag=7)], None, 1_000)
    assert found == (
        KnownServer(1, "a", None, "unreachable", None, 7, 0, reachable=False, home=False),
        KnownServer(2, "b", ("10.0.0.2", 4747), "", None, None, 600, reachable=True, home=False),
    )
