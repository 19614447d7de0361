"""Servers and clients over TCP on this machine's loopback."""

import socket
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest
from support.configs import config_of_its_own, free_port
from support.file_cluster import followers_of, leader_of, running

from distinv import Cluster, InventoryClient, new_key
from distinv.errors import ConfigError
from distinv.transport.api import Address, Datagram, Transport, TransportContext
from distinv.transport.udp import open_udp

pytestmark = pytest.mark.anyio

on_asyncio = pytest.mark.parametrize("anyio_backend", ["asyncio"])
KEY = new_key()


def server(directory: Path, port: int = 0, **settings: Any) -> Cluster:
    return Cluster(
        "shop",
        data_dir=directory / str(port),
        storage="memory",
        bind=f"127.0.0.1:{port}",
        key=KEY,
        config=config_of_its_own(),
        **settings,
    )


def client(*servers: Address, transport: Any = "tcp") -> InventoryClient:
    return InventoryClient(
        "shop", key=KEY, servers=servers, transport=transport, config=config_of_its_own()
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("anyio_backend", "transports"),
    [("trio", ["tcp"] * 3), ("asyncio", [None] * 3)],
)
async def test_tcp_client_sells_through_a_change_of_leader(
    tmp_path: Path, transports: list[str | None]
) -> None:
    addresses = [("127.0.0.1", free_port()) for _ in transports]
    servers = [
        server(tmp_path, port, expect=3, servers=addresses, transport=transport, multicast="group")
        for (_, port), transport in zip(addresses, transports, strict=True)
    ]
    async with running(*servers), client(next(followers_of(servers)).address) as till:
        await till.put_item("MUG")
        await till.receive({"MUG": 5})
        await leader_of(servers).stop()
        await till.ship({"MUG": 2})
        assert (await till.level("MUG")).on_hand == 3


@pytest.mark.slow
async def test_default_server_serves_udp_and_tcp_at_once(tmp_path: Path) -> None:
    async with (
        running(server(tmp_path, expect=1)) as (only,),
        client(only.address) as remote,
        client(only.address, transport="udp") as local,
    ):
        await remote.put_item("MUG")
        await local.receive({"MUG": 1})
        assert (await remote.level("MUG")).on_hand == 1


@on_asyncio
async def test_only_a_single_server_can_use_tcp_without_addresses(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    for each in (server(tmp_path, transport="tcp"), client()):
        with pytest.raises(ConfigError, match=r"the transport uses tcp.*--servers"):
            async with each:
                pass
    async with (
        running(server(tmp_path, transport="tcp", expect=1)) as (only,),
        client(only.address) as till,
    ):
        await till.put_item("MUG")
    assert not [record for record in caplog.records if "would be found" in record.message]


class Proxied:
    """A transport that alone knows the address of the name `shop.invalid`."""

    resolves_names = True

    def __init__(self, inner: Transport) -> None:
        self.address, self.payload_bytes = inner.address, inner.payload_bytes
        self._inner, self.probe, self.aclose = inner, inner.probe, inner.aclose

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        self._inner.send(
            (("127.0.0.1", port), data)
            for (host, port), data in datagrams
            if host == "shop.invalid"
        )

    async def receive(self) -> list[Datagram]:
        return [(data, ("shop.invalid", port)) for data, (_, port) in await self._inner.receive()]


async def open_proxied(context: TransportContext) -> Transport:
    return Proxied(await open_udp(context))


@pytest.mark.slow
@on_asyncio
async def test_transport_may_resolve_host_names_itself(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def unknown(*arguments: object) -> None:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", unknown)
    addresses = [("shop.invalid", free_port()) for _ in range(3)]
    servers = [
        server(tmp_path, port, expect=3, servers=addresses, transport=open_proxied)
        for _, port in addresses
    ]
    async with running(*servers), client(addresses[0], transport=open_proxied) as till:
        await till.put_item("MUG")
        assert {each.address for each in till.servers} == set(addresses)
