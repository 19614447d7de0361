"""Parsing of user-supplied addresses, and selection of the address to bind."""

import errno
import re
from collections.abc import Iterable, Sequence
from hashlib import blake2b
from ipaddress import ip_address

from attrs import evolve, frozen

from distinv._util.hosts import format_address, is_link_local
from distinv._util.setting_checks import checked_list, checked_port
from distinv.config import Network
from distinv.errors import ConfigError
from distinv.transport.api import Address
from distinv.transport.interfaces import ipv4_interfaces, ipv6_interfaces, ipv6_zones
from distinv.transport.resolve import (
    NameNotFound,
    check_zone,
    is_ip_address,
    is_loopback,
    is_this_machine,
    resolve,
    resolve_all,
)
from distinv.transport.sockets import can_bind, canonical_host

EVERYWHERE = "0.0.0.0"
_ADDRESS = re.compile(r"(?:\[(?P<ipv6>[^]]*:[^]]*)]|(?P<host>[^][:]*))(?::(?P<port>[0-9]{1,5}))?")
_IPV4_PUBLISHED_MAX = 3
"""Number of IPv4 addresses before the first IPv6 address. A shared log keeps four addresses."""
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


def ipv6_host_of(host: str, network: Network) -> str:
    """Return the IPv6 host on which a process bound to `host` listens, or "" if there is none."""
    if ":" in host:
        return host
    return {EVERYWHERE: "::", "127.0.0.1": "::1"}.get(host, "") if network.dual_stack else ""


def own_addresses(bound: Address, network: Network) -> list[Address]:
    """Return the addresses at which others may reach a server, the most useful first."""
    host, port = bound
    if host not in (EVERYWHERE, "::"):
        return [(host.partition("%")[0], port)]
    ipv4 = _ipv4_hosts()
    ipv6 = [each.host for each in ipv6_interfaces() if each.host != "::1"]
    if not ipv6_host_of(host, network):
        ipv6 = []
    routable = [each for each in ipv6 if not is_link_local(each)]
    hosts = [*ipv4[:_IPV4_PUBLISHED_MAX], *routable[:1], *ipv4[_IPV4_PUBLISHED_MAX:], *routable[1:]]
    return [(each, port) for each in hosts or ipv6 or ["127.0.0.1"]]


def group_of(
    cluster_name: str, key: bytes | None, network: Network, host: str = "127.0.0.1"
) -> Address:
    """Return the address of the cluster's multicast group, derived from its name and key.

    A collision is harmless, because clusters reject each other's datagrams. The address has local
    scope, so routers do not forward its traffic to other sites (RFC 2365, RFC 4291). It is an IPv6
    address if a server bound to `host` has no other way to reach the network.
    """
    digest = blake2b(cluster_name.encode(), key=key or b"", person=b"distinv group").digest()
    if network.group_interface:
        ipv6 = ":" in network.group_interface
    elif ipv6_host_of(host, network) == "::":
        ipv6 = not _ipv4_hosts() and bool(ipv6_zones())
    else:
        ipv6 = ":" in host
    derived = f"ff15::4745:{digest[:2].hex()}" if ipv6 else f"239.255.{digest[0]}.{digest[1]}"
    return (canonical_host(network.group_host or derived), network.group_port)


def _ipv4_hosts() -> list[str]:
    return [str(each.ip) for each in ipv4_interfaces() if not each.ip.is_loopback]


def split_address(text: str) -> tuple[str, int | None]:
    """Return the host and the port, if any, of "HOST:PORT", "HOST" or ":PORT".

    An IPv6 host needs brackets if a port follows. Raises ConfigError.
    """
    given = text.strip()
    # "::1:4747" is a valid IPv6 address, but nobody has it: the brackets were forgotten.
    has_port = given.rpartition(":")[0] == "::1" or ":" in given.partition("%")[2]
    if ":" in given and is_ip_address(given) and not has_port:
        return (canonical_host(given), None)
    found = _ADDRESS.fullmatch(given)
    if (
        found is None
        or int(found["port"] or 0) > 65_535
        or (found["ipv6"] and not is_ip_address(found["ipv6"]))
    ):
        raise ConfigError(
            f"{text!r} is not an address: expected HOST:PORT, such as 10.0.0.5:4747 or "
            "[fd00::5]:4747"
        )
    host = canonical_host(found["ipv6"] or found["host"])
    return (host, int(found["port"]) if found["port"] else None)


def parse_address(text: str, default_host: str, default_port: int) -> Address:
    """Like `split_address`, with defaults for the missing parts. Raises ConfigError."""
    host, port = split_address(text)
    return (host or default_host, default_port if port is None else port)


