"""Ask Linux which account owns a socket of this machine.

A `sock_diag` request (see sock_diag(7)) finds one socket in microseconds. The tables in /proc/net
take milliseconds, and are read only if that request finds nothing: the kernel may lack the module,
or a sandbox may forbid netlink.
"""

import os
import socket
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from struct import Struct
from typing import NamedTuple

from distinv.transport.api import Address
from distinv.transport.sockets import family_of, from_sockaddr

_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_NLM_F_REQUEST = 1
_ALL_STATES = 0xFFFF_FFFF
_NO_COOKIE = b"\xff" * 8
_REPLY_BYTES_MAX = 4_096
_HEADER = Struct("=IHH8x")
"""`nlmsghdr`: length, type and flags."""
_REQUEST = Struct("=BB2xI")
"""The start of `inet_diag_req_v2`: family, protocol and states."""
_SOCKET_ID = Struct(">HH16s16s4x8s")
"""`inet_diag_sockid`: two ports, two hosts and a cookie."""
_REPLY = Struct("=6x2s56xII")
"""Of `inet_diag_msg`: the peer's port, the owner and the inode."""

_TABLES = Path("/proc/self/net")
_WORD = Struct("=I")


class Found(NamedTuple):
    """A socket in the kernel's tables."""

    uid: int
    inode: int
    is_connected: bool

    @property
    def is_open(self) -> bool:
        """Whether a process holds it. A closed TCP socket lingers, and seems to belong to root."""
        return self.inode != 0


def can_tell_owners() -> bool:
    """Return whether this system reveals the owner of every socket that can reach loopback."""
    # WSL can share its loopback with Windows, whose sockets Linux does not list.
    if sys.platform != "linux" or "microsoft" in os.uname().release.lower():
        return False
    with suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        address = probe.getsockname()
        return find_socket(socket.IPPROTO_UDP, address, address) is not None
    return False


def find_socket(protocol: int, address: Address, peer: Address) -> Found | None:
    """Return the open socket at `address` that receives from `peer`, or None if there is none."""
    found = None
    with suppress(OSError):
        found = _ask_kernel(protocol, address, peer)
    if found is None:
        found = _search_tables(protocol, address, peer)
    return found if found is not None and found.is_open else None


def _ask_kernel(protocol: int, address: Address, peer: Address) -> Found | None:
    if sys.platform != "linux":
        return None
    family = family_of(address[0])
    # For historical reasons, the kernel expects the two ends of a UDP socket in reverse order.
    first, second = (peer, address) if protocol == socket.IPPROTO_UDP else (address, peer)
    first_host = socket.inet_pton(family, first[0])
    second_host = socket.inet_pton(family, second[0])
    request = _REQUEST.pack(family, protocol, _ALL_STATES)
    request += _SOCKET_ID.pack(first[1], second[1], first_host, second_host, _NO_COOKIE)
    header = _HEADER.pack(_HEADER.size + len(request), _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel:
        kernel.send(header + request)
        reply = kernel.recv(_REPLY_BYTES_MAX, socket.MSG_DONTWAIT)  # `send` has queued the reply.
    _length, kind, _flags = _HEADER.unpack_from(reply)
    if kind != _SOCK_DIAG_BY_FAMILY:
        return None
    peer_port, uid, inode = _REPLY.unpack_from(reply, _HEADER.size)
    return Found(uid, inode, is_connected=any(peer_port))


def _search_tables(protocol: int, address: Address, peer: Address) -> Found | None:
    """Choose as the kernel does: a connected socket first, and then the most specific host."""
    host, port = address
    hosts = [host, "::"] if ":" in host else [host, "0.0.0.0", "::"]
    candidates = []
    for bound_host, connected_to, found in _sockets_on_port(protocol, port):
        if bound_host in hosts and (connected_to == peer or not found.is_connected):
            candidates.append((not found.is_connected, hosts.index(bound_host), found))
    return min(candidates)[-1] if candidates else None


def _sockets_on_port(protocol: int, port: int) -> Iterator[tuple[str, Address, Found]]:
    """Yield the bound host, the peer and the owner of each socket on a port, in both families."""
    name = "udp" if protocol == socket.IPPROTO_UDP else "tcp"
    port_text = f":{port:04X} "
    for table in (name, f"{name}6"):
        try:
            rows = (_TABLES / table).read_text(encoding="ascii").splitlines()
        except OSError:
            continue  # The system lacks IPv6, or hides the tables.
        for row in rows:
            if port_text not in row:
                continue
            _, local, remote, _, _, _, _, uid, _, inode, *_ = row.split()
            bound_host, bound_port = _parse_address(local)
            peer = _parse_address(remote)
            if bound_port == port:
                yield bound_host, peer, Found(int(uid), int(inode), is_connected=peer[1] != 0)


def _parse_address(text: str) -> Address:
    """Parse an address such as "0100007F:1F90", whose host consists of native 32-bit words."""
    words, _, port = text.partition(":")
    packed = b"".join([_WORD.pack(int(words[at : at + 8], 16)) for at in range(0, len(words), 8)])
    if len(packed) == _WORD.size:
        return socket.inet_ntop(socket.AF_INET, packed), int(port, 16)
    return from_sockaddr((socket.inet_ntop(socket.AF_INET6, packed), int(port, 16), 0, 0))
