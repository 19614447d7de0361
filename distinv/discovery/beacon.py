"""Discovery on the local network by broadcast and multicast, with no configured addresses.

Each announcement goes to every interface's broadcast address, to the multicast group, and to
loopback, always on the beacon port. Servers on one machine share that port, and each receives a
copy. This includes servers that are bound only to the loopback broadcast address. Systems
other than Linux lack that address, and use the ports of `local_ports` instead. For IPv6, see
`ipv6_beacons`.

If the network is down or rejects these datagrams, discovery finds no peers but raises no error.
"""

import errno
import socket
import sys
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from ipaddress import IPv4Interface

import anyio
import anyio.lowlevel
from attrs import evolve

from distinv._util.concurrency.eventloop import SocketReader
from distinv.config import Limits, Network
from distinv.discovery.api import DiscoveryContext
from distinv.discovery.ipv6_beacons import ipv6_groups, join_ipv6_groups, open_ipv6_listener
from distinv.discovery.local_ports import local_targets, open_local
from distinv.discovery.reach import ReachabilityCheck
from distinv.errors import ConfigError
from distinv.transport.addresses import host_to_bind, ipv6_host_of
from distinv.transport.api import Address, Datagram
from distinv.transport.group_socket import share_port
from distinv.transport.interfaces import ipv4_interfaces
from distinv.transport.resolve import is_loopback
from distinv.transport.sockets import from_sockaddr

LOOPBACK_BROADCAST = "127.255.255.255"
_LOCAL_BROADCAST = "255.255.255.255"
"""Fallback broadcast address for systems that do not list their network interfaces.

A datagram to this address is sent on only one interface.
"""
_ANY = "0.0.0.0"
"""The wildcard address, which lets the system choose the interface."""

_DATAGRAM_BYTES_MAX = 65_535
_BATCH = Limits().turn_datagrams
_NEIGHBORS_MAX = 16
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
        shared_ipv6: socket.socket | None = None,
    ) -> None:
        self._network = network
        self._loopback_only = loopback_only
        self._shared = shared
        self._shared_ipv6 = shared_ipv6
        self._sockets = [each for each in (shared, local, shared_ipv6) if each is not None]
        reads = [(each, partial(self._drain, each)) for each in self._sockets]
        self._reader = SocketReader(*reads[0], *reads[1:]) if reads else None
        self._buffer = bytearray(_DATAGRAM_BYTES_MAX if reads else 0)
        self._ipv6_host = ipv6_host_of(network.host, network)
        self._uses_ipv4 = _uses_ipv4(network.host)
        port = network.beacon_port
        self._loopback_targets: tuple[Address, ...] = ()
        if network.host == "::1":
            self._loopback_targets = local_targets(port, "::1")
        elif self._uses_ipv4 and _has_loopback_broadcast():
            self._loopback_targets = ((LOOPBACK_BROADCAST, port),)
        elif self._uses_ipv4:
            self._loopback_targets = local_targets(port)
        self._neighbors: deque[Address] = deque(maxlen=_NEIGHBORS_MAX)
        """For a server bound to ::1, the local processes that announce themselves over IPv4."""
        self._reach = reach
        self._interfaces: tuple[IPv4Interface, ...] = ()
        self._ipv6_groups: Sequence[str] = ()
        self._interfaces_until_us = 0

    def targets(self) -> Sequence[Address]:
        """Return the broadcast and multicast addresses. Interfaces are cached for a second."""
        if self._loopback_only:
            return (*self._loopback_targets, *self._neighbors)
        self._refresh()
        hosts = [*(self._ipv4_hosts() if self._uses_ipv4 else ()), *self._ipv6_groups]
        port = self._network.beacon_port
        others = [(host, port) for host in dict.fromkeys(hosts) if host != LOOPBACK_BROADCAST]
        return (*self._loopback_targets, *others)

    def _ipv4_hosts(self) -> list[str]:
        hosts = [
            str(interface.network.broadcast_address)
            for interface in self._interfaces
            if interface.network.prefixlen <= _PREFIX_MAX
        ]
        if not self._interfaces:
            hosts.append(_LOCAL_BROADCAST)
        return [*hosts, self._network.beacon_group]

    async def refresh(self) -> None:
        """Log a warning if this process cannot reach other machines."""
        if self._reach is not None:
            self._reach.poll()
        await anyio.lowlevel.checkpoint()

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        """Receive announcements until cancelled. On a client, return immediately."""
        await anyio.lowlevel.checkpoint()
        while self._reader is not None:
            for datagram in await self._reader.next():
                deliver(datagram)

    def _drain(self, listener: socket.socket) -> list[Datagram]:
        batch = []
        for _ in range(_BATCH):
            try:
                size, sender = listener.recvfrom_into(self._buffer)
            except OSError:
                break
            address = from_sockaddr(sender)
            if self._network.host == "::1" and address[0] == "127.0.0.1":
                # This server has no IPv4 socket, but the sender also listens on ::1 by default.
                address = ("::1", address[1])
                if address not in self._neighbors:
                    self._neighbors.append(address)
            batch.append((bytes(self._buffer[:size]), address))
        return batch

    async def aclose(self) -> None:
        reader, sockets = self._reader, self._sockets
        self._reader, self._sockets, self._shared, self._shared_ipv6 = None, [], None, None
        if reader is not None:
            reader.close()
        for each in sockets:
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
        group, host = self._network.beacon_group_ipv6, self._ipv6_host
        if host:
            self._ipv6_groups = ipv6_groups(group, host, server=self._shared_ipv6 is not None)
        if self._shared_ipv6 is not None:
            join_ipv6_groups(self._shared_ipv6, group, host)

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
        ConfigError: An argument was given, or a server cannot bind a port for beacons.
    """
    if context.argument:
        raise ConfigError("beacon discovery takes no argument: use --discovery beacon")
    host = await host_to_bind(evolve(context.network, port=0))
    network, port = evolve(context.network, host=host), context.network.beacon_port
    loopback_only = context.loopback_only or is_loopback(host)
    shared = local = shared_ipv6 = None
    with ExitStack() as on_error:
        if context.server and (_uses_ipv4(host) or loopback_only):
            if not _has_loopback_broadcast():
                local = on_error.enter_context(open_local(port))
            if local is None or not loopback_only:
                shared = on_error.enter_context(_open_shared(port, loopback_only))
        if context.server and host == "::1":
            shared_ipv6 = open_local(port, host)
        elif context.server and not loopback_only and ipv6_host_of(host, network):
            shared_ipv6 = _open_shared_ipv6(port, needed=not _uses_ipv4(host))
        on_error.pop_all()
    discovery = BeaconDiscovery(
        network,
        loopback_only=loopback_only,
        shared=shared,
        reach=ReachabilityCheck(context),
        local=local,
        shared_ipv6=shared_ipv6,
    )
    discovery.targets()  # This joins the multicast group.
    return discovery


def _uses_ipv4(host: str) -> bool:
    return ":" not in host or host == "::"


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


def _open_shared_ipv6(port: int, *, needed: bool) -> socket.socket | None:
    try:
        return open_ipv6_listener(port)
    except OSError as error:
        if needed:
            raise ConfigError(_explain(port, error)) from error
        return None


def _explain(port: int, error: OSError) -> str:
    if error.errno == errno.EADDRINUSE:
        return (
            f"the beacon port {port}/udp is held by a program that does not share it: stop that "
            "program, or list the servers' addresses instead of discovering them"
        )
    return f"cannot listen on the beacon port {port}/udp: {error.strerror or error}"
