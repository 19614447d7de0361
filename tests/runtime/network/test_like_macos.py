"""Servers on an imitation of macOS.

The imitation leaves out power failures, APFS, Apple's SQLite, traffic between machines, IPv6, the
firewall and system sleep.
"""

import errno
import fcntl
import os
import re
import socket
import sys
from contextlib import AsyncExitStack, closing
from ipaddress import IPv4Interface
from pathlib import Path

import anyio
import pytest
from attrs import define, evolve, field

import distinv
from distinv import Cluster, ConfigError, InventoryClient, config
from distinv._util.disk.durable import sync_descriptor
from distinv.config import Network
from distinv.discovery import beacon
from distinv.discovery.api import DiscoveryContext
from distinv.discovery.local_ports import local_targets
from distinv.inventory.database.schema import open_database, open_second
from distinv.transport.api import TransportContext
from distinv.transport.udp import open_udp

pytestmark = pytest.mark.anyio

F_FULLFSYNC = 51
MAXDGRAM = 9_216
BUFFERS = (socket.SO_SNDBUF, socket.SO_RCVBUF)


@define
class Mac:
    """The settings of the imitation, and the calls that it has seen."""

    beacon_port: int
    buffer_bytes_max: int = 1_500_000
    full_sync_error: int = 0
    full_syncs: list[str] = field(factory=list)
    plain_syncs: int = 0
    hosts: set[str] = field(factory=set)
    """Every host that a socket was bound to or has sent to."""
    oversized: int = 0


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
async def mac(monkeypatch):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        mac = Mac(probe.getsockname()[1])
    real_fcntl = fcntl.fcntl

    def mac_fcntl(descriptor, command, *rest):
        if command != F_FULLFSYNC:
            return real_fcntl(descriptor, command, *rest)
        if mac.full_sync_error:
            raise OSError(mac.full_sync_error, os.strerror(mac.full_sync_error))
        mac.full_syncs.append(os.readlink(f"/proc/self/fd/{descriptor}"))
        return 0

    def mac_fsync(descriptor):
        mac.plain_syncs += 1

    class MacSocket(socket.socket):
        def __init__(self, *arguments, **options):
            super().__init__(*arguments, **options)
            self.buffers = dict.fromkeys(BUFFERS, MAXDGRAM)

        def setsockopt(self, level, option, value):
            if level == socket.SOL_SOCKET and option in BUFFERS:
                if value > mac.buffer_bytes_max:
                    raise OSError(errno.ENOBUFS, "No buffer space available")
                self.buffers[option] = value
            super().setsockopt(level, option, value)

        def getsockopt(self, level, option):
            if level == socket.SOL_SOCKET and option in BUFFERS:
                return self.buffers[option]
            return super().getsockopt(level, option)

        def bind(self, address):
            mac.hosts.add(address[0])
            super().bind(address)

        def sendto(self, data, address):
            mac.hosts.add(address[0])
            if len(data) > self.buffers[socket.SO_SNDBUF]:
                mac.oversized += 1
                raise OSError(errno.EMSGSIZE, "Message too long")
            return super().sendto(data, address) if address[0] == "127.0.0.1" else len(data)

    monkeypatch.setattr(fcntl, "F_FULLFSYNC", F_FULLFSYNC, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", mac_fcntl)
    monkeypatch.setattr(os, "fsync", mac_fsync)
    monkeypatch.delattr(os, "fdatasync")
    monkeypatch.delattr(os, "posix_fadvise")
    monkeypatch.setattr(socket, "socket", MacSocket)
    monkeypatch.setattr(beacon, "ipv4_interfaces", lambda: [IPv4Interface("127.0.0.1/8")])
    monkeypatch.setattr(sys, "platform", "darwin")
    return mac


async def open_beacon(stack, mac, *, keyless=True, server=True):
    network = Network(host="127.0.0.1" if keyless else "0.0.0.0", beacon_port=mac.beacon_port)
    context = DiscoveryContext(network, (), loopback_only=keyless, server=server)
    found = await beacon.open_beacon(context)
    stack.push_async_callback(found.aclose)
    return found


@pytest.mark.slow
async def test_keyless_servers_and_client_find_each_other_and_sync_fully(mac, tmp_path):
    mac.buffer_bytes_max = MAXDGRAM
    settings = evolve(config.test(), network=Network(port=0, beacon_port=mac.beacon_port))
    servers = [Cluster("shop", data_dir=tmp_path / n, expect=3, config=settings) for n in "abc"]
    with anyio.fail_after(60):
        async with AsyncExitStack() as stack:
            for server in servers:
                await stack.enter_async_context(server)
            client = await stack.enter_async_context(InventoryClient("shop", config=settings))
            skus = [f"{number:060}" for number in range(200)]  # A receipt exceeds one datagram.
            async with anyio.create_task_group() as tasks:
                for sku in skus:
                    tasks.start_soon(client.put_item, sku)
            mac.full_syncs.clear()
            await client.receive(dict.fromkeys(skus, 1))
            # The client may save its list of servers meanwhile, in another folder.
            paths = [path for path in map(Path, mac.full_syncs) if path.is_relative_to(tmp_path)]
            synced = {path.relative_to(tmp_path).parts[0] for path in paths}
    assert len(synced) >= 2
    assert (mac.plain_syncs, mac.oversized, mac.hosts) == (0, 0, {"127.0.0.1", "::1"})


# --- syncs --------------------------------------------------------------------------------------


@pytest.mark.parametrize("code", [errno.ENOTSUP, errno.EINVAL, errno.ENOTTY])
async def test_file_system_without_full_sync_gets_fsync(mac, code):
    mac.full_sync_error = code
    sync_descriptor(0, data_only=True)
    assert mac.plain_syncs == 1


@pytest.mark.parametrize("code", [errno.EIO, errno.ENOSPC])
async def test_failed_full_sync_is_not_retried_with_fsync(mac, code):
    mac.full_sync_error = code
    with pytest.raises(OSError, match=os.strerror(code)):
        sync_descriptor(0)
    assert mac.plain_syncs == 0


def test_linux_syncs_only_the_data_if_asked_to(monkeypatch):
    calls = []
    monkeypatch.setattr(os, "fsync", lambda _: calls.append("all"))
    monkeypatch.setattr(os, "fdatasync", lambda _: calls.append("data"))
    sync_descriptor(0, data_only=True)
    sync_descriptor(0)
    assert calls == ["data", "all"]


@pytest.mark.slow
def test_only_one_module_calls_fsync():
    paths = Path(distinv.__file__).parent.rglob("*.py")
    calling = [p.name for p in paths if re.search(rb"os\.f(data)?sync", p.read_bytes())]
    assert calling == ["durable.py"]


@pytest.mark.parametrize("durable", [False, True])
def test_writing_connections_ask_sqlite_for_full_syncs(tmp_path, durable):
    path = str(tmp_path / "store")
    with closing(open_database(path, durable=durable)) as one, closing(open_second(path)) as two:
        for database in (one, two):
            assert database.execute("PRAGMA fullfsync").fetchone() == (1,)
            assert database.execute("PRAGMA checkpoint_fullfsync").fetchone() == (1,)


# --- discovery ----------------------------------------------------------------------------------


@pytest.mark.parametrize("keyless", [True, False])
async def test_beacon_reaches_every_local_server_with_or_without_a_key(mac, keyless):
    send, heard = anyio.create_memory_object_stream(8)
    async with AsyncExitStack() as stack, send, heard, anyio.create_task_group() as tasks:
        for number in range(4):
            server = await open_beacon(stack, mac, keyless=number < 2)
            tasks.start_soon(server.listen, lambda _, number=number: send.send_nowait(number))
        client = await open_beacon(stack, mac, keyless=keyless, server=False)
        sender = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        for target in client.targets():
            sender.sendto(b"here", target)
        with anyio.fail_after(5):
            assert {await heard.receive() for _ in range(4)} == {0, 1, 2, 3}
        tasks.cancel_scope.cancel()
    assert beacon.LOOPBACK_BROADCAST not in mac.hosts


async def test_server_with_a_key_also_listens_on_the_beacon_port(mac):
    async with AsyncExitStack() as stack, anyio.create_task_group() as tasks:
        server = await open_beacon(stack, mac, keyless=False)
        heard = anyio.Event()
        tasks.start_soon(server.listen, lambda _: heard.set())
        sender = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        sender.sendto(b"here", ("127.0.0.1", mac.beacon_port))
        with anyio.fail_after(5):
            await heard.wait()
        tasks.cancel_scope.cancel()


async def test_too_many_local_servers_raise_actionable_error_until_one_stops(mac):
    async with AsyncExitStack() as stack:
        first = await open_beacon(stack, mac)
        with pytest.raises(ConfigError, match="all of them are in use; stop another server"):
            _ = [await open_beacon(stack, mac) for _ in range(16)]
        await first.aclose()
        await open_beacon(stack, mac)


def test_local_ports_are_as_documented_and_never_ephemeral():
    assert [port for _, port in local_targets(Network().beacon_port)] == [*range(26784, 26800)]
    assert local_targets(65_535)[-1] == ("127.0.0.1", 32_767)


# --- buffers ------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("limit", "granted"), [(8 << 20, 4 << 20), (1_500_000, 1 << 20), (0, 9216)]
)
async def test_buffers_grow_as_far_as_accepted_and_datagrams_fit_the_default(mac, limit, granted):
    mac.buffer_bytes_max = limit
    transport = await open_udp(TransportContext(Network(port=0), server=True))
    try:
        group = transport.join_group(("239.255.1.1", mac.beacon_port))
        assert transport.payload_bytes == MAXDGRAM
        assert transport._socket.buffers == dict.fromkeys(BUFFERS, granted)
        assert group._socket.buffers[socket.SO_RCVBUF] == granted
    finally:
        await transport.aclose()
