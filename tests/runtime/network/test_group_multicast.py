"""Servers use the `group` multicast where it works, and log a warning where it does not."""

import logging
from collections.abc import Callable
from pathlib import Path

import anyio
import pytest
from attrs import evolve
from support.configs import loopback_config, with_timing
from support.file_cluster import FileCluster, followers_of, leader_of, running
from support.polling import DEADLINE_S, eventually

from distinv import Cluster, ConfigError, InventoryClient, new_key
from distinv.config import Network
from distinv.multicast.group import GroupMulticast
from distinv.testing.cluster import quick
from distinv.testing.processes import ServerProcesses
from distinv.testing.torture.faults.namespaces import Namespaces
from distinv.testing.torture.faults.privileges import NotPermitted
from distinv.transport.addresses import group_of
from distinv.transport.api import Address, TransportContext
from distinv.transport.memory import MemoryNetwork, MemoryTransport

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


def grouped(server: Cluster) -> int:
    """Return the number of followers that this server reaches through the group."""
    multicast = server._require_driver().engine.multicaster.strategy
    assert isinstance(multicast, GroupMulticast)
    return len(multicast.sender._grouped)


async def work_until(inventory: InventoryClient, condition: Callable[[], bool]) -> None:
    """Write until `condition` is true, because group membership is checked only when sending."""
    with anyio.fail_after(DEADLINE_S):
        while not condition():
            await inventory.receive({"a": 1})
            await anyio.sleep(0.01)


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio", "trio"])
async def test_leader_detects_which_followers_receive_multicast(tmp_path: Path) -> None:
    """This uses real sockets and encryption. A single remaining follower is served by its link."""
    config = loopback_config()
    settings = {"config": config, "key": new_key(), "expect": 3, "multicast": "group"}
    servers = [
        Cluster("shop", data_dir=tmp_path / str(number), bind="127.0.0.1:0", **settings)
        for number in range(3)
    ]
    async with (
        running(*servers),
        InventoryClient("shop", config=config, key=settings["key"]) as inventory,
    ):
        await inventory.put_item("a")
        leader = leader_of(servers)
        await work_until(inventory, lambda: grouped(leader) == 2)
        await next(followers_of(servers)).stop()
        await work_until(inventory, lambda: not grouped(leader))


@pytest.mark.slow
async def test_network_without_multicast_is_reported(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    class Deaf(MemoryNetwork):
        def _carry_to_group(self, source: Address, group: Address, data: bytes) -> None:
            self.lost += 1

    shop = FileCluster(tmp_path, multicast="group")
    shop.network = Deaf()
    settings = {
        "transport": shop.network.open_transport,
        "discovery": shop.network.open_discovery,
    }
    with caplog.at_level(logging.WARNING, "distinv"):
        async with running(*(shop.server(number, **settings) for number in range(3))) as servers:
            async with shop.client() as inventory:
                await inventory.put_item("a")
                await work_until(inventory, lambda: "responds on the cluster" in caplog.text)
            assert grouped(leader_of(servers)) == 0


@pytest.mark.slow
async def test_multicast_is_not_used_on_a_network_with_a_small_mtu(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Links fall back to small datagrams, to and from the client as well."""

    class Narrow(MemoryNetwork):
        def _carry(self, source: Address, target: Address, data: bytes) -> None:
            if len(data) <= 548:
                super()._carry(source, target, data)

        def _carry_to_group(self, source: Address, group: Address, data: bytes) -> None:
            if len(data) <= 548:
                super()._carry_to_group(source, group, data)

    network, config = Narrow(), with_timing(quick(), link_nak_us=2_000, retry_us=20_000)
    config = evolve(config, network=evolve(config.network, payload_loopback_bytes=1_200))
    settings = {"transport": network.open_transport, "discovery": network.open_discovery}
    shop = FileCluster(tmp_path, multicast="group", config=config, **settings)
    shop.network = network
    with caplog.at_level(logging.WARNING, "distinv"):
        async with (
            running(*map(shop.server, range(3))) as servers,
            shop.client(timeout=DEADLINE_S) as inventory,
        ):
            await inventory.put_item("a", attributes={"text": "x" * 9_000})
            assert (await inventory.get_item("a")).attributes == {"text": "x" * 9_000}
            await work_until(inventory, lambda: "responds on the cluster" in caplog.text)
            await work_until(inventory, lambda: "path MTU is probably below 1228" in caplog.text)
            assert grouped(leader_of(servers)) == 0


@pytest.mark.slow
async def test_server_falls_back_to_unicast_if_it_cannot_join_the_multicast_group(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    shop = FileCluster(tmp_path, multicast="group", expect=4)

    class Unable(MemoryTransport):
        def join_group(self, group: Address) -> None:  # type: ignore[override]
            raise ConfigError("cannot join")

    async def make(context: TransportContext) -> MemoryTransport:
        transport = await shop.network.open_transport(context)
        transport.__class__ = Unable
        return transport

    with caplog.at_level(logging.WARNING, "distinv"):
        servers = [shop.server(0, transport=make), *(shop.server(each) for each in (1, 2, 3))]
        async with running(*servers), shop.client() as inventory:
            assert (
                "cannot join; this server will receive messages by unicast instead" in caplog.text
            )
            await inventory.put_item("a")
            hearing = 3 if leader_of(servers) is servers[0] else 2
            await work_until(inventory, lambda: grouped(leader_of(servers)) == hearing)
            applied = leader_of(servers).status().applied
            await eventually(lambda: servers[0].status().applied >= applied)


@pytest.mark.slow
async def test_cluster_works_if_the_transport_does_not_support_multicast(tmp_path: Path) -> None:
    class Bare:
        """A transport with only the required methods."""

        def __init__(self, inner: MemoryTransport) -> None:
            self.address, self.payload_bytes = inner.address, inner.payload_bytes
            self.send, self.receive = inner.send, inner.receive
            self.probe, self.aclose = inner.probe, inner.aclose

    shop = FileCluster(tmp_path, multicast="group")

    async def make(context: TransportContext) -> Bare:
        return Bare(await shop.network.open_transport(context))

    servers = [shop.server(number, transport=make) for number in range(3)]
    async with running(*servers), shop.client() as inventory:
        await inventory.put_item("a")
        assert (await inventory.receive({"a": 1})).seq == 2


def test_each_cluster_has_its_own_multicast_group() -> None:
    network, key = Network(), new_key()
    group = group_of("shop", key, network)
    assert group == group_of("shop", key, network)
    assert group[0].startswith("239.255.")
    assert group[1] == 4745
    others = {group_of("shop", None, network), group_of("market", key, network), group}
    assert len(others) == 3
    chosen = evolve(network, group_host="239.192.0.7", group_port=5000)
    assert group_of("shop", key, chosen) == ("239.192.0.7", 5000)


@pytest.mark.slow
def test_group_multicast_works_between_hosts() -> None:
    """The servers share a switch, bind to all addresses and have no multicast route."""
    try:
        network = Namespaces(3)
    except NotPermitted as reason:
        pytest.skip(str(reason))

    async def sell() -> None:
        settings = {"places": network.places, "key": new_key(), "multicast": "group"}
        async with ServerProcesses(3, **settings) as servers, servers.client() as inventory:
            await inventory.put_item("a")
            leader = await servers.leader()
            await work_until(inventory, lambda: "to the cluster's multicast group" in leader.log)
            first, *others = await servers.wait_converged()
            assert {each.state_digest for each in others} == {first.state_digest}

    with network, network.entered():
        anyio.run(sell)
