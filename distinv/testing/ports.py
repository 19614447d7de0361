"""Reserves local port numbers, for both UDP and TCP, for test servers.

A server's port is unbound before the server starts and while it restarts, so another test could
pick the same port. To prevent this, the module binds a UDP port outside their range as a lock.
The lock works across processes, and the kernel releases it when the process exits.
"""

import secrets
import socket
from collections.abc import Sequence

from distinv.testing.server_process import ServerFailed

PORTS = range(12_000, 32_000)
"""The ports to choose from.

They lie below the ephemeral range (which starts at 32,768 or 49,152), so that no client takes the
port of a server that is restarting.
"""

_HOST = "127.0.0.1"
_LOCK_OFFSET = len(PORTS)


class ReservedPorts:
    """A set of ports that stay reserved until `release` is called."""

    def __init__(self, ports: Sequence[int] = PORTS) -> None:
        self._ports = ports
        self._held: list[socket.socket] = []

    def take(self) -> int:
        """Reserve and return an unbound port. Raise ServerFailed if there is none."""
        first = secrets.randbelow(len(self._ports))
        for step in range(len(self._ports)):
            port = self._ports[(first + step) % len(self._ports)]
            held = _reserve(port)
            if held is not None:
                self._held.append(held)
                return port
        raise ServerFailed("no UDP port is free on this machine; stop the processes that use them")

    def release(self) -> None:
        """Release all ports. Call this after the servers have exited."""
        while self._held:
            self._held.pop().close()

    def __del__(self) -> None:
        """Release the ports of servers that were configured but never started."""
        self.release()


def free_port() -> int:
    """Return a port that is currently neither bound nor reserved."""
    ports = ReservedPorts()
    try:
        return ports.take()
    finally:
        ports.release()


def _reserve(port: int) -> socket.socket | None:
    """Return a socket that reserves the port, or None if the port is in use."""
    held = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    try:
        held.bind((_HOST, (port + _LOCK_OFFSET) % 65_536))
        socket.create_server((_HOST, port)).close()
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.bind(("", port))
    except OSError:
        held.close()
        return None
    return held
