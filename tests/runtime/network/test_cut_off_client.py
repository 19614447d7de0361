"""A client that can reach every server except the leader still executes each command once."""

import anyio
import pytest

from distinv import InventoryClient, new_key
from distinv.api.backend import backend_of
from distinv.api.calls import Call
from distinv.errors import InvalidRequest
from distinv.server.clients.handler import ClientHandler
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.cluster import TIMEOUT_S, CutNetwork
from distinv.transport.api import Address
from distinv.wire.key_file import key_print

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@pytest.fixture
def anyio_backend() -> object:
    return jumping_clock("asyncio")


class Firewall(CutNetwork):
    """A network that drops all traffic between clients and the address `closed`."""

    def __init__(self) -> None:
        super().__init__()
        self.closed: Address | None = None
        self.servers: set[Address] = set()
        self.dropped = 0

    def _carry(self, source: Address, target: Address, data: bytes) -> None:
        ends = {source, target}
        if self.closed in ends and not ends <= self.servers:
            self.dropped += 1
        else:
            super()._carry(source, target, data)


async def _sell(inventory: InventoryClient, count: int) -> None:
    for _ in range(count):
        await inventory.ship({"MUG": 1}, reference="till")


async def test_client_that_cannot_reach_the_leader_writes_through_followers() -> None:
    network = Firewall()
    async with MemoryCluster(network=network) as cluster, cluster.client("till") as inventory:
        network.servers = {server.address for server in cluster.servers}
        await inventory.put_item("MUG")
        await inventory.receive({"MUG": 100})
        leader = await cluster.leader()
        network.closed = leader.address
        async with anyio.create_task_group() as group:
            for _ in range(5):
                group.start_soon(_sell, inventory, 4)
        assert await cluster.leader() is leader, "the leader must not change"
        assert (await inventory.level("MUG")).on_hand == 80
        assert len(await inventory.ledger(reference="till")) == 20
        assert network.dropped > 0

        async with cluster.client("new till") as late:  # This client has never seen the leader.
            assert (await late.ship({"MUG": 1})).levels[0].on_hand == 79

        network.closed = None
        with anyio.fail_after(TIMEOUT_S):
            while leader.name not in [each.name for each in inventory.servers if each.home]:
                await _sell(inventory, 1)
                await anyio.sleep(0.01)


async def test_forwarded_command_tells_the_leader_which_cluster_key_was_used(monkeypatch) -> None:
    """The leader needs it to deny a dropped key that the follower still accepts."""
    network, key, seen = Firewall(), new_key(), []
    on_request = ClientHandler.on_request

    def spy(client_handler, client, message, now):
        if client_handler._context.view.serving:
            seen.append(message.key.hex())
        on_request(client_handler, client, message, now)

    monkeypatch.setattr(ClientHandler, "on_request", spy)
    async with MemoryCluster(network=network, key=key) as cluster, cluster.client() as inventory:
        network.servers = {server.address for server in cluster.servers}
        network.closed = (await cluster.leader()).address
        await inventory.put_item("MUG")
    assert set(seen) == {key_print(key)}


async def test_forwarding_follows_a_leader_change() -> None:
    network = Firewall()
    async with MemoryCluster(network=network) as cluster, cluster.client("till") as inventory:
        network.servers = {server.address for server in cluster.servers}
        await inventory.put_item("MUG")
        await inventory.receive({"MUG": 100})
        first = await cluster.leader()
        network.closed = first.address
        await _sell(inventory, 3)
        await cluster.crash(first)
        await _sell(inventory, 3)
        second = await cluster.leader()
        await cluster.start(first)
        network.closed = second.address
        await _sell(inventory, 3)
        assert (await inventory.level("MUG")).on_hand == 91


class _NewerCall(Call[None]):
    """A call from a newer release, which no server here can decode."""

    def encode(self) -> bytes:
        return b"\xff of a later release"


async def test_client_that_cannot_reach_the_leader_still_receives_rejections() -> None:
    """Otherwise the client would time out without knowing the outcome."""
    network = Firewall()
    async with MemoryCluster(network=network) as cluster, cluster.client("till") as inventory:
        network.servers = {server.address for server in cluster.servers}
        await inventory.put_item("MUG")
        await inventory.receive({"MUG": 100})
        network.closed = (await cluster.leader()).address
        await _sell(inventory, 1)
        begun = await backend_of(inventory).begin(_NewerCall((), None, lambda *_: None), None)
        with pytest.raises(InvalidRequest):
            await backend_of(inventory).end(begun)
        await _sell(inventory, 1)
