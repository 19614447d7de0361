"""The UDP/IPv4 transport, built on a plain non-blocking socket that is drained in batches.

anyio's UDP socket buffers only a hundred datagrams and silently drops the oldest. Here the only
queue is the kernel's buffer, which is large and counts its drops. This module never inspects a
datagram's content.
"""

from __future__ import annotations

import errno
import socket
import sys
import time
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import IPv4Address

import anyio
import anyio.lowlevel
from attrs import define

from distinv._util.eventloop import SocketReader
from distinv.config import SECOND, Limits, Network
from distinv.errors import ConfigError
from distinv.transport.api import Address, Datagram, TransportContext
from distinv.transport.buffers import fit_datagrams, request_buffer
from distinv.transport.group_socket import GroupSocket, join, set_multicast_interface
from distinv.transport.reply_source import ANCILLARY_BYTES, Ancillary, reply_sources
from distinv.transport.resolve import is_loopback, resolve

_DATAGRAM_BYTES_MAX = 65_535
_BATCH = Limits().turn_datagrams
_PROBE = b"\0"
"""The probe's payload. It is shorter than any valid datagram, so a receiver drops it at once."""
_SO_SNDBUFFORCE = 32
_SO_RCVBUFFORCE = 33
_NOT_AN_ADDRESS = (OSError, OverflowError, TypeError, ValueError)
"""Exceptions that the socket module raises for network errors and for invalid hosts or ports."""


@define
class UdpStats:
    """Datagram counters since the transport was opened."""

    sent: int = 0
    received: int = 0
    dropped_full: int = 0
    """Datagrams not sent because the kernel's send buffer was full."""
    dropped_failed: int = 0
    """Datagrams not sent because they were too large, not permitted, or had no reachable
    destination.
    """


class UdpTransport:
    """A transport on one bound, non-blocking UDP socket. Create it with `open_udp`."""

    medium = "udp"

    def __init__(self, bound: socket.socket, network: Network) -> None:
        self._socket = bound
        self._network = network
        self._address: Address = bound.getsockname()
        self._buffer = bytearray(_DATAGRAM_BYTES_MAX)
        self._view = memoryview(self._buffer)
        self._sources = reply_sources(bound)
        self._reader = SocketReader(
            bound, self._drain if self._sources is None else self._drain_with_pktinfo
        )
        self._closed = False
        self._renew_at = 0.0
        self._groups: list[GroupSocket] = []
        self.stats = UdpStats()

    @property
    def address(self) -> Address:
        return self._address

    @property
    def payload_bytes(self) -> int:
        if is_loopback(self._address[0]):
            return self._network.payload_loopback_bytes
        return self._network.payload_bytes

    def send(self, datagrams: Iterable[tuple[Address, bytes]]) -> None:
        """Pass the datagrams to the kernel, dropping and counting any that it does not accept."""
        stats = self.stats
        sources = None if self._sources is None else self._sources.by_peer
        for (host, port), data in datagrams:
            try:
                # Accept only numeric hosts: addresses come from the network, and DNS would block.
                socket.inet_pton(socket.AF_INET, host)
                if sources is None or (source := sources.get((host, port))) is None:
                    self._socket.sendto(data, (host, port))
                else:
                    self._send_from(source, data, (host, port))
                stats.sent += 1
            except BlockingIOError:
                stats.dropped_full += 1
            except _NOT_AN_ADDRESS:
                stats.dropped_failed += 1
                if _is_group(host):
                    self._renew_group_interface()

    def _renew_group_interface(self) -> None:
        """Select the multicast interface again, since this machine's address may have changed."""
        now = time.monotonic()
        if now >= self._renew_at:
            self._renew_at = now + self._network.interfaces_kept_us / SECOND
            with suppress(ConfigError):
                set_multicast_interface(self._socket, self._address[0], self._network)

    def _send_from(self, source: Ancillary, data: bytes, address: Address) -> None:
        try:
            self._socket.sendmsg((data,), source, 0, address)
        except BlockingIOError:
            raise
        except OSError:
            # The machine may have lost this source address. The peer's next datagram updates it.
            assert self._sources is not None
            self._sources.by_peer.pop(address, None)
            self._socket.sendto(data, address)

    async def receive(self) -> list[Datagram]:
        """See `Transport.receive`. Raises anyio.ClosedResourceError after `aclose`."""
        batch = await self._reader.next()
        self.stats.received += len(batch)
        return batch

    def _drain(self) -> list[Datagram]:
        # For large datagrams, reading into one buffer and copying the data out costs a tenth as
        # much as recvfrom(), which allocates the maximum size each time and then shrinks it.
        batch: list[Datagram] = []
        for _ in range(_BATCH):
            try:
                size, address = self._socket.recvfrom_into(self._buffer)
            except BlockingIOError:
                break
            except OSError:
                continue  # This ICMP error was for an earlier send, and is now cleared.
            batch.append((bytes(self._view[:size]), address))
        return batch

    def _drain_with_pktinfo(self) -> list[Datagram]:
        """Like `_drain`, but also record the local address at which each datagram arrived.

        This adds about a microsecond to each receive and to each reply.
        """
        assert self._sources is not None
        batch: list[Datagram] = []
        for _ in range(_BATCH):
            try:
                size, ancillary, _, address = self._socket.recvmsg_into(
                    (self._buffer,), ANCILLARY_BYTES
                )
            except BlockingIOError:
                break
            except OSError:
                continue
            self._sources.note(address, ancillary)
            batch.append((bytes(self._view[:size]), address))
        return batch

    async def probe(self, address: Address) -> bool:
        """Return True if the host responds with the ICMP error "port unreachable".

        Return False if the host does not respond. The call takes at most `probe_tries *
        probe_wait_us`.
        """
        try:
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as connected:
                connected.setblocking(False)
                socket.inet_pton(socket.AF_INET, address[0])
                connected.connect(address)
                for _ in range(self._network.probe_tries):
                    connected.send(_PROBE)
                    with anyio.move_on_after(self._network.probe_wait_us / SECOND):
                        await anyio.wait_readable(connected)
                        connected.recv(1)
                        return False
        except (ConnectionRefusedError, ConnectionResetError):  # Windows raises the latter.
            return True
        except _NOT_AN_ADDRESS:
            return False
        return False

    def join_group(self, group: Address) -> GroupSocket:
        """See `GroupTransport.join_group`."""
        joined = join(group, self._address, self._network)
        self._groups.append(joined)
        return joined

    async def aclose(self) -> None:
        for group in self._groups:
            group.close()
        if not self._closed:
            self._closed = True
            self._reader.close()
            self._socket.close()
        await anyio.lowlevel.checkpoint()


