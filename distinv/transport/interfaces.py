"""The IP addresses and network interfaces of this machine.

IPv4 addresses are normally queried via netlink. That fails in some containers and under systemd's
`RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6`, so on Linux this module falls back to the older
ioctls of `netdevice(7)`, which need only an IPv4 socket. Linux lists IPv6 addresses in a file.
"""

import socket
import struct
import sys
from collections.abc import Sequence
from ipaddress import IPv4Interface
from pathlib import Path
from typing import NamedTuple

import ifaddr

from distinv._util.hosts import is_link_local

_SIOCGIFCONF = 0x8912
_SIOCGIFNETMASK = 0x891B
_REQUEST_BYTES = struct.calcsize("16sLLHBBB3x")
"""Size of `struct ifreq`: a name, and a union whose largest member is `struct ifmap`."""
_ADDRESS = slice(20, 24)
"""Position of the IPv4 address in a `struct ifreq`."""
_ADDRESSES_MAX = 1_024
_IPV6_TABLE = Path("/proc/thread-self/net/if_inet6")
_SHORT_LIVED = 0x01 | 0x20
"""The flags of a temporary and of a deprecated IPv6 address."""
_ZONES_MAX = 16
"""Maximum number of links to use. A container host has a link for each container."""


class Ipv6Interface(NamedTuple):
    host: str
    """An IPv6 address of this machine, without a zone."""
    zone: str
    """The name of the interface."""


def ipv4_interfaces() -> Sequence[IPv4Interface]:
    """Return all IPv4 interfaces, including loopback. Empty if the system does not report them."""
    try:
        return [
            IPv4Interface((ip.ip, ip.network_prefix))
            for adapter in ifaddr.get_adapters()
            for ip in adapter.ips
            if isinstance(ip.ip, str)
        ]
    except OSError:
        return _list_by_ioctl() if sys.platform == "linux" else []


def ipv6_interfaces() -> Sequence[Ipv6Interface]:
    """Return all IPv6 addresses, including loopback. Routable, long-lived addresses come first."""
    try:
        rows = [line.split() for line in _IPV6_TABLE.read_text("utf-8", "replace").splitlines()]
    except OSError:
        found = _list_ipv6_by_adapter()
    else:
        rows.sort(key=lambda row: (bool(int(row[4], 16) & _SHORT_LIVED), int(row[1], 16), row[0]))
        found = [
            Ipv6Interface(socket.inet_ntop(socket.AF_INET6, bytes.fromhex(row[0])), row[5])
            for row in rows
        ]
    return sorted(found, key=lambda each: is_link_local(each.host))


def ipv6_zones(host: str = "::") -> list[str]:
    """Return the links on which a socket bound to `host` can use IPv6, routable ones first."""
    number, _, zone = host.partition("%")
    if zone:
        return [zone]
    found = [each for each in ipv6_interfaces() if each.host != "::1"]
    return [*dict.fromkeys(each.zone for each in found if number in ("::", each.host))][:_ZONES_MAX]


def interface_index(zone: str) -> int:
    """Return the index of an interface that is given by name or by index. Raises OSError."""
    is_index = zone.isascii() and zone.isdigit() and len(zone) < 10
    return int(zone) if is_index else socket.if_nametoindex(zone)


def interface_name(index: int) -> str:
    """Return the name of an interface, or its index as text if the interface does not exist."""
    try:
        return socket.if_indextoname(index)
    except OSError, OverflowError:
        return str(index)


def _list_ipv6_by_adapter() -> list[Ipv6Interface]:
    try:
        return [
            Ipv6Interface(ip.ip[0], interface_name(ip.ip[2] or adapter.index or 0))
            for adapter in ifaddr.get_adapters()
            for ip in adapter.ips
            if not isinstance(ip.ip, str)
        ]
    except OSError:
        return []


def _list_by_ioctl() -> Sequence[IPv4Interface]:
    import ctypes
    from fcntl import ioctl

    found = []
    buffer = ctypes.create_string_buffer(_ADDRESSES_MAX * _REQUEST_BYTES)
    ifconf = struct.pack("iP", len(buffer), ctypes.addressof(buffer))
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            (size,) = struct.unpack_from("i", ioctl(probe, _SIOCGIFCONF, ifconf))
            for start in range(0, size, _REQUEST_BYTES):
                request = buffer.raw[start : start + _REQUEST_BYTES]
                mask = ioctl(probe, _SIOCGIFNETMASK, request)[_ADDRESS]
                address = socket.inet_ntoa(request[_ADDRESS])
                found.append(IPv4Interface((address, socket.inet_ntoa(mask))))
    except OSError:
        pass  # Return the interfaces found so far.
    return found
