"""Hearing what is sent to an IP multicast group, beside a server's own socket.

All servers of a machine share the group's port, and each gets a copy: also of what it has sent
itself, which is dropped by the kernel, or here.
"""

from __future__ import annotations

import errno
import socket
import sys
from collections.abc import Sequence
from ipaddress import IPv4Address

import anyio
import anyio.lowlevel

from distinv._util.eventloop import SocketReader
from distinv.config import Limits, Network
from distinv.errors import ConfigError
from distinv.transport.api import Address, Datagram
from distinv.transport.interfaces import ipv4_interfaces
from distinv.transport.socket_filter import drop_from

_DATAGRAM_BYTES_MAX = 65_535
_BATCH = Limits().turn_datagrams
_ANY = "0.0.0.0"
_LOOK_S = 5.0
"""How often an idle server looks whether interfaces have come up, or have come back."""


class GroupSocket:
    """Made by `join`."""

    def __init__(self, bound: socket.socket, group: Address, own: Address, interface: str) -> None:
        self._socket = bound
        self._group = group
        self._own = own
        self._interface = interface
        """Of one address only; empty for all that there are."""
        self._own_hosts: Sequence[str] = (own[0],)
        """Where its own datagrams seem to come from."""
        self._buffer = bytearray(_DATAGRAM_BYTES_MAX)
        self._view = memoryview(self._buffer)
        self._reader = SocketReader(bound, self._drain)
        self._closed = False

    async def receive(self) -> list[Datagram]:
        """At least one datagram of somebody else. Raises anyio.ClosedResourceError when closed."""
        while True:
            with anyio.move_on_after(_LOOK_S):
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
                batch.append((bytes(self._view[:size]), address))
        return batch

    def join_interfaces(self) -> bool:
        """Join on the interface, or on all that have come up. False: the group is not heard."""
        if self._own[0] == _ANY:
            self._own_hosts = _own_addresses()
        drop_from(self._socket, self._own_hosts, self._own[1])
        hosts = [self._interface] if self._interface else self._own_hosts
        joined = [self._join(host) for host in hosts]
        return any(joined)

    def _join(self, host: str) -> bool:
        """Also where that was done: a card that was pulled out meanwhile has forgotten it."""
        member = socket.inet_aton(self._group[0]) + socket.inet_aton(host)
        try:
            self._socket.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, member)
        except OSError as error:
            # Joined already, also under another address; else it is down, or without multicast.
            return error.errno == errno.EADDRINUSE
        return True

    def close(self) -> None:
        if not self._closed:
            self._closed = True
            self._reader.close()
            self._socket.close()


def join(group: Address, own: Address, network: Network) -> GroupSocket:
    """Hear `group` at the side of the socket that is bound to `own`.

    Raises ConfigError when its port cannot be had, or no interface can do multicast.
    """
    interface = interface_of(own[0], network)
    bound = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    try:
        share_port(bound)
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, network.receive_buffer_bytes)
        # Bound to the group, it hears no other one that is joined on this machine.
        bound.bind(("" if sys.platform == "win32" else group[0], group[1]))
        heard = GroupSocket(bound, group, own, interface)
        if heard.join_interfaces():
            return heard
        problem = "no interface of this machine can do multicast"
    except OSError as error:
        problem = error.strerror or str(error)
    bound.close()
    raise ConfigError(f"cannot join the multicast group {group[0]}:{group[1]}/udp: {problem}")


def share_port(shared: socket.socket) -> None:
    """Make a socket non-blocking, and let other processes bind the same port."""
    shared.setblocking(False)
    shared.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    if sys.platform != "linux" and hasattr(socket, "SO_REUSEPORT"):  # for the BSDs and macOS
        shared.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)


def send_by(bound: socket.socket, host: str, network: Network) -> None:
    """Let group datagrams of a socket that is bound to `host` leave by its interface.

    Where it has all of them, the routes say by which one; a network without a gateway may have no
    route for groups, and then it is the first that is not this machine's own.
    """
    interface = interface_of(host, network)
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
                f"cannot send to multicast groups by {interface}: {error.strerror}"
            ) from error


def interface_of(host: str, network: Network) -> str:
    """The address of the interface that groups are heard and sent by; empty for the system's."""
    return network.group_interface or ("" if host == _ANY else host)


def _has_route() -> bool:
    """Whether the system knows where to send to a group. Nothing is sent."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking:
        try:
            asking.connect((Network().beacon_group, 9))
        except OSError:
            return False
    return True


def _own_addresses() -> list[str]:
    return [str(interface.ip) for interface in ipv4_interfaces()]
