"""The TCP connections that the `Dialer` asks for. Each one is a transport of its own."""

import logging
from collections.abc import Callable
from contextlib import AsyncExitStack

import anyio
from anyio.abc import TaskGroup
from attrs import define, field

from distinv._util.hosts import format_address
from distinv.client.routing.servers import Dialed, host_and_port
from distinv.transport.api import Datagram, Transport, TransportContext, TransportFactory
from distinv.transport.hosting import open_transport
from distinv.transport.lent_socket import LentSocket, borrow_socket

LOGGER = logging.getLogger("distinv.client")


@define
class _Entry:
    scope: anyio.CancelScope = field(factory=anyio.CancelScope)
    transport: Transport | None = None
    waiting: list[bytes] = field(factory=list)
    """Datagrams to send once the transport is open."""


class Connections:
    """Opens a connection when the first datagram is sent on it. Its tasks run in `group`."""

    def __init__(
        self, factory: TransportFactory, context: TransportContext, group: TaskGroup
    ) -> None:
        self.deliver: Callable[[list[Datagram]], None] = lambda batch: None
        """Receiver of incoming datagrams, whose source address is their `Dialed`."""
        self._entries: dict[Dialed, _Entry] = {}
        self._factory = factory
        self._context = context
        self._group = group

    def send(self, connection: Dialed, datagrams: list[bytes], *, may_open: bool) -> None:
        entry = self._entries.get(connection)
        if entry is None:
            if not may_open:
                return
            entry = self._entries[connection] = _Entry()
            self._group.start_soon(self._run, connection, entry)
        if entry.transport is None:
            entry.waiting += datagrams
        else:
            address = host_and_port(connection)
            entry.transport.send([(address, data) for data in datagrams])

    async def probe(self, connection: Dialed) -> bool:
        entry = self._entries.get(connection)
        transport = None if entry is None else entry.transport
        return transport is not None and await transport.probe(host_and_port(connection))

    def close(self, connection: Dialed) -> None:
        if (entry := self._entries.pop(connection, None)) is not None:
            entry.scope.cancel()

    def close_all(self) -> None:
        for connection in [*self._entries]:
            self.close(connection)

    def lend_line(self, connection: Dialed) -> LentSocket | None:
        """Lend the socket of an open connection, as a transport does. See `borrow_socket`."""
        entry = self._entries.get(connection)
        if entry is None:
            return None
        return borrow_socket(entry.transport, host_and_port(connection))

    async def _run(self, connection: Dialed, entry: _Entry) -> None:
        address = host_and_port(connection)
        try:
            with entry.scope:
                async with AsyncExitStack() as stack:
                    transport = await open_transport(self._factory, self._context, stack)
                    transport.send([(address, data) for data in entry.waiting])
                    entry.transport, entry.waiting = transport, []
                    while True:
                        batch = await transport.receive()
                        if not entry.scope.cancel_called:
                            self.deliver([(data, connection) for data, _ in batch])
        except Exception as error:  # Other connections and UDP may still work.
            LOGGER.debug("the connection to %s failed: %r", format_address(address), error)
            self._entries.pop(connection, None)
