"""Sending replies from the local address at which the request arrived.

For a socket bound to all addresses, the kernel uses the first address of the outgoing interface as
the source. A machine with several addresses often receives requests at a different one, and
firewalls and NATs then drop the reply because its source does not match. To avoid that, each
datagram's destination is read with IP_PKTINFO (see `ip(7)`) and used as the source of replies.
IPv6 has IPV6_PKTINFO for this purpose (RFC 3542).
"""

import socket
import sys
from typing import Any

from distinv.config import Limits
from distinv.transport.api import Address
from distinv.transport.lent_socket import reraise_alarm

type Ancillary = list[tuple[int, int, bytes]]
"""Ancillary data, as returned by `recvmsg` and accepted by `sendmsg`."""

_IP_PKTINFO = 8
ANCILLARY_BYTES = 64
"""Space for one `struct in_pktinfo` or `struct in6_pktinfo`."""
_OWN_ADDRESS = slice(4, 8)
"""The local address, between the interface and the header's destination address."""
_OWN_IPV6_ADDRESS = slice(0, 20)
"""The destination address, and the interface."""
_PEERS_MAX = Limits().peers_max


class ReplySources:
    """The source address to use for each recently seen peer."""

    def __init__(self, own: slice = _OWN_ADDRESS) -> None:
        self._own = own
        self.by_peer: dict[Address, Ancillary] = {}
        """Maps each peer to the `sendmsg` ancillary data that sets the source address of replies.

        If a peer is not listed, the kernel chooses the source address.
        """
        self._known: dict[bytes, Ancillary] = {}

    def note(self, peer: Address, received: Ancillary) -> None:
        """Record the local address at which a datagram from `peer` arrived."""
        if received:
            own = received[0][2][self._own]
            self.by_peer[peer] = self._known.get(own) or self._make(own)
        if len(self.by_peer) > _PEERS_MAX:
            del self.by_peer[next(iter(self.by_peer))]

    def reply(self, bound: socket.socket, data: bytes, peer: Address, to: tuple[Any, ...]) -> bool:
        """Send from the address that `peer` used. Return False if the kernel must choose one."""
        if source := self.by_peer.get(peer):
            try:
                bound.sendmsg((data,), source, 0, to)
                return True
            except BlockingIOError:
                raise
            except OSError:
                reraise_alarm()
                # The machine may have lost this address. The peer's next datagram updates it.
                del self.by_peer[peer]
        return False

    def _make(self, own: bytes) -> Ancillary:
        # Interface 0 lets the routing table choose the outgoing interface.
        if len(own) == 4:
            made = [(socket.IPPROTO_IP, _IP_PKTINFO, bytes(4) + own + bytes(4))]
        elif own.startswith(b"\xff"):
            return []  # A multicast group cannot be a source.
        else:
            info = own if own.startswith(b"\xfe\x80") else own[:16] + bytes(4)
            made = [(socket.IPPROTO_IPV6, socket.IPV6_PKTINFO, info)]
        if len(self._known) >= _PEERS_MAX:
            self._known.clear()  # A machine can own a whole network of addresses.
        self._known[own] = made
        return made


def reply_sources(bound: socket.socket) -> ReplySources | None:
    """Enable IP_PKTINFO on a wildcard socket. Return None if it is unneeded or unsupported."""
    host = bound.getsockname()[0]
    if sys.platform != "linux" or host not in ("0.0.0.0", "::"):
        return None
    try:
        if host == "::":
            bound.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
            return ReplySources(_OWN_IPV6_ADDRESS)
        bound.setsockopt(socket.IPPROTO_IP, _IP_PKTINFO, 1)
    except OSError:
        return None
    return ReplySources()
