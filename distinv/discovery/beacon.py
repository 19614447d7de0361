"""Discovery on the local network by broadcast and multicast, with no configured addresses.

Each announcement goes to every interface's broadcast address, to the multicast group, and to
loopback, always on the beacon port. Servers on one machine share that port, and each receives a
copy. This includes servers that are bound only to the loopback broadcast address. Systems
other than Linux lack that address, and use the ports of `local_ports` instead.

If the network is down or rejects these datagrams, discovery finds no peers but raises no error.
"""

from __future__ import annotations

import errno
import socket
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from ipaddress import IPv4Interface

import anyio
import anyio.lowlevel

from distinv.config import Limits, Network
from distinv.discovery.api import DiscoveryContext
from distinv.discovery.local_ports import local_targets, open_local
from distinv.discovery.reach import ReachabilityCheck
from distinv.errors import ConfigError
from distinv.transport.api import Address, Datagram
from distinv.transport.group_socket import share_port
from distinv.transport.interfaces import ipv4_interfaces
from distinv.transport.resolve import is_loopback, resolve

LOOPBACK_BROADCAST = "127.255.255.255"
_LOCAL_BROADCAST = "255.255.255.255"
"""Fallback broadcast address for systems that do not list their network interfaces.

A datagram to this address is sent on only one interface.
"""
_ANY = "0.0.0.0"
"""The wildcard address, which lets the system choose the interface."""

_DATAGRAM_BYTES_MAX = 65_535
_BATCH = Limits().turn_datagrams
_PREFIX_MAX = 30
"""Longest network prefix that leaves room for a broadcast address."""


class BeaconDiscovery:
    """Discovery by broadcast and multicast. Create it with `open_beacon`."""

    medium = "udp"
    """Beacons arrive on a UDP socket, so the transport must send them as plain UDP."""

    def __init__(
        self,
        network: Network,
        *,
        loopback_only: bool,
        shared: socket.socket | None,
        reach: ReachabilityCheck | None = None,
        local: socket.socket | None = None,
    ) -> None:
        self._network = network
        self._loopback_only = loopback_only
        self._shared = shared
        self._sockets = [each for each in (shared, local) if each is not None]
        port = network.beacon_port
        self._loopback_targets = (
            ((LOOPBACK_BROADCAST, port),) if _has_loopback_broadcast() else local_targets(port)
        )
        self._reach = reach
        self._interfaces: tuple[IPv4Interface, ...] = ()
        self._interfaces_until_us = 0

    def targets(self) -> Sequence[Address]:
        """Return the broadcast and multicast addresses. Interfaces are cached for a second."""
        if self._loopback_only:
            return self._loopback_targets
        self._refresh()
        hosts = [
            str(interface.network.broadcast_address)
            for interface in self._interfaces
            if interface.network.prefixlen <= _PREFIX_MAX
        ]
        if not self._interfaces:
            hosts.append(_LOCAL_BROADCAST)
        hosts.append(self._network.beacon_group)
        port = self._network.beacon_port
        others = [(host, port) for host in dict.fromkeys(hosts) if host != LOOPBACK_BROADCAST]
        return (*self._loopback_targets, *others)

    async def refresh(self) -> None:
        """Log a warning if this process cannot reach other machines."""
        if self._reach is not None:
            self._reach.poll()
        await anyio.lowlevel.checkpoint()

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        """Receive announcements until cancelled. On a client, return immediately."""
        if len(self._sockets) == 1:
            await _receive(self._sockets[0], deliver)  # A task group would wrap its exceptions.
        async with anyio.create_task_group() as tasks:
            for each in self._sockets:
                tasks.start_soon(_receive, each, deliver)

    async def aclose(self) -> None:
        sockets, self._sockets, self._shared = self._sockets, [], None
        for each in sockets:
            anyio.notify_closing(each)
            each.close()
        await anyio.lowlevel.checkpoint()

    def _refresh(self) -> None:
        now_us = time.monotonic_ns() // 1_000
        if now_us < self._interfaces_until_us:
            return
        self._interfaces_until_us = now_us + self._network.interfaces_kept_us
        self._interfaces = tuple(ipv4_interfaces())
        if self._shared is not None:
            self._join(self._shared)

    def _join(self, shared: socket.socket) -> None:
        """Join the multicast group on every interface, including new and restored ones."""
        group = socket.inet_aton(self._network.beacon_group)
        for host in [str(interface.ip) for interface in self._interfaces] or [_ANY]:
            try:
                member = group + socket.inet_aton(host)
                shared.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, member)
            except OSError:
                continue  # The interface has already joined, is down, or lacks multicast.


async def _receive(listener: socket.socket, deliver: Callable[[Datagram], None]) -> None:
    buffer = bytearray(_DATAGRAM_BYTES_MAX)
    while True:
        await anyio.wait_readable(listener)
        for _ in range(_BATCH):
            try:
                size, address = listener.recvfrom_into(buffer)
            except OSError:
                break
            deliver((bytes(buffer[:size]), address))


async def open_beacon(context: DiscoveryContext) -> BeaconDiscovery:
    """Open a beacon discovery. This function is a `DiscoveryFactory`.

    Raises:
        ConfigError: An argument was given, or a server cannot bind a port for beacons.
    """
    if context.argument:
        raise ConfigError("beacon discovery takes no argument: use --discovery beacon")
    network = context.network
    host = (await resolve(network.host, 0))[0][0]
    loopback_only = context.loopback_only or is_loopback(host)
    shared = local = None
    with ExitStack() as on_error:
        if context.server and not _has_loopback_broadcast():
            local = on_error.enter_context(open_local(network.beacon_port))
        if context.server and (local is None or not loopback_only):
            shared = _open_shared(network.beacon_port, loopback_only)
        on_error.pop_all()
    reach = ReachabilityCheck(context)
    discovery = BeaconDiscovery(
        network, loopback_only=loopback_only, shared=shared, reach=reach, local=local
    )
    discovery.targets()  # This joins the multicast group.
    return discovery


def _has_loopback_broadcast() -> bool:
    return sys.platform == "linux"


def _open_shared(port: int, loopback_only: bool) -> socket.socket:
    shared = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    try:
        share_port(shared)
        # Binding the loopback broadcast address keeps out traffic from other machines.
        shared.bind((LOOPBACK_BROADCAST if loopback_only else "", port))
    except OSError as error:
        shared.close()
        raise ConfigError(_explain(port, error)) from error
    return shared


def _explain(port: int, error: OSError) -> str:
    if error.errno == errno.EADDRINUSE:
        return (
            f"the beacon port {port}/udp is held by a program that does not share it: stop that "
            "program, or list the servers' addresses instead of discovering them"
        )
    return f"cannot listen on the beacon port {port}/udp: {error.strerror or error}"
