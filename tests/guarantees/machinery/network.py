"""A network that can lose replies and be partitioned, in memory or over UDP on loopback.

The servers' transports apply all faults, so that a client can keep its ordinary transport.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from distinv.errors import LogUnavailable
from distinv.sharedlog.api import Deliver, LogContext, LogFactory, LogRecord, SharedLog
from distinv.transport.api import Address, Datagram, Transport, TransportContext, TransportFactory


class Network:
    """The faults between `servers` and their clients. Its `open_transport` is for the servers."""

    def __init__(self, servers: Sequence[Address], open_transport: TransportFactory) -> None:
        self.servers = servers
        self.clients: set[Address] = set()
        """The clients that have reached a server so far."""
        self.cut_off: set[Address] = set()
        """The servers and clients that reach only each other."""
        self.unplugged: set[Address] = set()
        """The servers that reach nobody."""
        self.cut_links: set[frozenset[Address]] = set()
        """The pairs that cannot reach each other."""
        self.isolates_servers = False
        """Whether each server reaches only clients."""
        self.loses_replies = False
        self._open_transport = open_transport

    async def open_transport(self, context: TransportContext) -> Transport:
        return _ServerTransport(await self._open_transport(context), self)

    def log_of(self, server: Address, open_log: LogFactory) -> LogFactory:
        """Return a factory of shared logs that the server cannot reach while it is cut off."""

        async def open_remote_log(context: LogContext) -> Any:
            return _RemoteLog(await open_log(context), server, self)

        return open_remote_log

    def carries(self, source: Address, target: Address) -> bool:
        if source in self.unplugged or target in self.unplugged:
            return False
        if frozenset((source, target)) in self.cut_links:
            return False
        if self.loses_replies and target not in self.servers:
            return False
        if self.isolates_servers and source in self.servers and target in self.servers:
            return False
        return (source in self.cut_off) == (target in self.cut_off)

    def reaches_log(self, server: Address) -> bool:
        return not (self.isolates_servers or server in self.cut_off or server in self.unplugged)


class PluginTransport:
    """A transport plugin that changes nothing. Callers cannot borrow the socket of a plugin."""

    def __init__(self, transport: Transport) -> None:
        self.address = transport.address
        self.payload_bytes = transport.payload_bytes
        self._transport = transport

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        self._transport.send(datagrams)

    async def receive(self) -> list[Datagram]:
        return await self._transport.receive()

    async def probe(self, address: Address) -> bool:
        return await self._transport.probe(address)

    async def aclose(self) -> None:
        await self._transport.aclose()


class _ServerTransport(PluginTransport):
    def __init__(self, transport: Transport, network: Network) -> None:
        super().__init__(transport)
        self._network = network

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        carries = self._network.carries
        super().send([(to, data) for to, data in datagrams if carries(self.address, to)])

    async def receive(self) -> list[Datagram]:
        network = self._network
        arrived: list[Datagram] = []
        while not arrived:
            for data, source in await super().receive():
                if source not in network.servers:
                    network.clients.add(source)
                if network.carries(source, self.address):
                    arrived.append((data, source))
        return arrived


class _RemoteLog:
    def __init__(self, log: SharedLog, server: Address, network: Network) -> None:
        self._log = log
        self._server = server
        self._network = network

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._log, name)

        async def call_if_connected(*arguments: Any, **options: Any) -> Any:
            self._check_connection()
            return await method(*arguments, **options)

        return call_if_connected

    async def follow(self, first: int, deliver: Deliver) -> None:
        async def deliver_if_connected(records: Sequence[LogRecord]) -> None:
            self._check_connection()
            await deliver(records)

        self._check_connection()
        await self._log.follow(first, deliver_if_connected)

    async def aclose(self) -> None:
        await self._log.aclose()

    def _check_connection(self) -> None:
        if not self._network.reaches_log(self._server):
            raise LogUnavailable("the log service cannot be reached")
