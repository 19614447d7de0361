"""The UDP transport, built on plain non-blocking sockets that are drained in batches.

anyio's UDP socket buffers only a hundred datagrams and silently drops the oldest. Here the only
queue is the kernel's buffer, which is large and counts its drops. This module never inspects a
datagram's content.
"""

import errno
import logging
import socket
import sys
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack, suppress
from ipaddress import IPv4Address
from itertools import repeat

import anyio
import anyio.lowlevel
from attrs import define

from distinv._util.concurrency.eventloop import SocketReader
from distinv._util.disk.descriptors import close_in_forked_child
from distinv._util.hosts import format_address
from distinv.config import SECOND, Network
from distinv.errors import ConfigError
from distinv.transport.addresses import EVERYWHERE, explain_bind_error, host_to_bind, ipv6_host_of
from distinv.transport.api import PORT_PROBE, Address, Datagram, TransportContext
from distinv.transport.buffers import Receiver, fit_datagrams, request_buffer
from distinv.transport.group_socket import GroupSocket, join, set_multicast_interface
from distinv.transport.ipv6_socket import Ipv6Socket
from distinv.transport.lent_socket import reraise_alarm
from distinv.transport.reply_source import reply_sources
from distinv.transport.resolve import is_loopback
from distinv.transport.sockets import (
    NOT_AN_ADDRESS,
    family_of,
    from_sockaddr,
    open_ipv6,
    prefer_stable_source,
    to_sockaddr,
)

LOGGER = logging.getLogger("distinv.transport")

_SO_SNDBUFFORCE = 32
_SO_RCVBUFFORCE = 33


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
    """A transport on a bound, non-blocking UDP socket. Create it with `open_udp`.

    `second` is a socket of the other family, for a transport that uses both IPv4 and IPv6.
    """

    medium = "udp"

    def __init__(
        self, bound: socket.socket, network: Network, second: socket.socket | None = None
    ) -> None:
        self._network = network
        self._sockets = (bound,) if second is None else (bound, second)
        self._address = from_sockaddr(bound.getsockname())
        ipv4, ipv6 = (second, bound) if ":" in self._address[0] else (bound, second)
        self._socket = ipv4 or bound
        self._family = socket.AF_INET6 if ipv4 is None else socket.AF_INET
        """The family of `_socket`. It is IPv6 only if no IPv4 host is valid as a destination."""
        self._ipv4_address: Address | None = None if ipv4 is None else ipv4.getsockname()
        self._ipv6 = None if ipv6 is None else Ipv6Socket(ipv6, network)
        self._sources = None if ipv4 is None else reply_sources(ipv4)
        self._drain = Receiver(self._socket, self._sources).drain
        reads: list[tuple[socket.socket, Callable[[], list[Datagram]]]] = []
        if ipv4 is not None:
            reads.append((ipv4, self._drain))
        if self._ipv6 is not None:
            reads.append((self._ipv6.socket, self._ipv6.drain))
        self.reader = SocketReader(*reads[0], *reads[1:])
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
        stats, sources = self.stats, self._sources
        for (host, port), data in datagrams:
            try:
                if ":" in host and self._ipv6 is not None:
                    self._ipv6.send((host, port), data)
                else:
                    # Accept only numeric hosts: peers supply addresses, and DNS would block.
                    socket.inet_pton(self._family, host)
                    peer = (host, port)
                    if sources is None or not sources.reply(self._socket, data, peer, peer):
                        self._socket.sendto(data, peer)
                stats.sent += 1
            except BlockingIOError:
                stats.dropped_full += 1
            except NOT_AN_ADDRESS:
                reraise_alarm()
                stats.dropped_failed += 1
                if _is_group(host):
                    self._renew_group_interface()

    def _renew_group_interface(self) -> None:
        """Select the multicast interface again, since this machine's address may have changed."""
        now = time.monotonic()
        if now >= self._renew_at and self._ipv4_address is not None:
            self._renew_at = now + self._network.interfaces_kept_us / SECOND
            with suppress(ConfigError):
                set_multicast_interface(self._socket, self._ipv4_address[0], self._network)

    async def receive(self) -> list[Datagram]:
        """See `Transport.receive`. Raises anyio.ClosedResourceError after `aclose`."""
        batch = await self.reader.next()
        self.stats.received += len(batch)
        return batch

    def lend_line(self, address: Address) -> _LentUdpSocket:
        """See `distinv.transport.lent_socket`."""
        if ":" in address[0] and self._ipv6 is not None:
            return _LentUdpSocket(self, address, self._ipv6.socket.fileno(), self._ipv6.drain)
        return _LentUdpSocket(self, address, self._socket.fileno(), self._drain)

    async def probe(self, address: Address) -> bool:
        """Return True if the host responds with the ICMP error "port unreachable".

        Return False if the host does not respond. The call takes at most `probe_tries *
        probe_wait_us`.
        """
        try:
            with socket.socket(family_of(address[0]), socket.SOCK_DGRAM) as connected:
                connected.setblocking(False)
                prefer_stable_source(connected)
                connected.connect(to_sockaddr(connected, address))
                for _ in range(self._network.probe_tries):
                    connected.send(PORT_PROBE)
                    with anyio.move_on_after(self._network.probe_wait_us / SECOND):
                        await anyio.wait_readable(connected)
                        connected.recv(1)
                        return False
        except ConnectionRefusedError, ConnectionResetError:  # Windows raises the latter.
            return True
        except NOT_AN_ADDRESS:
            return False
        return False

    def join_group(self, group: Address) -> GroupSocket:
        """See `GroupTransport.join_group`."""
        own = self._ipv4_address
        if ":" in group[0]:
            own = None if self._ipv6 is None else self._ipv6.address
        if own is None:
            raise ConfigError(
                f"cannot join the multicast group {format_address(group)}/udp: the server listens "
                f"on {self._address[0]}, which is an address of another IP version"
            )
        joined = join(group, own, self._network)
        self._groups.append(joined)
        return joined

    async def aclose(self) -> None:
        for group in self._groups:
            group.close()
        if not self._closed:
            self._closed = True
            self.reader.close()
            for each in self._sockets:
                each.close()
        await anyio.lowlevel.checkpoint()


