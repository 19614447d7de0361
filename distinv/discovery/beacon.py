"""Discovery on the local network by broadcast and multicast, with no configured addresses.

Each announcement goes to every interface's broadcast address, to the multicast group, and to
loopback, always on the beacon port. Servers on one machine share that port, and each receives a
copy. This includes servers that are bound only to the loopback broadcast address.

If the network is down or rejects these datagrams, discovery finds no peers but raises no error.
"""

from __future__ import annotations

import errno
import socket
import sys
import time
from collections.abc import Callable, Sequence
from ipaddress import IPv4Interface

import anyio
import anyio.lowlevel

from distinv.config import Limits, Network
from distinv.discovery.api import DiscoveryContext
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

    def __init__(
        self,
        network: Network,
        *,
        loopback_only: bool,
        shared: socket.socket | None,
        reach: ReachabilityCheck | None = None,
    ) -> None:
        self._network = network
        self._loopback_only = loopback_only
        self._shared = shared
        self._reach = reach
        self._interfaces: tuple[IPv4Interface, ...] = ()
        self._interfaces_until_us = 0

    def targets(self) -> Sequence[Address]:
        """Return the broadcast and multicast addresses. Interfaces are cached for a second."""
        port = self._network.beacon_port
        if self._loopback_only:
            return ((LOOPBACK_BROADCAST, port),)
        self._refresh()
        hosts = [LOOPBACK_BROADCAST]
        hosts.extend(
            str(interface.network.broadcast_address)
            for interface in self._interfaces
            if interface.network.prefixlen <= _PREFIX_MAX
        )
        if not self._interfaces:
            hosts.append(_LOCAL_BROADCAST)
        hosts.append(self._network.beacon_group)
        return tuple((host, port) for host in dict.fromkeys(hosts))

    async def refresh(self) -> None:
        """Log a warning if this process cannot reach other machines."""
        if self._reach is not None:
            self._reach.poll()
        await anyio.lowlevel.checkpoint()

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        """Receive announcements until cancelled. On a client, return immediately."""
        shared = self._shared
        if shared is None:
            await anyio.lowlevel.checkpoint()
            return
        buffer = bytearray(_DATAGRAM_BYTES_MAX)
        while True:
            await anyio.wait_readable(shared)
            for _ in range(_BATCH):
                try:
                    size, address = shared.recvfrom_into(buffer)
                except OSError:
                    break
                deliver((bytes(buffer[:size]), address))

    async def aclose(self) -> None:
        shared, self._shared = self._shared, None
        if shared is not None:
            anyio.notify_closing(shared)
            shared.close()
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


async def open_beacon(context: DiscoveryContext) -> BeaconDiscovery:
    """Open a beacon discovery. This function is a `DiscoveryFactory`.

    Raises:
        ConfigError: An argument was given, or a server cannot bind the shared beacon port.
    """
    if context.argument:
        raise ConfigError("beacon discovery takes no argument: use --discovery beacon")
    network = context.network
    host = (await resolve(network.host, 0))[0][0]
    loopback_only = context.loopback_only or is_loopback(host)
    shared = _open_shared(network.beacon_port, loopback_only) if context.server else None
    discovery = BeaconDiscovery(
        network, loopback_only=loopback_only, shared=shared, reach=ReachabilityCheck(context)
    )
    discovery.targets()  # This joins the multicast group.
    return discovery


def _open_shared(port: int, loopback_only: bool) -> socket.socket:
    shared = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    try:
        share_port(shared)
        _bind_shared(shared, port, loopback_only)
    except OSError as error:
        shared.close()
        raise ConfigError(_explain(port, error)) from error
    return shared


def _bind_shared(shared: socket.socket, port: int, loopback_only: bool) -> None:
    if loopback_only and sys.platform == "linux":
        # Binding the loopback broadcast address keeps out traffic from other machines.
        shared.bind((LOOPBACK_BROADCAST, port))
    else:
        shared.bind(("", port))


def _explain(port: int, error: OSError) -> str:
    if error.errno == errno.EADDRINUSE:
        return (
            f"the beacon port {port}/udp is held by a program that does not share it: stop that "
            "program, or list the servers' addresses instead of discovering them"
        )
    return f"cannot listen on the beacon port {port}/udp: {error.strerror or error}"
