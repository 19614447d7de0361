"""Discovery by broadcast and multicast: everybody on the local network, without addresses.

An announcement goes to the broadcast address of every interface, to the multicast group, and
to this machine's loopback, all at the beacon port. Servers share that port: each of them gets
a copy, whether it is bound to every address or only to the loopback's broadcast address.

A machine without a network, or with one that refuses, is not an error: then nobody is found.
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
from distinv.discovery.reach import Reach
from distinv.errors import ConfigError
from distinv.transport.api import Address, Datagram
from distinv.transport.group_socket import share_port
from distinv.transport.interfaces import ipv4_interfaces
from distinv.transport.resolve import is_loopback, resolve

LOOPBACK_BROADCAST = "127.255.255.255"
_LOCAL_BROADCAST = "255.255.255.255"
"""Leaves by one interface only: for a system that does not tell which there are."""
_ANY = "0.0.0.0"
"""The interface that the system chooses."""

_DATAGRAM_BYTES_MAX = 65_535
_BATCH = Limits().turn_datagrams
_PREFIX_MAX = 30
"""An interface whose network is smaller has no broadcast address."""


class BeaconDiscovery:
    """Targets, and for a server the shared socket. Made by `open_beacon`."""

    def __init__(
        self,
        network: Network,
        *,
        loopback_only: bool,
        shared: socket.socket | None,
        reach: Reach | None = None,
    ) -> None:
        self._network = network
        self._loopback_only = loopback_only
        self._shared = shared
        self._reach = reach
        self._interfaces: tuple[IPv4Interface, ...] = ()
        self._interfaces_until_us = 0

    def targets(self) -> Sequence[Address]:
        """Where an announcement goes; looks at the interfaces again after a second."""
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
        """Say so when nobody can be found."""
        if self._reach is not None:
            self._reach.look()
        await anyio.lowlevel.checkpoint()

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        """Hear announcements until cancelled; a client returns at once."""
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
        """Join the multicast group on every interface: some have come up, or have come back."""
        group = socket.inet_aton(self._network.beacon_group)
        for host in [str(interface.ip) for interface in self._interfaces] or [_ANY]:
            try:
                member = group + socket.inet_aton(host)
                shared.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, member)
            except OSError:
                continue  # joined already, down, or without multicast


async def open_beacon(context: DiscoveryContext) -> BeaconDiscovery:
    """Raises ConfigError when a server cannot share the beacon port: it would hear nobody."""
    if context.argument:
        raise ConfigError("the discovery beacon takes no argument: give --discovery beacon")
    network = context.network
    host = (await resolve(network.host, 0))[0][0]
    loopback_only = context.loopback_only or is_loopback(host)
    shared = _open_shared(network.beacon_port, loopback_only) if context.server else None
    discovery = BeaconDiscovery(
        network, loopback_only=loopback_only, shared=shared, reach=Reach(context)
    )
    discovery.targets()  # joins the group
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
        # Only what is sent to this machine's own broadcast address gets in at all.
        shared.bind((LOOPBACK_BROADCAST, port))
    else:
        shared.bind(("", port))


def _explain(port: int, error: OSError) -> str:
    if error.errno == errno.EADDRINUSE:
        return (
            f"the beacon port {port}/udp is held by a program that does not share it: stop it, "
            "or give the servers' addresses instead of looking for them"
        )
    return f"cannot listen on the beacon port {port}/udp: {error.strerror or error}"
