"""The IPv6 socket of a UDP transport.

A transport has one socket for each family. A single dual-stack socket would have to translate the
address of every IPv4 datagram, and only Linux supports IPv4 broadcast and multicast on it.
"""

import socket
import time
from contextlib import suppress
from typing import Any

from distinv._util.hosts import is_link_local
from distinv.config import SECOND, Limits, Network
from distinv.transport.api import Address, Datagram
from distinv.transport.buffers import Receiver
from distinv.transport.group_socket import ipv6_group_zone
from distinv.transport.interfaces import ipv6_zones
from distinv.transport.reply_source import reply_sources
from distinv.transport.sockets import from_sockaddr, prefer_stable_source, to_sockaddr

_BATCH = Limits().turn_datagrams
_CACHED_MAX = Limits().peers_max


class Ipv6Socket:
    """Sends and receives on a bound, non-blocking IPv6 socket."""

    def __init__(self, bound: socket.socket, network: Network) -> None:
        self.socket = bound
        self.address = from_sockaddr(bound.getsockname())
        self._network = network
        self._sources = reply_sources(bound)
        self._receiver = Receiver(bound, self._sources, self._address_of)
        self._destinations: dict[Address, list[tuple[Any, ...]]] = {}
        self._senders: dict[tuple[Any, ...], Address] = {}
        """Like `_destinations`, a cache that expires, because interfaces come and go."""
        self._cached_until = 0.0
        self._multicast_index = 0
        with suppress(OSError):
            bound.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, network.group_ttl)
        prefer_stable_source(bound)

    def send(self, address: Address, data: bytes) -> None:
        """Send one datagram. Raises OSError if the kernel does not accept it."""
        self._expire_caches()
        destinations = self._destinations.get(address)
        if destinations is None:
            destinations = self._destinations[address] = self._destinations_of(address)
        for destination in destinations[:-1]:
            with suppress(OSError):
                self.socket.sendto(data, destination)
        destination = destinations[-1]
        if destination[0].startswith("ff"):
            self._select_interface(destination[3])
        elif self._sources and self._sources.reply(self.socket, data, address, destination):
            return
        self.socket.sendto(data, destination)

    def _destinations_of(self, address: Address) -> list[tuple[Any, ...]]:
        host, port = address
        if self.address[0] == "::1" and host != "::1":
            raise OSError("a loopback socket must not send to the network")
        zones: list[str] = []
        if "%" not in host and host.startswith("ff"):
            zones = [ipv6_group_zone(self.address[0], self._network)]
        elif "%" not in host and is_link_local(host):
            zones = ipv6_zones()  # The reply will show which of the links the peer is on.
        hosts = [f"{host}%{zone}" for zone in zones] or [host]
        return [to_sockaddr(self.socket, (each, port)) for each in hosts]

    def _select_interface(self, index: int) -> None:
        """Choose the interface for multicast. The kernel ignores the zone of a routable group."""
        if index != self._multicast_index:
            self.socket.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_IF, index)
            self._multicast_index = index

    def drain(self, count: int = _BATCH) -> list[Datagram]:
        """Return the waiting datagrams, and record the local address at which each arrived."""
        self._expire_caches()
        return self._receiver.drain(count)

    def _address_of(self, sender: tuple[Any, ...]) -> Address:
        return self._senders.get(sender) or self._senders.setdefault(sender, from_sockaddr(sender))

    def _expire_caches(self) -> None:
        now = time.monotonic()
        if now >= self._cached_until or len(self._destinations) + len(self._senders) > _CACHED_MAX:
            self._cached_until = now + self._network.interfaces_kept_us / SECOND
            self._destinations.clear()
            self._senders.clear()
