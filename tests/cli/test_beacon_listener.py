"""Hearing whoever announces itself at the beacon port, and being heard by nobody."""

from __future__ import annotations

import socket
from collections.abc import Callable, Sequence
from random import Random
from types import ModuleType

import anyio
import pytest
from attrs import evolve

from distinv.cli.beacon_listener import BeaconListener, refused_of
from distinv.config import Config, lan
from distinv.discovery.api import DiscoveryContext
from distinv.discovery.beacon import LOOPBACK_BROADCAST
from distinv.entry import NO_BALLOT, NodeId
from distinv.plugins.hookspecs import hookimpl
from distinv.plugins.manager import Plugins
from distinv.testing.ports import free_port
from distinv.transport.api import Address, Datagram
from distinv.wire.codec import encode
from distinv.wire.endpoint import Endpoint
from distinv.wire.messages import Beacon, Seek
from distinv.wire.seal import KeySeal, PlainSeal, Seal

pytestmark = pytest.mark.anyio

DEADLINE_S = 20.0
ADDRESS = ("10.0.0.7", 4747)


def config_with(port: int) -> Config:
    config = lan()
    return evolve(config, network=evolve(config.network, beacon_port=port))


def beacon(cluster: str = "shop", name: str = "north", cluster_id: int = 7) -> Beacon:
    return Beacon(cluster, cluster_id, name, 0, None, NO_BALLOT, 0, 3, (), 2, 4)


def datagrams(
    *bodies: bytes, node: int = 5, boot: int = 6, seal: Seal | None = None
) -> list[bytes]:
    """What a server sends to everybody."""
    config = lan()
    endpoint = Endpoint(
        self_id=NodeId(node),
        boot=boot,
        seal=seal or PlainSeal(),
        random=Random(node),
        timing=config.timing,
        limits=config.limits,
        payload_bytes=1_200,
        cluster_id=7,
    )
    for body in bodies:
        endpoint.send_to(ADDRESS, body, 0)
    return [data for _, data in endpoint.flush(0)]


def heard(*sent: bytes, key: bytes | None = None) -> BeaconListener:
    listener = BeaconListener(lan(), key)
    for data in sent:
        listener.hear((data, ADDRESS))
    return listener


def test_who_announces_itself_is_kept() -> None:
    listener = heard(*datagrams(encode(beacon())), *datagrams(encode(beacon("depot")), node=9))
    first, second = listener.servers
    assert (first.node, first.boot, first.address) == (5, 6, ADDRESS)
    assert (first.name, first.cluster, first.cluster_id) == ("north", "shop", 7)
    assert (first.expect, first.speaks) == (3, (2, 4))
    assert second.cluster == "depot"


def test_the_last_word_of_a_process_counts() -> None:
    said = [encode(beacon(cluster_id=0)), encode(beacon(cluster_id=7))]
    (server,) = heard(*datagrams(*said)).servers
    assert server.cluster_id == 7


def test_what_is_no_announcement_says_nothing() -> None:
    sent = datagrams(encode(Seek("shop")), b"no message")
    assert heard(*sent, b"", b"no datagram").servers == ()


def test_another_key_is_noticed() -> None:
    listener = heard(*datagrams(encode(beacon()), seal=KeySeal(bytes(32))) * 2)
    assert listener.servers == ()
    (notice,) = listener.notices
    assert (notice.kind, notice.address) == ("wrong_key", ADDRESS)
    assert "this process has no key" in notice.detail


def test_two_runs_of_one_id_are_asked_whether_they_are_there() -> None:
    listener = heard(*datagrams(encode(beacon())), *datagrams(encode(beacon()), boot=7))
    assert len(listener.servers) == 2
    assert listener.doubled == [], "at one place there is one process at a time"
    (other,) = datagrams(encode(beacon()), boot=8)
    listener.hear((other, ("10.0.0.8", 4747)))
    assert set(listener.doubled) == {ADDRESS, ("10.0.0.8", 4747)}


def test_a_flood_of_announcements_is_bounded() -> None:
    listener = BeaconListener(lan(), None)
    for node in range(1, 200):
        (data,) = datagrams(encode(beacon()), node=node)
        listener.hear((data, ADDRESS))
    assert len(listener.servers) == lan().limits.servers_max
    assert listener.servers[-1].node == 199
    sealed = datagrams(encode(beacon()), seal=KeySeal(bytes(32)))
    for port in range(1, 1_000):
        listener.hear((sealed[0], ("10.0.0.9", port)))
    assert len(listener.notices) == lan().limits.notices_max


async def eventually(condition: Callable[[], bool]) -> None:
    with anyio.fail_after(DEADLINE_S):
        while not condition():
            await anyio.sleep(0.005)


async def test_it_shares_the_port_with_servers() -> None:
    """And with other doctors; each hears everything."""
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
    assert one.deaf == ""


async def test_a_port_that_somebody_keeps_to_himself_is_said() -> None:
    port = free_port()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as greedy:
        greedy.bind((LOOPBACK_BROADCAST, port))
        listener = BeaconListener(config_with(port), None)
        with anyio.fail_after(DEADLINE_S):
            await listener.listen(insecure=False)
    assert (
        f"the beacon port {port}/udp is held by a program that does not share it" in listener.deaf
    )


async def test_who_uses_another_discovery_is_heard_there(monkeypatch: pytest.MonkeyPatch) -> None:
    """`distinv doctor` listened to the beacons, whatever the servers used."""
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
    monkeypatch.setattr("distinv.cli.beacon_listener.Plugins", lambda: Plugins([plugin]))
    listener = BeaconListener(lan(), None, "elsewhere:line 2")
    async with anyio.create_task_group() as group:
        group.start_soon(lambda: listener.listen(insecure=False))
        await eventually(lambda: bool(listener.deaf))
        group.cancel_scope.cancel()
    assert [server.cluster for server in listener.servers] == ["shop"]
    assert [context.argument for context in asked] == ["line 2"]
    assert "the line is cut" in listener.deaf


async def test_where_nobody_listens() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as somebody:
        somebody.bind(("127.0.0.1", 0))
        here, nowhere = somebody.getsockname(), ("127.0.0.1", free_port())
        assert await refused_of([here, nowhere, nowhere], lan().network) == (nowhere,)
