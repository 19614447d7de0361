"""The sizes of a socket's buffers, and the limit that they put on a datagram."""

from __future__ import annotations

import socket
import sys

from attrs import evolve

from distinv.config import Network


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
