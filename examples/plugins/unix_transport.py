"""A transport over Linux's abstract Unix sockets: a model for TLS and other kinds of stream."""

import random
import struct
from contextlib import suppress

import anyio
from anyio.streams.buffered import BufferedByteReceiveStream

from distinv import ConfigError

HEADER = struct.Struct("!16pHH")  # The sender's host and port, and the size of the datagram.
ENDED = (OSError, anyio.BrokenResourceError, anyio.ClosedResourceError, anyio.IncompleteRead)


class UnixTransport:
    medium, payload_bytes = "unix", 32_000

    def __init__(self, address, listener, tasks):
        self.address, self.listener, self.tasks, self.outboxes = address, listener, tasks, {}
        self.arrivals, self.inbox = anyio.create_memory_object_stream(255)
        tasks.start_soon(self.accept)  # distinv cancels these tasks after `aclose`.

    def send(self, datagrams):
        for address, data in datagrams:
            with suppress(anyio.WouldBlock, struct.error, *ENDED):  # Drop, but never block.
                frame = HEADER.pack(self.address[0].encode(), self.address[1], len(data)) + data
                if address not in self.outboxes:
                    self.outboxes[address], queue = anyio.create_memory_object_stream(1_024)
                    self.tasks.start_soon(self.write, address, queue)
                self.outboxes[address].send_nowait(frame)

    async def write(self, address, queue):
        with suppress(*ENDED), self.outboxes[address], queue:
            async with await anyio.connect_unix(f"\0distinv {address}") as stream:
                while True:
                    with anyio.fail_after(60):  # Close an idle or stuck connection.
                        await stream.send(await queue.receive())
        del self.outboxes[address]  # The next datagram opens a new connection.

    async def accept(self):
        with suppress(anyio.ClosedResourceError):
            await self.listener.serve(self.read, self.tasks)

    async def read(self, connection):
        with suppress(UnicodeError, *ENDED):
            async with BufferedByteReceiveStream(connection) as stream:
                while True:
                    host, port, size = HEADER.unpack(await stream.receive_exactly(HEADER.size))
                    data = await stream.receive_exactly(size)
                    await self.arrivals.send((data, (host.decode(), port)))

    async def receive(self):
        with suppress(anyio.EndOfStream):
            first = await self.inbox.receive()
            waiting = self.inbox.statistics().current_buffer_used
            return [first, *(self.inbox.receive_nowait() for _ in range(waiting))]
        raise anyio.ClosedResourceError

    async def probe(self, address):
        return False  # This is always allowed. A dead leader is then detected by a timeout.

    async def aclose(self):
        self.arrivals.close()
        self.inbox.close()
        await self.listener.aclose()


async def open_unix(context):
    """The factory: pass `transport=open_unix` and `servers=[…]` to servers and clients."""
    network, ports = context.network, random.sample(range(49_152, 65_536), 20)
    if context.server and network.port:
        ports = [network.port] if network.port_explicit else [network.port, *ports]
    for port in ports:
        address = (network.host.replace("0.0.0.0", "127.0.0.1"), port)
        with suppress(OSError):
            listener = await anyio.create_unix_listener(f"\0distinv {address}")
            return UnixTransport(address, listener, context.tasks)
    raise ConfigError(f"port {port} is in use; choose another one")
