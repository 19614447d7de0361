"""A second socket with which a server receives from an IP multicast group.

All servers on a machine share the group's port, and each receives a copy of every datagram,
including its own. Those are dropped by a kernel filter or, failing that, by this module.
"""

import errno
import socket
import struct
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from ipaddress import IPv4Address

import anyio
import anyio.lowlevel

from distinv._util.concurrency.eventloop import SocketReader
from distinv._util.hosts import format_address
from distinv.config import Limits, Network
from distinv.errors import ConfigError
from distinv.transport.api import Address, Datagram
from distinv.transport.buffers import request_buffer
from distinv.transport.interfaces import (
    interface_index,
    ipv4_interfaces,
    ipv6_interfaces,
    ipv6_zones,
)
from distinv.transport.socket_filter import drop_from
from distinv.transport.sockets import canonical_host, family_of, from_sockaddr

_DATAGRAM_BYTES_MAX = 65_535
_BATCH = Limits().turn_datagrams
_ANY = "0.0.0.0"
_IP_MULTICAST_ALL = 49
_POLL_INTERVAL_S = 5.0
"""Interval at which an idle server checks for new or restored interfaces."""


class GroupSocket:
    """A socket that has joined a multicast group. Create it with `join`."""

    def __init__(self, bound: socket.socket, group: Address, own: Address, interface: str) -> None:
        self._socket = bound
        self._group = group
        self._own = own
        self._interface = interface
        """Address of the only interface to join on, or empty for all interfaces."""
        self._own_hosts: Sequence[str] = (own[0].partition("%")[0],)
        """This server's own IP addresses, used to recognize the datagrams that it sent itself."""
        self._buffer = bytearray(_DATAGRAM_BYTES_MAX)
        self._view = memoryview(self._buffer)
        self._reader = SocketReader(bound, self._drain)
        self._closed = False

    async def receive(self) -> list[Datagram]:
        """Wait for datagrams from other senders. Raises anyio.ClosedResourceError once closed."""
        while True:
            with anyio.move_on_after(_POLL_INTERVAL_S):
                return await self._reader.next()
            self.join_interfaces()

    def _drain(self) -> list[Datagram]:
        batch: list[Datagram] = []
        for _ in range(_BATCH):
            try:
                size, address = self._socket.recvfrom_into(self._buffer)
            except OSError:
                break
            if address[1] != self._own[1] or address[0] not in self._own_hosts:
                sender = address if len(address) == 2 else from_sockaddr(address)
                batch.append((bytes(self._view[:size]), sender))
        return batch

    def join_interfaces(self) -> bool:
        """Join the group on the configured interface, or on all. Return False if none works."""
        if self._own[0] == _ANY:
            self._own_hosts = _own_addresses()
        elif self._own[0] == "::":
            self._own_hosts = [each.host for each in ipv6_interfaces()]
        drop_from(self._socket, self._own_hosts, self._own[1])
        if ":" in self._group[0]:
            zones = ipv6_zones(canonical_host(self._interface) or "::")
            joined = [join_ipv6(self._socket, self._group[0], zone) for zone in zones]
            return any(joined)
        hosts = [self._interface] if self._interface else self._own_hosts
        joined = [self._join(host) for host in hosts]
        return any(joined)

    def _join(self, host: str) -> bool:
        """Join the multicast group on one interface.

        Unplugging an interface ends its membership, so this method is called periodically.
        """
        member = socket.inet_aton(self._group[0]) + socket.inet_aton(host)
        try:
            self._socket.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, member)
        except OSError as error:
            # EADDRINUSE means that the interface has already joined, possibly under another
            # address. Any other error means that it is down or does not support multicast.
            return error.errno == errno.EADDRINUSE
        return True

    def close(self) -> None:
        if not self._closed:
            self._closed = True
            self._reader.close()
            self._socket.close()


def join(group: Address, own: Address, network: Network) -> GroupSocket:
    """Open a socket that receives from `group`, alongside the server socket bound to `own`.

    Raises ConfigError if the port cannot be bound or no interface supports multicast.
    """
    interface = interface_of(own[0], network)
    try:
        with ExitStack() as on_error:
            bound = on_error.enter_context(socket.socket(family_of(group[0]), socket.SOCK_DGRAM))
            share_port(bound)
            request_buffer(bound, socket.SO_RCVBUF, network.receive_buffer_bytes)
            if sys.platform == "linux" and interface.startswith("127."):
                # Linux would also deliver from the interfaces on which other processes have joined.
                bound.setsockopt(socket.IPPROTO_IP, _IP_MULTICAST_ALL, 0)
            # Binding the group address filters out other groups that this machine has joined.
            host = "" if sys.platform == "win32" else group[0]
            if ":" in host:  # A link-local group cannot be bound without its interface.
                bound.bind((host, group[1], 0, interface_index(ipv6_group_zone(own[0], network))))
            else:
                bound.bind((host, group[1]))
            listener = GroupSocket(bound, group, own, interface)
            if listener.join_interfaces():
                on_error.pop_all()
                return listener
        problem = "no interface of this machine supports multicast"
    except OSError as error:
        problem = error.strerror or str(error)
    raise ConfigError(f"cannot join the multicast group {format_address(group)}/udp: {problem}")


def join_ipv6(bound: socket.socket, group: str, zone: str) -> bool:
    """Join an IPv6 group on one interface. Return whether the socket is now a member there."""
    try:
        member = socket.inet_pton(socket.AF_INET6, group) + struct.pack("I", interface_index(zone))
        bound.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, member)
    except OSError as error:
        return error.errno == errno.EADDRINUSE
    return True


def ipv6_group_zone(host: str, network: Network) -> str:
    """Return the interface on which a socket bound to `host` sends to a group. Raises OSError."""
    zones = ipv6_zones(canonical_host(network.group_interface) or host)
    if not zones:
        raise OSError("no interface of this server supports IPv6 multicast")
    return zones[0]


def share_port(shared: socket.socket) -> None:
    """Make a socket non-blocking, and let other processes bind the same port."""
    shared.setblocking(False)
    shared.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    if sys.platform != "linux" and hasattr(socket, "SO_REUSEPORT"):  # Needed on BSD and macOS.
        shared.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)


def set_multicast_interface(bound: socket.socket, host: str, network: Network) -> None:
    """Select the interface for outgoing multicast on a socket that is bound to `host`.

    If the socket is bound to all interfaces, the routing table decides. A network without a gateway
    may have no multicast route, and then the first non-loopback interface is used.
    """
    interface = interface_of(host, network)
    if ":" in interface:
        return  # The group is an IPv6 group.
    if not interface and not _has_route():
        others = [each for each in _own_addresses() if not IPv4Address(each).is_loopback]
        interface = others[0] if others else ""
    try:
        bound.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, network.group_ttl)
        address = socket.inet_aton(interface or _ANY)
        bound.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, address)
    except OSError as error:
        if network.group_interface:
            raise ConfigError(
                f"cannot send to multicast groups via {interface}: {error.strerror}"
            ) from error


def interface_of(host: str, network: Network) -> str:
    """Return the address of the interface to use for multicast, or "" for the system default."""
    return network.group_interface or ("" if host in (_ANY, "::") else host)


def _has_route() -> bool:
    """Return whether the system has a route for multicast, without sending anything."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect((Network().beacon_group, 9))
        except OSError:
            return False
    return True


def _own_addresses() -> list[str]:
    return [str(interface.ip) for interface in ipv4_interfaces()]
