"""Sockets for IPv4 and IPv6, and the conversion between their addresses and `Address`."""

import socket
import sys
from contextlib import suppress
from typing import Any

from distinv._util.hosts import is_link_local
from distinv.transport.api import Address
from distinv.transport.interfaces import interface_index, interface_name, ipv6_zones

NOT_AN_ADDRESS = (OSError, OverflowError, TypeError, ValueError)
"""Exceptions that the socket module raises for network errors and for invalid hosts or ports."""
_MAPPED = "::ffff:"
"""Prefix under which a dual-stack socket shows an IPv4 address."""
_IPV6_ADDR_PREFERENCES, _IPV6_PREFER_SRC_PUBLIC = 72, 2


def family_of(host: str) -> socket.AddressFamily:
    """Return the address family of a numeric host."""
    return socket.AF_INET6 if ":" in host else socket.AF_INET


def open_socket(host: str, kind: int, *, dual_stack: bool = False) -> socket.socket:
    """Return an unbound socket that can bind or connect to the numeric `host`. Raises OSError.

    A socket for "::" accepts both families. With `dual_stack`, so does a socket for "0.0.0.0", if
    the system has IPv6.
    """
    if host == "::" or (host == "0.0.0.0" and dual_stack):
        try:
            return open_ipv6(kind, only=False)
        except OSError:
            pass  # The system lacks IPv6, or cannot combine the families.
    return socket.socket(family_of(host), kind)


def open_ipv6(kind: int, *, only: bool = True) -> socket.socket:
    """Return an IPv6 socket. With `only`, it leaves its port free for IPv4. Raises OSError."""
    opened = socket.socket(socket.AF_INET6, kind)
    try:
        opened.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, only)
    except OSError:
        opened.close()
        raise
    return opened


def prefer_stable_source(opened: socket.socket) -> None:
    """Avoid sending from a temporary IPv6 address, which would expire while peers use it."""
    if sys.platform == "linux" and opened.family == socket.AF_INET6:
        with suppress(OSError):
            opened.setsockopt(socket.IPPROTO_IPV6, _IPV6_ADDR_PREFERENCES, _IPV6_PREFER_SRC_PUBLIC)


def open_listener(host: str, port: int, backlog: int = 128) -> socket.socket:
    """Return a listening TCP socket for an HTTP server. Blocks to look up a name. Raises OSError.

    A name with addresses of both families stands for its IPv4 address.
    """
    host = canonical_host(host)
    try:
        entries = socket.getaddrinfo(host or "0.0.0.0", None, type=socket.SOCK_STREAM)
    except UnicodeError:
        raise OSError(0, "invalid host name") from None
    family, *_, sockaddr = min(entries, key=lambda entry: entry[0] != socket.AF_INET)
    return socket.create_server(
        (sockaddr[0], port, *sockaddr[2:]),
        family=family,
        backlog=backlog,
        dualstack_ipv6=host == "::" and socket.has_dualstack_ipv6(),
    )


def can_bind(host: str) -> bool:
    """Return whether a socket can bind to `host`. The address need not belong to an interface."""
    try:
        with socket.socket(family_of(host), socket.SOCK_DGRAM) as probe:
            probe.bind(to_sockaddr(probe, (host, 0)))
    except OSError:
        return False
    return True


def canonical_host(host: str) -> str:
    """Return an IPv6 host as sockets report it, so that hosts compare equal. Keep other hosts."""
    number, _, zone = host.partition("%")
    with suppress(OSError, ValueError):
        number = socket.inet_ntop(socket.AF_INET6, socket.inet_pton(socket.AF_INET6, number))
        if zone and is_link_local(number):
            return f"{number}%{interface_name(int(zone)) if zone.isdecimal() else zone}"
        return from_sockaddr((number, 0, 0, 0))[0]
    return host


def to_sockaddr(sock: socket.socket, address: Address) -> tuple[Any, ...]:
    """Return `address` in the form that `bind`, `connect` and `sendto` of `sock` expect.

    A link-local host needs no zone if this machine has only one link.

    Raises:
        OSError: The host is not a numeric address of the socket's family, or its zone is unknown.
            A name is never looked up, because that would block.
    """
    host, port = address
    if sock.family == socket.AF_INET:
        socket.inet_pton(socket.AF_INET, host)
        return (host, port)
    if ":" not in host:
        host = "::" if host == "0.0.0.0" else _MAPPED + host
    host, _, zone = host.partition("%")
    socket.inet_pton(socket.AF_INET6, host)
    if not zone and is_link_local(host) and len(zones := ipv6_zones()) == 1:
        (zone,) = zones
    return (host, port, 0, interface_index(zone) if zone else 0)


def from_sockaddr(sockaddr: tuple[Any, ...]) -> Address:
    """Return the address for a result of `getsockname`, `accept`, `recvfrom` or `getaddrinfo`."""
    host, port = sockaddr[:2]
    if len(sockaddr) == 2:
        return (host, port)
    if host.startswith(_MAPPED) and "." in host:
        return (host[len(_MAPPED) :], port)
    if sockaddr[3]:
        return (f"{host.partition('%')[0]}%{interface_name(sockaddr[3])}", port)
    return (host, port)