async def open_udp(context: TransportContext) -> UdpTransport:
    """Open a UDP transport. This function is a `TransportFactory`.

    Without an explicit port, a server binds the default port, or any free port if that is in use. A
    client binds any free port.

    Raises:
        ConfigError: The host or an explicitly requested port cannot be bound.
    """
    network = context.network
    host = (await resolve(network.host, network.port))[0][0]
    bound = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    try:
        bound.setblocking(False)
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        network = fit_datagrams(network, bound)
        _set_buffers(bound, network.receive_buffer_bytes)
        _bind(bound, host, context)
        set_multicast_interface(bound, host, network)
    except BaseException:
        bound.close()
        raise
    return UdpTransport(bound, network)


def _is_group(host: object) -> bool:
    try:
        return IPv4Address(host).is_multicast
    except ValueError:
        return False


def _bind(bound: socket.socket, host: str, context: TransportContext) -> None:
    network = context.network
    port = network.port if context.server or network.port_explicit else 0
    try:
        bound.bind((host, port))
    except OSError as error:
        if error.errno == errno.EADDRINUSE and not network.port_explicit:
            bound.bind((host, 0))
            return
        raise ConfigError(_explain(host, port, error)) from error


def _explain(host: str, port: int, error: OSError) -> str:
    if error.errno == errno.EADDRINUSE:
        return (
            f"port {port}/udp of {host} is in use: stop the program that uses it, choose another "
            "port, or omit the port to get a free one"
        )
    if error.errno == errno.EADDRNOTAVAIL:
        return f"this machine has no address {host}: use one of its addresses, or 0.0.0.0 for all"
    return f"cannot bind {host}:{port}/udp: {error.strerror or error}"


def _set_buffers(bound: socket.socket, size_bytes: int) -> None:
    """Enlarge the socket buffers as far as permitted. Failing to do so is not an error."""
    for forced, plain in (
        (_SO_RCVBUFFORCE, socket.SO_RCVBUF),
        (_SO_SNDBUFFORCE, socket.SO_SNDBUF),
    ):
        if sys.platform == "linux":
            with suppress(OSError):  # Only a privileged process may exceed the system's limit.
                bound.setsockopt(socket.SOL_SOCKET, forced, size_bytes)
                continue
        request_buffer(bound, plain, size_bytes)
