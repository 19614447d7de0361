"""The sockets of the TCP transport: listening, connecting and probing."""

import errno
import os
import socket
import sys
from contextlib import ExitStack, suppress
from ipaddress import ip_address

import anyio
import anyio.lowlevel

from distinv._util.disk.descriptors import close_in_forked_child
from distinv.transport.api import Address
from distinv.transport.sockets import (
    NOT_AN_ADDRESS,
    family_of,
    open_socket,
    prefer_stable_source,
    to_sockaddr,
)

_BACKLOG = 1_024


def listen(host: str, port: int, *, dual_stack: bool) -> list[socket.socket]:
    """Return the non-blocking sockets that listen on the address. Raises OSError."""
    listeners = [_listen(host, port, dual_stack)]
    if dual_stack and host == "127.0.0.1":
        with suppress(OSError):  # The system may lack IPv6.
            listeners.append(_listen("::1", listeners[0].getsockname()[1], dual_stack))
    return listeners


def _listen(host: str, port: int, dual_stack: bool) -> socket.socket:
    with ExitStack() as on_error:
        listener = open_socket(host, socket.SOCK_STREAM, dual_stack=dual_stack)
        on_error.enter_context(listener)
        close_in_forked_child(listener)
        listener.setblocking(False)
        _allow_restart(listener)
        listener.bind(to_sockaddr(listener, (host, port)))
        listener.listen(_BACKLOG)
        on_error.pop_all()
    return listener


def is_unicast(address: Address) -> bool:
    """Return whether the address is numeric and could belong to a server."""
    try:
        host = ip_address(address[0])
    except ValueError:
        return False
    return 0 < address[1] <= 65_535 and not host.is_multicast


async def connect(address: Address, own_host: str) -> socket.socket:
    """Connect to a numeric address from `own_host`. Raises one of `NOT_AN_ADDRESS`."""
    own, family = ip_address(own_host), family_of(address[0])
    everywhere = own.is_unspecified
    if own.is_loopback and family != family_of(own_host):
        own_host = "::1" if family == socket.AF_INET6 else "127.0.0.1"
    with ExitStack() as on_error:
        opened = open_socket(address[0] if everywhere else own_host, socket.SOCK_STREAM)
        on_error.enter_context(opened)
        opened.setblocking(False)
        prefer_stable_source(opened)
        if not everywhere:
            opened.bind(to_sockaddr(opened, (own_host, 0)))
        _allow_restart(opened)  # A stopped server may own the port that this socket is given.
        with suppress(BlockingIOError):
            opened.connect(to_sockaddr(opened, address))
        await anyio.wait_writable(opened)
        if code := opened.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))
        if opened.getsockname() == opened.getpeername():
            # A socket that happens to get the closed port as its own connects to itself.
            raise OSError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))
        on_error.pop_all()
    return opened


async def connect_persistently(
    address: Address, own_host: str, *, retry_s: float, timeout_s: float
) -> socket.socket | None:
    """Connect, or return None after an error or the timeout.

    The kernel repeats a lost request only after a second or more. While the first attempt waits, in
    case the path is merely slow, a second one therefore starts afresh every `retry_s`.
    """
    found: list[socket.socket] = []

    async def attempt() -> None:
        with suppress(*NOT_AN_ADDRESS):
            found.append(await connect(address, own_host))
        tasks.cancel_scope.cancel()

    try:
        async with anyio.create_task_group() as tasks:
            tasks.cancel_scope.deadline = anyio.current_time() + timeout_s
            tasks.start_soon(attempt)
            await anyio.sleep(retry_s)
            while True:
                with anyio.move_on_after(retry_s):
                    await attempt()
                await anyio.lowlevel.checkpoint()
        return found.pop(0) if found else None
    finally:
        for spare in found:
            spare.close()


def descriptors_max() -> int:
    """Return the number of files that this process may open."""
    if sys.platform == "win32":
        return sys.maxsize
    import resource

    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    return sys.maxsize if limit == resource.RLIM_INFINITY else limit


def _allow_restart(opened: socket.socket) -> None:
    """Let a server bind this socket's port while old connections linger in the kernel."""
    if sys.platform != "win32":  # Windows allows this anyway, and the option would share the port.
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
