"""A substitute for the loopback broadcast, which only Linux has.

Each server on the machine listens on one port of a small range on 127.0.0.1, and an announcement
goes to every port of the range. Multicast on the loopback interface cannot replace the broadcast,
because a socket sends multicast on one interface only, and a server with a key needs that for the
network. IPv6 has no loopback broadcast on any system, so a server bound to ::1 uses the same ports
there.
"""

import errno
import socket

from distinv.errors import ConfigError
from distinv.transport.api import Address
from distinv.transport.sockets import family_of

_HOST = "127.0.0.1"
_PORTS = 16
_LOWEST = 16_384
_RANGES = 1_024
"""Number of ranges. The last one ends at 32,767, below the ports that systems assign."""


def local_targets(beacon_port: int, host: str = _HOST) -> tuple[Address, ...]:
    """Return the addresses at which this machine's servers with this beacon port listen."""
    first = _LOWEST + beacon_port % _RANGES * _PORTS
    return tuple((host, port) for port in range(first, first + _PORTS))


def open_local(beacon_port: int, host: str = _HOST) -> socket.socket:
    """Bind a non-blocking socket to the first free port of the range. Raises ConfigError."""
    targets = local_targets(beacon_port, host)
    local = socket.socket(family_of(host), socket.SOCK_DGRAM)
    local.setblocking(False)
    problem = "all of them are in use"
    for address in targets:
        try:
            local.bind(address)
            return local
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                problem = error.strerror or str(error)
    local.close()
    raise ConfigError(
        f"cannot listen for beacons on any of the ports {targets[0][1]}-{targets[-1][1]}/udp of "
        f"{host}: {problem}; stop another server on this machine, or list the servers' addresses "
        "instead of discovering them"
    )