def parse_addresses(servers: Iterable[str | Address], network: Network) -> tuple[Address, ...]:
    """Parse server addresses, given as strings or (host, port) pairs. Raises ConfigError.

    Empty strings are skipped, because splitting an empty setting or a trailing comma produces them.
    """
    if isinstance(servers, str):
        servers = servers.split(",")
    addresses = []
    for server in checked_list("servers", servers):
        if not isinstance(server, str):
            addresses.append(_parse_pair(server))
        elif server.strip():
            addresses.append(parse_address(server, network.host, network.port))
    return tuple(addresses)


def _parse_pair(server: Address) -> Address:
    problem = f'each of servers must be "HOST:PORT" or a (host, port) pair, not {server!r:.60}'
    if isinstance(server, bytes):
        raise ConfigError(problem)
    try:
        host, port = server[0], server[1]
    except TypeError, LookupError:
        raise ConfigError(problem) from None
    return canonical_host(str(host).strip("[]")), checked_port("a port in servers", port)


async def choose_binding(
    network: Network,
    *,
    bind: str | None,
    has_key: bool,
    insecure: bool,
    servers: Sequence[Address],
    advertise: str | None = None,
    patience_s: float = _TIMEOUT_S,
) -> Binding:
    """Choose the address to bind. Without a key or `insecure`, only loopback is allowed.

    Raises ConfigError if the arguments require another address, or if a name cannot be resolved.
    """
    allow_remote = has_key or insecure
    if allow_remote and network.host == Network().host:
        network = evolve(network, host=EVERYWHERE)
    if bind is not None:
        named, port = split_address(bind)
        network = evolve(
            network,
            host=named or network.host,
            port=network.port if port is None else port,
            port_explicit=port is not None,
            dual_stack=network.dual_stack and not is_ip_address(named),
        )
    host = await host_to_bind(network)
    if not allow_remote and not is_loopback(host):
        raise ConfigError(
            f"{network.host} can be reached from other machines, but there is no cluster key: "
            "create one with `distinv keygen` and give it to every server and client, or pass "
            "--insecure (insecure=True) to let anyone change the stock"
        )
    if is_loopback(host):
        await _check_reachable(servers, host, patience_s)
    advertised = None
    if advertise is not None:
        advertised = await _advertised(advertise, host, allow_remote=allow_remote)
    if advertised is not None and advertised[1]:
        network = evolve(network, port_explicit=True)  # Clients are given only this port.
    return Binding(
        evolve(network, host=host), loopback_only=not allow_remote, advertised=advertised
    )


async def host_to_bind(network: Network) -> str:
    """Resolve `network.host`, preferring an address that this machine has. Raises ConfigError."""
    check_zone(network.host)
    hosts = [host for host, _ in await resolve(network.host, network.port)]
    return next(filter(can_bind, hosts), hosts[0]) if len(hosts) > 1 else hosts[0]


def explain_bind_error(host: str, port: int, medium: str, error: OSError) -> str:
    """Return the message for a "udp" or "tcp" socket that could not be bound."""
    if error.errno == errno.EADDRINUSE:
        return (
            f"port {port}/{medium} of {host} is in use: stop the program that uses it, choose "
            "another port, or omit the port to get a free one. A worker that was forked while a "
            "server was running keeps that server's port"
        )
    if ":" in host and not ipv6_interfaces():
        return f"cannot bind {host}, because this machine has no IPv6: use an IPv4 address"
    if error.errno == errno.EINVAL and is_link_local(host):
        return f"the link-local address {host} needs its interface, as in [{host}%eth0]:{port}"
    if error.errno == errno.EADDRNOTAVAIL:
        everywhere = "::" if ":" in host else EVERYWHERE
        return (
            f"this machine has no address {host}: use one of its addresses, or {everywhere} for all"
        )
    return f"cannot bind {format_address((host, port))}/{medium}: {error.strerror or error}"


async def _advertised(text: str, bound: str, *, allow_remote: bool) -> Address:
    host, port = parse_address(text, EVERYWHERE, 0)
    hosts = [each.partition("%")[0] for each, _ in await resolve(host, port)]
    ipv6_only = not _ipv4_hosts() if bound in (EVERYWHERE, "::") else ":" in bound
    host = min(hosts, key=lambda each: (":" in each) != ipv6_only)
    address = ip_address(host)
    if address.is_unspecified or address.is_multicast or (address.is_reserved and ":" not in host):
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


async def _check_reachable(servers: Sequence[Address], host: str, patience_s: float) -> None:
    """Raise ConfigError if a server cannot be reached from the loopback address `host`.

    Unresolved names are ignored here, since discovery reports and retries them.
    """
    for server, found in (await resolve_all(servers, patience_s)).items():
        if not isinstance(found, NameNotFound) and not is_this_machine(found):
            raise ConfigError(
                f"the server {format_address(server)} is on another machine and cannot be reached "
                f"from the loopback address {host}: provide a cluster key (or --insecure), and "
                "do not bind a loopback address"
            )