@define
class _LentUdpSocket:
    """The `LentSocket` of a UDP transport."""

    transport: UdpTransport
    address: Address
    descriptor: int
    drain: Callable[[int], list[Datagram]]
    needs_loop: bool = False

    def send(self, datagrams: list[bytes]) -> None:
        self.transport.send(zip(repeat(self.address), datagrams))

    def send_elsewhere(self, address: Address, datagram: bytes) -> bool:
        self.transport.send([(address, datagram)])
        return True

    def receive(self, source: Address) -> list[Datagram]:
        batch = self.drain(1)
        self.transport.stats.received += len(batch)
        return batch

    def take_back(self, *, is_damaged: bool) -> None:
        """Do nothing, because an interruption can only lose a datagram."""


async def open_udp(context: TransportContext) -> UdpTransport:
    """Open a UDP transport. This function is a `TransportFactory`.

    Without an explicit port, a server binds the default port, or any free port if that is in use. A
    client binds any free port.

    Raises:
        ConfigError: The host or an explicitly requested port cannot be bound.
    """
    network = context.network
    host = await host_to_bind(network)
    with ExitStack() as on_error:
        try:
            bound = on_error.enter_context(_open(host))
        except OSError as error:
            raise ConfigError(explain_bind_error(host, network.port, "udp", error)) from error
        network = fit_datagrams(network, bound)
        _set_buffers(bound, network.receive_buffer_bytes)
        _bind(bound, host, context)
        second = _open_second(host, bound.getsockname()[1], context)
        if second is not None:
            on_error.enter_context(second)
        if ":" not in host:
            set_multicast_interface(bound, host, network)
        elif second is not None:
            set_multicast_interface(second, EVERYWHERE, network)
        on_error.pop_all()
    if context.server:
        close_in_forked_child(bound)
        if second is not None:
            close_in_forked_child(second)
    return UdpTransport(bound, network, second)


def _open(host: str) -> socket.socket:
    if ":" in host:
        opened = open_ipv6(socket.SOCK_DGRAM)
    else:
        opened = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
    opened.setblocking(False)
    return opened


def _open_second(first: str, port: int, context: TransportContext) -> socket.socket | None:
    """Bind the counterpart of the host `first` in the other family, if the machine has it."""
    host = EVERYWHERE if first == "::" else ipv6_host_of(first, context.network)
    if host in ("", first):
        return None
    with suppress(OSError), ExitStack() as on_error:
        second = on_error.enter_context(_open(host))
        _set_buffers(second, context.network.receive_buffer_bytes)
        try:
            second.bind((host, port))
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            second.bind((host, 0))
            if context.server and port == context.network.port:
                LOGGER.warning(
                    "port %s/udp of %s is in use, so this server listens on %s instead",
                    *(port, host, format_address(second.getsockname())),
                )
        on_error.pop_all()
        return second
    return None


def _is_group(host: object) -> bool:
    try:
        return IPv4Address(host).is_multicast
    except ValueError:
        return False


def _bind(bound: socket.socket, host: str, context: TransportContext) -> None:
    network = context.network
    port = network.port if context.server or network.port_explicit else 0
    try:
        bound.bind(to_sockaddr(bound, (host, port)))
    except OSError as error:
        if error.errno == errno.EADDRINUSE and not network.port_explicit:
            bound.bind(to_sockaddr(bound, (host, 0)))
            return
        raise ConfigError(explain_bind_error(host, port, "udp", error)) from error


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
