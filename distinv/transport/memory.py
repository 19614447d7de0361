"""An in-process transport without sockets. Datagrams are lost only when a queue is full.

A `MemoryNetwork` connects any number of transports, and its methods serve as factories::

    network = MemoryNetwork()
    Cluster("shop", transport=network.open_transport, discovery=network.open_discovery, …)

A network belongs to one event loop and is not thread-safe.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Protocol

import anyio
import anyio.lowlevel

from distinv._util.concurrency.eventloop import Future, future_maker
from distinv.config import Limits, Network
from distinv.errors import ConfigError
from distinv.transport.api import Address, Datagram, TransportContext

BROADCAST = "255.255.255.255"
"""Datagrams sent to this host, on any port, are delivered to every discovery listener."""

_LIMITS = Limits()


class MemoryNetwork:
    """An in-process network that routes datagrams and broadcasts between its transports."""

    medium = "memory"

    def __init__(self) -> None:
        self._transports: dict[Address, MemoryTransport] = {}
        self._listeners: list[Callable[[Datagram], None]] = []
        self._groups: dict[Address, list[MemoryQueue]] = {}
        self.lost = 0
        """Number of datagrams dropped because there was no receiver or its queue was full."""

    async def open_transport(self, context: TransportContext) -> MemoryTransport:
        """Open a transport on this network. This method is a `TransportFactory`.

        Raises:
            ConfigError: An explicitly requested port is in use.
        """
        network = context.network
        address = (network.host, network.port)
        wanted = network.port > 0 and (context.server or network.port_explicit)
        if not wanted or (address in self._transports and not network.port_explicit):
            address = self._free(network.host)
        if address in self._transports:
            raise ConfigError(f"port {address[1]} of {address[0]} is in use")
        transport = MemoryTransport(self, address, network)
        self._transports[address] = transport
        return transport

    async def open_discovery(self, context: _DiscoveryContext) -> MemoryDiscovery:
        """Open a discovery that broadcasts on this network. This method is a `DiscoveryFactory`."""
        return MemoryDiscovery(self, context)

    def _free(self, host: str) -> Address:
        port = 49_152
        while (host, port) in self._transports:
            port += 1
        return (host, port)

    def connects(self, one: Address, other: Address) -> bool:
        """Return whether multicast datagrams from the address `one` can reach the address
        `other`.
        """
        return True

    def _carry_to_group(self, source: Address, group: Address, data: bytes) -> None:
        for member in self._groups[group]:
            if member.address == source:
                continue
            if not (self.connects(source, member.address) and member.accept((data, source))):
                self.lost += 1

    def _carry(self, source: Address, target: Address, data: bytes) -> None:
        if target[0] == BROADCAST:
            for deliver in tuple(self._listeners):
                deliver((data, source))
            return
        transport = self._transports.get(target)
        if transport is None or not transport._queue.accept((data, source)):
            self.lost += 1


class MemoryQueue:
    """One receiver's queue of datagrams. Must be created in the receiver's event loop."""

    def __init__(self, address: Address) -> None:
        self.address = address
        self._new_future = future_maker()
        self._waiting: list[Datagram] = []
        self._receiver: Future[None] | None = None
        """The future of a waiting `receive` call, completed when the next datagram arrives."""
        self._closed = False

    def accept(self, datagram: Datagram) -> bool:
        """Queue a datagram, or return False if the queue is full."""
        if len(self._waiting) >= _LIMITS.inbox_datagrams:
            return False
        self._waiting.append(datagram)
        if self._receiver is not None and not self._receiver.done():
            self._receiver.set_result(None)
        return True

    async def receive(self) -> list[Datagram]:
        """See `Transport.receive`. Raises anyio.ClosedResourceError after `close`."""
        if self._waiting:
            await anyio.lowlevel.checkpoint()
        while not self._waiting:
            if self._closed:
                raise anyio.ClosedResourceError
            self._receiver = self._new_future()
            await self._receiver
        batch = self._waiting[: _LIMITS.turn_datagrams]
        del self._waiting[: _LIMITS.turn_datagrams]
        return batch

    def close(self) -> None:
        """Close the queue and discard any queued datagrams."""
        self._closed = True
        self._waiting = []
        if self._receiver is not None and not self._receiver.done():
            self._receiver.set_result(None)


class MemoryTransport:
    """A transport bound to one address of a `MemoryNetwork`. It behaves like a UDP socket."""

    medium = "memory"

    def __init__(self, network: MemoryNetwork, address: Address, settings: Network) -> None:
        self._network = network
        self._settings = settings
        self._queue = MemoryQueue(address)
        self._groups: list[tuple[Address, MemoryQueue]] = []
        self._closed = False

    @property
    def address(self) -> Address:
        return self._queue.address

    @property
    def payload_bytes(self) -> int:
        return self._settings.payload_loopback_bytes

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        if self._closed:
            return
        network, source = self._network, self._queue.address
        for target, data in datagrams:
            if target in network._groups:
                network._carry_to_group(source, target, data)
            else:
                network._carry(source, target, data)

    async def receive(self) -> list[Datagram]:
        """See `Transport.receive`. Raises anyio.ClosedResourceError after `aclose`."""
        return await self._queue.receive()

    def join_group(self, group: Address) -> MemoryQueue:
        """See `GroupTransport.join_group`."""
        joined = MemoryQueue(self.address)
        self._network._groups.setdefault(group, []).append(joined)
        self._groups.append((group, joined))
        return joined

    async def probe(self, address: Address) -> bool:
        await anyio.lowlevel.checkpoint()
        return address not in self._network._transports

    async def aclose(self) -> None:
        if not self._closed:
            self._closed = True
            del self._network._transports[self.address]
            self._queue.close()
            for group, joined in self._groups:
                self._network._groups[group].remove(joined)
                joined.close()
        await anyio.lowlevel.checkpoint()


class _DiscoveryContext(Protocol):
    """The fields of `discovery.api.DiscoveryContext` that are used here, one layer below it."""

    @property
    def network(self) -> Network: ...
    @property
    def servers(self) -> Sequence[Address]: ...
    @property
    def server(self) -> bool: ...


class MemoryDiscovery:
    """Discovery in a `MemoryNetwork`, by broadcast or from a given list of servers."""

    def __init__(self, network: MemoryNetwork, context: _DiscoveryContext) -> None:
        self._network = network
        self._context = context
        self.medium = None if context.servers else "memory"

    def targets(self) -> Sequence[Address]:
        if self._context.servers:
            return tuple(self._context.servers)
        return ((BROADCAST, self._context.network.beacon_port),)

    async def listen(self, deliver: Callable[[Datagram], None]) -> None:
        if not self._context.server:
            return
        self._network._listeners.append(deliver)
        try:
            await anyio.sleep_forever()
        finally:
            self._network._listeners.remove(deliver)

    async def aclose(self) -> None:
        await anyio.lowlevel.checkpoint()
