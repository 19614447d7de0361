"""Addresses as users give them: parsing, and the choice of where to listen."""

from __future__ import annotations

import socket
from collections.abc import Iterable, Sequence
from hashlib import blake2b
from ipaddress import IPv4Address

from attrs import evolve, frozen

from distinv.config import Network
from distinv.errors import ConfigError
from distinv.transport.api import Address
from distinv.transport.resolve import NameNotFound, is_loopback, is_number, resolve, resolve_all

EVERYWHERE = "0.0.0.0"
_PATIENCE_S = 1.0
"""How long names of servers are waited for, to say early what cannot work."""


@frozen
class Binding:
    """Where a server is to be heard."""

    network: Network
    """With the host and port to bind."""
    loopback_only: bool
    advertised: Address | None = None
    """Where clients reach it instead. Port 0 stands for the bound port."""


def group_of(cluster_name: str, key: bytes | None, network: Network) -> Address:
    """The cluster's own multicast group. Two that meet on one address refuse each other's words.

    The address is of the local scope, which no router passes on to other sites (RFC 2365).
    """
    digest = blake2b(cluster_name.encode(), key=key or b"", person=b"distinv group").digest()
    host = f"239.255.{digest[0]}.{digest[1]}"
    return (network.group_host or host, network.group_port)


def parse_address(text: str, default_host: str, default_port: int) -> Address:
    """Read "HOST:PORT", "HOST" or ":PORT", with spaces around it. Raises ConfigError."""
    given = text.strip()
    host, colon, port = given.rpartition(":")
    if not colon:
        host, port = given, str(default_port)
    if given.startswith("[") or is_number(given, socket.AF_INET6):
        raise ConfigError(f"{text!r} is an IPv6 address, and distinv uses IPv4 only: give that one")
    if ":" in host or not (port.isascii() and port.isdigit() and int(port) <= 65_535):
        raise ConfigError(f"{text!r} is not an address: give HOST:PORT, such as 10.0.0.5:4747")
    return (host or default_host, int(port))


def parse_addresses(servers: Iterable[str | Address], network: Network) -> tuple[Address, ...]:
    """The addresses of other servers, as text or as pairs. Raises ConfigError.

    Empty texts are left out: splitting a setting that is empty, or ends in a comma, makes them.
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
    """Where to listen. Without a key, and unless told to be `insecure`, on loopback only.

    Raises ConfigError when that is not what was asked for, or a name has no address.
    """
    free = has_key or insecure
    if bind is not None:
        host, port = parse_address(bind, network.host, network.port)
        network = evolve(network, host=host, port=port, port_explicit=":" in bind)
    elif free and network.host == Network().host:
        network = evolve(network, host=EVERYWHERE)
    host = (await resolve(network.host, network.port))[0][0]
    if not free and not is_loopback(host):
        raise ConfigError(
            f"{network.host} can be reached from other machines, and there is no cluster key: "
            "make one with `distinv keygen` and give it to every server and client, or say "
            "--insecure (insecure=True) and let anybody change the stock"
        )
    if is_loopback(host):
        await _check_reachable(servers, host)
    advertised = None if advertise is None else await _advertised(advertise, free=free)
    if advertised is not None and advertised[1]:
        network = evolve(network, port_explicit=True)  # the published port leads to no other
    return Binding(evolve(network, host=host), loopback_only=not free, advertised=advertised)


async def _advertised(text: str, *, free: bool) -> Address:
    host, port = parse_address(text, EVERYWHERE, 0)
    host = (await resolve(host, port))[0][0]
    address = IPv4Address(host)
    if address.is_unspecified or address.is_multicast or address.is_reserved:
        raise ConfigError(
            f"cannot advertise {text!r}: give the HOST or HOST:PORT at which clients reach this "
            "server, such as 10.0.0.5:4747"
        )
    if not free and not is_loopback(host):
        raise ConfigError(
            f"cannot advertise {text!r}: without a cluster key this server listens on loopback "
            "only. Give it a key, or say --insecure (insecure=True)"
        )
    return host, port


async def _check_reachable(servers: Sequence[Address], host: str) -> None:
    """Names that are not found are told by the discovery, and looked up again."""
    for (server_host, port), found in (await resolve_all(servers, _PATIENCE_S)).items():
        if not isinstance(found, NameNotFound) and not all(is_loopback(each) for each, _ in found):
            raise ConfigError(
                f"the server {server_host}:{port} is on another machine, and this one is "
                f"bound to {host}: give a cluster key (or --insecure), and no loopback "
                "address to bind"
            )
