"""`BeaconListener` receives the beacons of all servers without sending anything."""

import socket
from collections.abc import Callable, Sequence
from types import ModuleType

import anyio
import pytest
from attrs import evolve
from support.cli.beacons import ADDRESS, beacon, datagrams
from support.polling import eventually

from distinv.cli.doctor.beacon_listener import BeaconListener, closed_addresses
from distinv.config import Config, lan
from distinv.discovery.api import DiscoveryContext
from distinv.discovery.beacon import LOOPBACK_BROADCAST
from distinv.plugins.hookspecs import hookimpl
from distinv.plugins.manager import Plugins
from distinv.testing.ports import free_port
from distinv.transport.api import Address, Datagram
from distinv.wire.codec import encode
from distinv.wire.messages import Discover
from distinv.wire.seal import KeySeal

pytestmark = pytest.mark.anyio

DEADLINE_S = 20.0


def config_with(port: int) -> Config:
    config = lan()
    return evolve(config, network=evolve(config.network, beacon_port=port))


def listener_after(*sent: bytes, key: bytes | None = None) -> BeaconListener:
    listener = BeaconListener(lan(), key)
    for data in sent:
        listener.receive((data, ADDRESS))
    return listener


def test_listener_records_servers_of_all_clusters() -> None:
    listener = listener_after(
        *datagrams(encode(beacon())), *datagrams(encode(beacon("depot")), node=9)
    )
    first, second = listener.servers
    assert (first.node, first.boot, first.address) == (5, 6, ADDRESS)
    assert (first.name, first.cluster, first.cluster_id) == ("north", "shop", 7)
    assert (first.expect, first.speaks) == (3, (2, 4))
    assert second.cluster == "depot"


def test_listener_keeps_the_latest_beacon_of_each_process() -> None:
    message = [encode(beacon(cluster_id=0)), encode(beacon(cluster_id=7))]
    (server,) = listener_after(*datagrams(*message)).servers
    assert server.cluster_id == 7


def test_listener_ignores_other_datagrams() -> None:
    sent = datagrams(encode(Discover("shop")), b"no message")
    assert listener_after(*sent, b"", b"no datagram").servers == ()


def test_listener_notices_a_different_key() -> None:
    listener = listener_after(*datagrams(encode(beacon()), seal=KeySeal(bytes(32))) * 2)
    assert listener.servers == ()
    (notice,) = listener.notices
    assert (notice.kind, notice.address) == ("wrong_key", ADDRESS)
    assert "this process has no key" in notice.detail


def test_server_id_at_two_addresses_is_a_duplicate() -> None:
    listener = listener_after(*datagrams(encode(beacon())), *datagrams(encode(beacon()), boot=7))
    assert len(listener.servers) == 2
    assert listener.duplicate_addresses == [], "one address has one process at a time"
    (other,) = datagrams(encode(beacon()), boot=8)
    listener.receive((other, ("10.0.0.8", 4747)))
    assert set(listener.duplicate_addresses) == {ADDRESS, ("10.0.0.8", 4747)}


def test_listener_prefers_the_ipv4_address_of_a_process() -> None:
    first, second = [data for _ in range(2) for data in datagrams(encode(beacon()))]
    listener = listener_after(first)
    listener.receive((second, ("fe80::7%eth0", 4747)))
    assert [server.address for server in listener.servers] == [ADDRESS]


@pytest.mark.slow
def test_listener_memory_is_bounded_under_a_flood() -> None:
    listener = BeaconListener(lan(), None)
    for node in range(1, 200):
        (data,) = datagrams(encode(beacon()), node=node)
        listener.receive((data, ADDRESS))
    assert len(listener.servers) == lan().limits.servers_max
    assert listener.servers[-1].node == 199
    sealed = datagrams(encode(beacon()), seal=KeySeal(bytes(32)))
    for port in range(1, 1_000):
        listener.receive((sealed[0], ("10.0.0.9", port)))
    assert len(listener.notices) == lan().limits.notices_max


async def test_listeners_share_the_beacon_port() -> None:
    """Each listener receives every beacon."""
    port = free_port()
    one, other = BeaconListener(config_with(port), None), BeaconListener(config_with(port), None)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        async with anyio.create_task_group() as group:
            for listener in (one, other):
                group.start_soon(lambda listener=listener: listener.listen(insecure=False))
            await anyio.wait_all_tasks_blocked()
            server.sendto(datagrams(encode(beacon()))[0], (LOOPBACK_BROADCAST, port))
            await eventually(lambda: bool(one.servers and other.servers))
            group.cancel_scope.cancel()
    assert one.listen_error == ""


async def test_listener_reports_an_exclusively_bound_port() -> None:
    port = free_port()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as greedy:
        greedy.bind((LOOPBACK_BROADCAST, port))
        listener = BeaconListener(config_with(port), None)
        with anyio.fail_after(DEADLINE_S):
            await listener.listen(insecure=False)
    assert (
        f"the beacon port {port}/udp is held by a program that does not share it"
        in listener.listen_error
    )


async def test_listener_uses_the_chosen_discovery_plugin(monkeypatch: pytest.MonkeyPatch) -> None:
    """`distinv doctor` must use the same discovery as the servers."""
    asked: list[DiscoveryContext] = []

    class Elsewhere:
        def targets(self) -> Sequence[Address]:
            return ()

        async def listen(self, deliver: Callable[[Datagram], None]) -> None:
            for data in datagrams(encode(beacon())):
                deliver((data, ADDRESS))
            raise OSError("the line is cut")

        async def aclose(self) -> None: ...

    async def open_elsewhere(context: DiscoveryContext) -> Elsewhere:
        asked.append(context)
        return Elsewhere()

    plugin = ModuleType("elsewhere")
    plugin.distinv_discoveries = hookimpl(  # type: ignore[attr-defined]
        lambda: {"elsewhere": open_elsewhere}, specname="distinv_discoveries"
    )
    monkeypatch.setattr("distinv.cli.doctor.beacon_listener.Plugins", lambda: Plugins([plugin]))
    monkeypatch.setattr("distinv.plugins.manager.plugins_with", lambda _: Plugins([plugin]))
    listener = BeaconListener(lan(), None, "elsewhere:line 2", "shop")
    async with anyio.create_task_group() as group:
        group.start_soon(lambda: listener.listen(insecure=False))
        await eventually(lambda: bool(listener.listen_error))
        group.cancel_scope.cancel()
    assert [server.cluster for server in listener.servers] == ["shop"]
    (context,) = asked
    assert (context.argument, context.cluster_name) == ("line 2", "shop")
    assert context.address is not None
    assert not context.server, "a registry would list the listener as a server"
    assert "the line is cut" in listener.listen_error


async def test_closed_ports_are_detected() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as somebody:
        somebody.bind(("127.0.0.1", 0))
        here, nowhere = somebody.getsockname(), ("127.0.0.1", free_port())
        assert await closed_addresses([here, nowhere, nowhere], lan().network) == (nowhere,)
