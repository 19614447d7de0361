"""Parsing of user-supplied addresses, and selection of the address to bind."""

from __future__ import annotations

import socket
from collections.abc import Iterable, Sequence
from hashlib import blake2b
from ipaddress import IPv4Address

from attrs import evolve, frozen

from distinv.config import Network
from distinv.errors import ConfigError
from distinv.transport.api import Address
from distinv.transport.resolve import NameNotFound, is_ip_address, is_loopback, resolve, resolve_all

EVERYWHERE = "0.0.0.0"
_TIMEOUT_S = 1.0
"""Timeout for DNS lookups during the startup check of the server addresses."""


@frozen
class Binding:
    """The addresses that a server binds and advertises."""

    network: Network
    """The network settings, with the host and port to bind."""
    loopback_only: bool
    advertised: Address | None = None
    """The address that clients should use instead of the bound one. Port 0 means the bound port."""


def group_of(cluster_name: str, key: bytes | None, network: Network) -> Address:
    """Return the address of the cluster's multicast group, derived from its name and key.

    A collision is harmless, because clusters reject each other's datagrams. The address has local
    scope, so routers do not forward its traffic to other sites (RFC 2365).
    """
    digest = blake2b(cluster_name.encode(), key=key or b"", person=b"distinv group").digest()
    host = f"239.255.{digest[0]}.{digest[1]}"
    return (network.group_host or host, network.group_port)


def parse_address(text: str, default_host: str, default_port: int) -> Address:
    """Parse "HOST:PORT", "HOST" or ":PORT", ignoring surrounding spaces. Raises ConfigError."""
    given = text.strip()
    host, colon, port = given.rpartition(":")
    if not colon:
        host, port = given, str(default_port)
    if given.startswith("[") or is_ip_address(given, socket.AF_INET6):
        raise ConfigError(
            f"{text!r} is an IPv6 address, but distinv uses IPv4 only: specify an IPv4 address"
        )
    if ":" in host or not (port.isascii() and port.isdigit() and int(port) <= 65_535):
        raise ConfigError(f"{text!r} is not an address: expected HOST:PORT, such as 10.0.0.5:4747")
    return (host or default_host, int(port))


def parse_addresses(servers: Iterable[str | Address], network: Network) -> tuple[Address, ...]:
    """Parse server addresses, given as strings or (host, port) pairs. Raises ConfigError.

    Empty strings are skipped, because splitting an empty setting or a trailing comma produces them.
    """
    if isinstance(servers, str):
        servers = servers.split(",")
    return tuple(
        parse_address(server, network.host, network.port)
        if isinstance(server, str)
        else (str(server[0]), int(server[1]))
        for server in servers
        if not isinstance(server, str) or server.strip()
    )


async def choose_binding(
    network: Network,
    *,
    bind: str | None,
    has_key: bool,
    insecure: bool,
    servers: Sequence[Address],
    advertise: str | None = None,
) -> Binding:
    """Choose the address to bind. Without a key or `insecure`, only loopback is allowed.

    Raises ConfigError if the arguments require another address, or if a name cannot be resolved.
    """
    allow_remote = has_key or insecure
    if bind is not None:
        host, port = parse_address(bind, network.host, network.port)
        network = evolve(network, host=host, port=port, port_explicit=":" in bind)
    elif allow_remote and network.host == Network().host:
        network = evolve(network, host=EVERYWHERE)
    host = (await resolve(network.host, network.port))[0][0]
    if not allow_remote and not is_loopback(host):
        raise ConfigError(
            f"{network.host} can be reached from other machines, but there is no cluster key: "
            "create one with `distinv keygen` and give it to every server and client, or pass "
            "--insecure (insecure=True) to let anyone change the stock"
        )
    if is_loopback(host):
        await _check_reachable(servers, host)
    advertised = (
        None if advertise is None else await _advertised(advertise, allow_remote=allow_remote)
    )
    if advertised is not None and advertised[1]:
        network = evolve(network, port_explicit=True)  # Clients are given only this port.
    return Binding(
        evolve(network, host=host), loopback_only=not allow_remote, advertised=advertised
    )


async def _advertised(text: str, *, allow_remote: bool) -> Address:
    host, port = parse_address(text, EVERYWHERE, 0)
    host = (await resolve(host, port))[0][0]
    address = IPv4Address(host)
    if address.is_unspecified or address.is_multicast or address.is_reserved:
        raise ConfigError(
            f"cannot advertise {text!r}: expected the HOST or HOST:PORT at which clients reach "
            "this server, such as 10.0.0.5:4747"
        )
    if not allow_remote and not is_loopback(host):
        raise ConfigError(
            f"cannot advertise {text!r}: without a cluster key this server listens on loopback "
            "only. Provide a key, or pass --insecure (insecure=True)"
        )
    return host, port


async def _check_reachable(servers: Sequence[Address], host: str) -> None:
    """Raise ConfigError if a server cannot be reached from the loopback address `host`.

    Unresolved names are ignored here, since discovery reports and retries them.
    """
    for (server_host, port), found in (await resolve_all(servers, _TIMEOUT_S)).items():
        if not isinstance(found, NameNotFound) and not all(is_loopback(each) for each, _ in found):
            raise ConfigError(
                f"the server {server_host}:{port} is on another machine and cannot be reached "
                f"from the loopback address {host}: provide a cluster key (or --insecure), and "
                "do not bind a loopback address"
            )
