"""The buffers of a UDP socket: their sizes, and draining the one that receives."""

import socket
import sys
from collections.abc import Callable
from typing import Any

from attrs import evolve

from distinv.config import Limits, Network
from distinv.transport.api import Address, Datagram
from distinv.transport.lent_socket import reraise_alarm
from distinv.transport.reply_source import ANCILLARY_BYTES, ReplySources

_DATAGRAM_BYTES_MAX = 65_535
_BATCH = Limits().turn_datagrams


class Receiver:
    """Reads batches of datagrams from a non-blocking socket."""

    def __init__(
        self,
        bound: socket.socket,
        sources: ReplySources | None,
        address_of: Callable[[Any], Address] | None = None,
    ) -> None:
        """`address_of` converts a sender's socket address, which only IPv6 needs."""
        self._socket = bound
        self._sources = sources
        self._address_of = address_of
        # For large datagrams, reading into one buffer and copying the data out costs a tenth as
        # much as recvfrom(), which allocates the maximum size each time and then shrinks it.
        self._buffer = memoryview(bytearray(_DATAGRAM_BYTES_MAX))

    def drain(self, count: int = _BATCH) -> list[Datagram]:
        """Return the waiting datagrams, and note in `sources` where each of them arrived."""
        batch: list[Datagram] = []
        buffer, sources = self._buffer, self._sources
        for _ in range(count):
            try:
                if sources is None:
                    size, peer = self._socket.recvfrom_into(buffer)
                else:  # This adds about a microsecond to each receive and to each reply.
                    size, ancillary, _, peer = self._socket.recvmsg_into((buffer,), ANCILLARY_BYTES)
            except BlockingIOError:
                break
            except OSError:
                reraise_alarm()
                continue  # This ICMP error was for an earlier send, and is now cleared.
            if self._address_of is not None:
                peer = self._address_of(peer)
            if sources is not None:
                sources.note(peer, ancillary)
            batch.append((bytes(buffer[:size]), peer))
        return batch


def request_buffer(sock: socket.socket, option: int, size_bytes: int) -> None:
    """Set `SO_RCVBUF` or `SO_SNDBUF` to `size_bytes`, or to a smaller size that the system accepts.

    Linux reduces a size above its limit, but macOS can reject it (`kern.ipc.maxsockbuf`).
    """
    while True:
        try:
            sock.setsockopt(socket.SOL_SOCKET, option, size_bytes)
            return
        except OSError:
            size_bytes //= 2
            if size_bytes <= sock.getsockopt(socket.SOL_SOCKET, option):
                return


def fit_datagrams(network: Network, fresh: socket.socket) -> Network:
    """Reduce the datagram sizes to the send buffer of a new UDP socket, on macOS and BSD.

    These systems reject a datagram that exceeds the send buffer. The buffer's default size is
    `net.inet.udp.maxdgram`, so a datagram of that size can be sent even if the buffer cannot grow.
    """
    if sys.platform not in ("linux", "win32"):
        limit = fresh.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF)
        network = evolve(
            network,
            payload_bytes=min(network.payload_bytes, limit),
            payload_loopback_bytes=min(network.payload_loopback_bytes, limit),
        )
    return network
