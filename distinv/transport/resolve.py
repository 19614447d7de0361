"""Resolve host names up front, so that sending never blocks on DNS."""

from __future__ import annotations

import socket
from collections.abc import Iterable
from ipaddress import IPv4Address
from threading import Thread

import anyio

from distinv.errors import ConfigError
from distinv.transport.api import Address


class NameNotFound(ConfigError):
    """A host name has no IPv4 address at the moment, but may get one later."""


def check_address(host: str, port: int) -> None:
    """Raise ConfigError if the host or port can never be valid."""
    if not 0 <= port <= 65_535:
        raise ConfigError(f"{host}:{port} is not an address: the port must be between 0 and 65535")
    if is_ip_address(host, socket.AF_INET6):
        raise ConfigError(f"cannot find an IPv4 address of {host!r}: distinv does not use IPv6")
    try:
        host.encode("idna")
    except UnicodeError as error:
        raise ConfigError(f"cannot find an IPv4 address of {host!r}: invalid host name") from error


async def resolve(host: str, port: int) -> tuple[Address, ...]:
    """Return all IPv4 addresses of `host`, in the resolver's order.

    Raises NameNotFound if there are none, and ConfigError if `check_address` fails.
    """
    check_address(host, port)
    if is_ip_address(host):
        return ((host, port),)
    try:
        found = await _lookup(host)
    except OSError as error:
        raise NameNotFound(
            f"cannot find an IPv4 address of {host!r}: check the name, or use an IP address"
        ) from error
    return tuple((number, port) for number in dict.fromkeys(found))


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
            results[server] = (server,)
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


async def _lookup(name: str) -> list[str]:
    """Return the IPv4 addresses of a host name. Raises OSError.

    The lookup runs in a daemon thread, so it delays neither cancellation nor program exit. It can
    take ten seconds or more to fail when no name server responds.
    """
    results: list[list[str] | OSError] = []
    here, there = socket.socketpair()

    def run() -> None:
        with there:  # Closing this socket wakes the waiting task.
            try:
                entries = socket.getaddrinfo(name, None, socket.AF_INET, socket.SOCK_DGRAM)
            except OSError as error:
                results.append(error)
            else:
                results.append([str(entry[4][0]) for entry in entries])

    with here:
        Thread(target=run, name=f"resolve {name}", daemon=True).start()
        await anyio.wait_readable(here)
    (result,) = results
    if isinstance(result, OSError):
        raise result
    return result


def is_ip_address(host: str, family: int = socket.AF_INET) -> bool:
    """Return whether `host` is a numeric IP address."""
    try:
        socket.inet_pton(family, host)
    except OSError:
        return False
    return True


def is_loopback(host: str) -> bool:
    """Return whether a numeric IPv4 address is a loopback address."""
    return IPv4Address(host).is_loopback
