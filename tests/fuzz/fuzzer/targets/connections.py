"""Fuzz target for the TCP transport: the bytes that a stranger sends over one connection."""

from io import BytesIO
from random import Random
from socket import socket
from typing import cast

import anyio

from distinv.transport.api import Datagram
from distinv.transport.tcp_connection import MAGIC, READ_BYTES, Connection, Shared, TcpStats
from fuzz.fuzzer.inputs.corpus import captured
from fuzz.fuzzer.inputs.mutation import BYTES_MAX, Mutator
from fuzz.fuzzer.target import Fuzz, Target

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
        """Return a valid greeting and some frames, and usually mutate one of these parts."""
        mutator = self._mutator
        parts = [MAGIC + self._random.randbytes(2)]
        parts += (self._frame() for _ in range(mutator.below(8)))
        if mutator.below(3):
            index = mutator.below(len(parts))
            parts[index] = mutator.mutate_bytes(parts[index])
        return self._random.randbytes(_SCHEDULE_BYTES) + b"".join(parts)

    def _frame(self) -> bytes:
        """Return a frame with a huge, a tiny or a real datagram."""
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
        """Let a connection receive a stream, check the result, and return the kind of outcome."""
        receiver = _Receiver(random, self._scratch)
        receiver.read_all(_Peer(random, stream))
        # A stream that is shorter than the magic bytes may still turn out to be valid.
        is_foreign = not MAGIC.startswith(stream[: len(MAGIC)])
        assert receiver.connection.closed == is_foreign, "wrong verdict"
        assert bool(receiver.stats.rejected) == is_foreign, "wrong verdict"
        expected_datagrams = []
        expected_reply = b""
        if not is_foreign and len(stream) >= _GREETING_BYTES:
            expected_datagrams = _datagrams_of(stream)
            if not receiver.has_dialed:  # The side that dials sends its greeting first.
                expected_reply = MAGIC + _OWN_PORT.to_bytes(2)
        assert receiver.datagrams == expected_datagrams, "wrong datagrams"
        assert receiver.connection._output == expected_reply, "wrong reply to the greeting"
        if is_foreign:
            return "rejected"
        return "delivered" if receiver.datagrams else "taken"


class _Receiver:
    """Stands in for the transport, and takes a connection's frames at random moments."""

    def __init__(self, random: Random, scratch: memoryview) -> None:
        self._random = random
        self._ready: list[Connection] = []
        """Contains the connection from when it reports frames until they are all taken."""
        self.stats = TcpStats()
        shared = Shared(_OWN_PORT, READ_BYTES, self.stats, self._ready.append, scratch)
        self.has_dialed = random.random() < 0.5
        self.connection = Connection(shared, lambda port: (_HOST, port), dialed=self.has_dialed)
        self.datagrams: list[Datagram] = []

    def read_all(self, peer: _Peer) -> None:
        """Read a peer's whole stream, and check that the buffer stays bounded and never blocks."""
        while peer.unread and not self.connection.closed:
            is_paused = self.connection._read(cast(socket, peer))
            assert self._backlog() < _FRAME_BYTES_MAX + READ_BYTES, "the input exceeds its limit"
            while is_paused and self._backlog() >= _FRAME_BYTES_MAX:
                assert self._ready, "reading is paused, but there is no frame to take"
                self._take_batch()
            if self._ready and self._random.random() < 0.5:
                self._take_batch()
        while self._ready:
            self._take_batch()

    def _take_batch(self) -> None:
        """Take up to a random number of frames, and check that the connection keeps to it."""
        frames_max = self._random.choice((1, 2, 64))
        taken_before = len(self.datagrams)
        has_more = self.connection.take_untrusted(self.datagrams, frames_max)
        if not has_more:
            self._ready.clear()
        assert len(self.datagrams) - taken_before <= frames_max, "a batch exceeds its limit"

    def _backlog(self) -> int:
        """Return the number of bytes that have been read but not yet taken."""
        return len(self.connection._input) - self.connection._taken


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
        data = read(size)
        if data and len(data) == size:  # An empty or unfinished frame is no datagram.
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
