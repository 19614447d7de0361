"""An audit hook that keeps the tests from addressing hosts that they have not set up."""

import errno
import os
import socket
from functools import lru_cache
from ipaddress import ip_address
from typing import Any

_SENDS = frozenset({"socket.connect", "socket.sendto", "socket.sendmsg"})
_LOOKUPS = frozenset({"socket.getaddrinfo", "socket.gethostbyname", "socket.gethostbyaddr"})
_EVENTS = _SENDS | _LOOKUPS

blocked: list[str] = []
"""The blocked calls. Raising is not enough to fail a test, because transports ignore errors."""


def _namespace() -> str:
    path = "/proc/thread-self/ns/net"
    return os.readlink(path) if os.path.exists(path) else ""


_HOME = _namespace()


def audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event in _EVENTS and (host := foreign_host(event, arguments)) and _namespace() == _HOME:
        blocked.append(f"{event} {host}")
        raise OSError(errno.ENETUNREACH, f"tests must stay on loopback, so {host} is blocked")


def foreign_host(event: str, arguments: tuple[Any, ...]) -> str | None:
    """Return the host of an audited call if the call could send a packet to another machine."""
    if event in _LOOKUPS:
        host = arguments[0]
        is_lookup = _kind(host) == "name" or event == "socket.gethostbyaddr"
        return host if is_lookup and _kind(host) != "local" else None
    sock, address = arguments
    if not isinstance(address, tuple) or _kind(host := address[0]) == "local":
        return None
    # Connecting to a group only asks the kernel for a route.
    if _kind(host) == "group" and (event == "socket.connect" or multicasts_on_loopback(sock)):
        return None
    return host


def multicasts_on_loopback(sock: socket.socket) -> bool:
    is_ipv4 = sock.family == socket.AF_INET
    return is_ipv4 and sock.getsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, 4)[0] == 127


@lru_cache(maxsize=1024)
def _kind(host: object) -> str:
    if isinstance(host, bytes):
        host = host.decode("latin-1")
    if not isinstance(host, str) or host in ("", "localhost"):
        return "local"  # This includes the addresses of other families, such as netlink.
    try:
        address = ip_address(host.removeprefix("::ffff:"))
    except ValueError:
        return "name"
    if address.is_loopback or address.is_unspecified:
        return "local"
    return "group" if address.is_multicast else "remote"
