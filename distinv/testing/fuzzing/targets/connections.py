"""Fuzz target for the TCP transport: the bytes that a stranger sends over one connection."""

from __future__ import annotations

from io import BytesIO
from random import Random
from socket import socket
from typing import cast

import anyio

from distinv.testing.fuzzing.inputs.corpus import captured
from distinv.testing.fuzzing.inputs.mutation import BYTES_MAX, Mutator
from distinv.testing.fuzzing.target import Fuzz, Target
from distinv.transport.api import Datagram
from distinv.transport.tcp_connection import MAGIC, READ_BYTES, Connection, Shared, TcpStats

_HOST, _OWN_PORT = "10.0.0.2", 1
_GREETING_BYTES = len(MAGIC) + 2
_FRAME_BYTES_MAX = 2 + BYTES_MAX
_SCHEDULE_BYTES = 4
"""An input starts with a seed that decides how the rest is split into reads and batches."""


class Connections(Fuzz):
    """Feeds each input to a new connection, and compares the result with a simpler parser's."""

    def __init__(self, seed: int) -> None:
        self._random = Random(seed)
        self._datagrams = captured(True).datagrams
        self._mutator = Mutator(self._random, self._datagrams)
        self._scratch = memoryview(bytearray(READ_BYTES))

    def generate(self) -> bytes:
        mutator = self._mutator
        parts = [MAGIC + self._random.randbytes(2)]
        parts += (self._frame() for _ in range(mutator.below(8)))
        if mutator.below(3):
            at = mutator.below(len(parts))
            parts[at] = mutator.mutate_bytes(parts[at])
        return self._random.randbytes(_SCHEDULE_BYTES) + b"".join(parts)

    def _frame(self) -> bytes:
        mutator = self._mutator
        choice = mutator.below(20)
        if choice == 0:
            data = self._random.randbytes(BYTES_MAX - mutator.below(3))
        elif choice < 8:
            data = bytes(mutator.below(4))
        else:
            data = bytes(mutator.pick(self._datagrams))
        return len(data).to_bytes(2) + data

    def feed(self, data: bytes) -> str:
        # A connection can only be created in an event loop.
        return anyio.run(self._receive, Random(data[:_SCHEDULE_BYTES]), data[_SCHEDULE_BYTES:])

    async def _receive(self, random: Random, stream: bytes) -> str:
        reported: list[Connection] = []
        shared = Shared(_OWN_PORT, READ_BYTES, TcpStats(), reported.append, self._scratch)
        dialed = random.random() < 0.5
        connection = Connection(shared, lambda port: (_HOST, port), dialed=dialed)
        peer = _Peer(random, stream)
        received: list[Datagram] = []

        def take() -> None:
            frames, before = random.choice((1, 2, 64)), len(received)
            if not connection.take_untrusted(received, frames):
                reported.clear()
            assert len(received) - before <= frames, "a batch exceeds its limit"

        def backlog() -> int:
            return len(connection._input) - connection._taken

        while peer.unread and not connection.closed:
            paused = connection._read(cast(socket, peer))
            assert backlog() < _FRAME_BYTES_MAX + READ_BYTES, "the input exceeds its limit"
            while paused and backlog() >= _FRAME_BYTES_MAX:
                assert reported, "reading is paused, but there is no frame to take"
                take()
            if reported and random.random() < 0.5:
                take()
        while reported:
            take()

        foreign = any(got != wanted for got, wanted in zip(stream, MAGIC))
        greeted = not foreign and len(stream) >= _GREETING_BYTES
        assert connection.closed == bool(shared.stats.rejected) == foreign, "wrong verdict"
        assert received == (_datagrams_of(stream) if greeted else []), "wrong datagrams"
        reply = MAGIC + _OWN_PORT.to_bytes(2) if greeted and not dialed else b""
        assert connection._output == reply, "wrong reply to the greeting"
        return "rejected" if foreign else "delivered" if received else "taken"


class _Peer:
    """Stands in for a socket, and returns a stream in pieces of random sizes."""

    def __init__(self, random: Random, stream: bytes) -> None:
        self.unread = len(stream)
        self._random = random
        self._stream = BytesIO(stream)

    def recv_into(self, buffer: memoryview) -> int:
        wanted = self._random.choice((1, 1, 2, 3, 9, 100, 1_460, READ_BYTES))
        size = self._stream.readinto(buffer[:wanted])
        self.unread -= size
        return size


def _datagrams_of(stream: bytes) -> list[Datagram]:
    """Return the datagrams of a whole stream that begins with a valid greeting."""
    read = BytesIO(stream[len(MAGIC) :]).read
    source = _HOST, int.from_bytes(read(2))
    datagrams: list[Datagram] = []
    while len(head := read(2)) == 2:
        size = int.from_bytes(head)
        if 0 < len(data := read(size)) == size:
            datagrams.append((data, source))
    return datagrams


TARGETS = (
    Target(
        "tcp",
        "the greeting and the frames of a TCP connection",
        (
            "transport.tcp_connection.Connection._take_greeting_untrusted",
            "transport.tcp_connection.Connection.take_untrusted",
        ),
        Connections,
        per_seed=10_000,
        cost=5,
    ),
)
