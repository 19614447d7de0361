"""Names become numbers before anything is sent: no datagram waits for a name server."""

from __future__ import annotations

import socket
from collections.abc import Iterable
from ipaddress import IPv4Address
from threading import Thread

import anyio

from distinv.errors import ConfigError
from distinv.transport.api import Address


class NameNotFound(ConfigError):
    """The name has no IPv4 address now; it may have one later."""


def check_address(host: str, port: int) -> None:
    """Raises ConfigError for what can never be the address of anybody."""
    if not 0 <= port <= 65_535:
        raise ConfigError(f"{host}:{port} is not an address: a port is at most 65535")
    if is_number(host, socket.AF_INET6):
        raise ConfigError(f"cannot find an IPv4 address of {host!r}: distinv does not use IPv6")
    try:
        host.encode("idna")
    except UnicodeError as error:
        raise ConfigError(
            f"cannot find an IPv4 address of {host!r}: no machine can have that name"
        ) from error


async def resolve(host: str, port: int) -> tuple[Address, ...]:
    """Every IPv4 address of `host`, in the resolver's order, at least one.

    Raises NameNotFound when there is none now, and ConfigError as `check_address` does.
    """
    check_address(host, port)
    if is_number(host):
        return ((host, port),)
    try:
        found = await _ask(host)
    except OSError as error:
        raise NameNotFound(
            f"cannot find an IPv4 address of {host!r}: check the name, or give the number"
        ) from error
    return tuple((number, port) for number in dict.fromkeys(found))


async def resolve_all(
    servers: Iterable[Address], patience_s: float = float("inf"), *, need_one: bool = False
) -> dict[Address, tuple[Address, ...] | NameNotFound]:
    """What `resolve` says of each, asked at the same time; without those that take longer.

    With `need_one` the first address is waited for, however long that takes. Raises ConfigError as
    `check_address` does.
    """
    answers: dict[Address, tuple[Address, ...] | NameNotFound] = {}
    names = []
    for server in servers:
        check_address(*server)
        if is_number(server[0]):
            answers[server] = (server,)
        else:
            names.append(server)
    end = anyio.current_time() + patience_s

    async def resolve_one(server: Address, scope: anyio.CancelScope) -> None:
        try:
            answers[server] = await resolve(*server)
        except NameNotFound as problem:
            answers[server] = problem
        else:
            scope.deadline = end

    async with anyio.create_task_group() as group:
        if answers or not need_one:
            group.cancel_scope.deadline = end
        for server in names:
            group.start_soon(resolve_one, server, group.cancel_scope)
    return answers


async def _ask(name: str) -> list[str]:
    """The numbers that the system finds for a name. Raises OSError.

    In a thread that nobody waits for, also not at the end of the program: where no name server
    answers, it takes ten seconds or more to say so.
    """
    answers: list[list[str] | OSError] = []
    here, there = socket.socketpair()

    def ask() -> None:
        with there:  # whose end wakes the one who waits
            try:
                entries = socket.getaddrinfo(name, None, socket.AF_INET, socket.SOCK_DGRAM)
            except OSError as error:
                answers.append(error)
            else:
                answers.append([str(entry[4][0]) for entry in entries])

    with here:
        Thread(target=ask, name=f"looks up {name}", daemon=True).start()
        await anyio.wait_readable(here)
    (answer,) = answers
    if isinstance(answer, OSError):
        raise answer
    return answer


def is_number(host: str, family: int = socket.AF_INET) -> bool:
    """Whether the host needs no name server."""
    try:
        socket.inet_pton(family, host)
    except OSError:
        return False
    return True


def is_loopback(host: str) -> bool:
    """Whether a numeric IPv4 host never leaves this machine."""
    return IPv4Address(host).is_loopback
