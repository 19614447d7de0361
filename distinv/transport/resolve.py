"""Resolve host names up front, so that sending never blocks on DNS."""

import socket
from collections.abc import Iterable, Sequence
from ipaddress import ip_address

import anyio

from distinv._util.concurrency.own_thread import run_in_own_thread
from distinv._util.concurrency.threads import native_getaddrinfo
from distinv._util.hosts import format_address, host_rank
from distinv.errors import ConfigError
from distinv.transport.api import Address
from distinv.transport.interfaces import interface_index, ipv6_interfaces
from distinv.transport.sockets import canonical_host, family_of, from_sockaddr

CLIENT_PATIENCE_S = 0.15
"""The time that opening a client waits for a lookup. Slower ones are repeated in the background."""


class NameNotFound(ConfigError):
    """A host name has no address at the moment, but may get one later."""


def check_address(host: str, port: int) -> None:
    """Raise ConfigError if the host or port can never be valid."""
    if not 0 <= port <= 65_535:
        raise ConfigError(
            f"{format_address((host, port))} is not an address: the port must be between 0 and "
            "65535"
        )
    try:
        host.encode("idna")
    except UnicodeError as error:
        raise ConfigError(f"cannot find an address of {host!r}: invalid host name") from error


def check_zone(host: str) -> None:
    """Raise ConfigError if the host has a zone that is not an interface of this machine."""
    zone = host.partition("%")[2]
    try:
        if zone and ":" in host:
            socket.if_indextoname(interface_index(zone))
    except OSError, ValueError:
        raise ConfigError(
            f"cannot use {host!r}: this machine has no interface {zone!r}. After the %, name the "
            "interface of this machine that leads to the address"
        ) from None


async def resolve(host: str, port: int) -> tuple[Address, ...]:
    """Return all addresses of `host`: IPv4 before IPv6, and otherwise in the resolver's order.

    Raises NameNotFound if there are none, and ConfigError if `check_address` fails.
    """
    check_address(host, port)
    if is_ip_address(host):
        return ((canonical_host(host), port),)
    try:
        found = await look_up_host(host)
    except OSError as error:
        raise NameNotFound(
            f"cannot find an address of {host!r}: check the name, or use an IP address"
        ) from error
    return tuple((number, port) for number in sorted(found, key=host_rank))


async def resolve_all(
    servers: Iterable[Address], timeout_s: float = float("inf"), *, need_one: bool = False
) -> dict[Address, tuple[Address, ...] | NameNotFound]:
    """Resolve several servers concurrently, omitting those that do not resolve within the timeout.

    With `need_one`, keep waiting past the timeout until one address is found. Raises ConfigError if
    `check_address` fails.
    """
    results: dict[Address, tuple[Address, ...] | NameNotFound] = {}
    names = []
    for server in servers:
        check_address(*server)
        if is_ip_address(server[0]):
            results[server] = ((canonical_host(server[0]), server[1]),)
        else:
            names.append(server)
    end = anyio.current_time() + timeout_s

    async def resolve_one(server: Address, scope: anyio.CancelScope) -> None:
        try:
            results[server] = await resolve(*server)
        except NameNotFound as problem:
            results[server] = problem
        else:
            scope.deadline = end

    async with anyio.create_task_group() as group:
        if results or not need_one:
            group.cancel_scope.deadline = end
        for server in names:
            group.start_soon(resolve_one, server, group.cancel_scope)
    return results


async def look_up_host(name: str) -> list[str]:
    """Return each address of a name once, in the resolver's order. Raises OSError."""
    return list(dict.fromkeys(await _lookup(name)))


async def _lookup(name: str) -> list[str]:
    """Return the addresses of a host name, without IPv6 if this machine has none. Raises OSError.

    The lookup runs in a daemon thread, so it delays neither cancellation nor program exit. It can
    take ten seconds or more to fail when no name server responds.
    """
    # Under gevent, lookups bypass the client's hub if they can, so that it ends with the client.
    # A hub for each lookup is no alternative: it aborts the process if descriptors run out.
    native = native_getaddrinfo()
    getaddrinfo = native or socket.getaddrinfo

    def look_up() -> list[str]:
        family = socket.AF_UNSPEC if ipv6_interfaces() else socket.AF_INET
        entries = getaddrinfo(name, None, family, socket.SOCK_DGRAM)
        return [from_sockaddr(entry[4])[0] for entry in entries]

    return await run_in_own_thread(look_up, f"resolve {name}", native=native is not None)


def is_ip_address(host: str) -> bool:
    """Return whether `host` is a numeric IP address. An IPv6 address may have a zone."""
    try:
        socket.inet_pton(family_of(host), host.partition("%")[0] if ":" in host else host)
    except OSError, ValueError:
        return False
    return not host.endswith("%")


def is_loopback(host: str) -> bool:
    """Return whether `host` is a numeric loopback address."""
    return is_ip_address(host) and ip_address(canonical_host(host).partition("%")[0]).is_loopback


def is_this_machine(found: Sequence[Address]) -> bool:
    """Return whether the addresses of a name are loopback addresses.

    Only the preferred family counts, because some systems add fe80::1 to `localhost`.
    """
    best = min((host_rank(host) for host, _ in found), default=0)
    return all(is_loopback(host) for host, _ in found if host_rank(host) == best)
