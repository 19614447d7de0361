"""The IPv4 addresses of this machine, with their networks.

They are normally queried via netlink. That fails in some containers and under systemd's
`RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6`, so on Linux this module falls back to the older
ioctls of `netdevice(7)`, which need only an IPv4 socket.
"""

from __future__ import annotations

import socket
import struct
import sys
from collections.abc import Sequence
from ipaddress import IPv4Interface

import ifaddr

_SIOCGIFCONF = 0x8912
_SIOCGIFNETMASK = 0x891B
_REQUEST_BYTES = struct.calcsize("16sLLHBBB3x")
"""Size of `struct ifreq`: a name, and a union whose largest member is `struct ifmap`."""
_ADDRESS = slice(20, 24)
"""Position of the IPv4 address in a `struct ifreq`."""
_ADDRESSES_MAX = 1_024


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
