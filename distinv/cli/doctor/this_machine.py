"""Checks that `distinv doctor` runs on the local machine."""

import struct
from collections.abc import Sequence
from ipaddress import ip_address
from pathlib import Path

from distinv._util.hosts import format_address, is_link_local
from distinv.cli.doctor.findings import Finding, bad, note
from distinv.discovery.reach import reachability_problem
from distinv.transport.api import Address
from distinv.transport.interfaces import ipv6_interfaces
from distinv.transport.resolve import NameNotFound, resolve
from distinv.transport.sockets import canonical_host

SOCKETS = Path("/proc/net/udp")
"""Linux's list of all IPv4 UDP sockets. The list for IPv6 is `udp6`; see `proc(5)`."""


def check_machine(port: int, *, local_only: bool) -> list[Finding]:
    """Report a missing network, and sockets bound to an address the machine has lost.

    `port` is the port that servers use. With `local_only`, a missing network is not reported.
    """
    found = []
    if not local_only:
        no_network = reachability_problem("0.0.0.0")
        if no_network:
            found.append(bad(no_network))
    for host, bound_port in _bound_sockets():
        address = ip_address(host)
        is_wildcard = int(address) == 0
        if is_wildcard or address.is_multicast or not _is_lost(host):
            continue
        text = (
            f"a program is bound to {format_address((host, bound_port))}/udp, but this machine no "
            "longer has that address, so the program is unreachable. If the program is a "
            "distinv server, give the machine a static address or start the server without --bind"
        )
        # A socket on another port probably belongs to an unrelated program.
        found.append(bad(text) if bound_port == port else note(text))
    return found


async def names_not_found(servers: Sequence[Address]) -> list[Finding]:
    """Report the server host names that cannot be resolved."""
    found: dict[str, None] = {}
    for host, port in servers:
        try:
            await resolve(host, port)
        except NameNotFound:
            found[host] = None
    return [bad(f"cannot resolve {host!r} to an address; check the name") for host in found]


def _is_lost(host: str) -> bool:
    """Return whether this machine no longer has an address."""
    if is_link_local(host):  # The list of sockets omits the zone, which a trial bind would need.
        return all(interface.host != host for interface in ipv6_interfaces())
    return bool(reachability_problem(host))


def _bound_sockets() -> Sequence[Address]:
    """Return the local addresses of all UDP sockets, or none where /proc does not list them."""
    found: dict[Address, None] = {}
    for table in (SOCKETS, SOCKETS.with_name(f"{SOCKETS.name}6")):
        try:
            lines = table.read_text().splitlines()[1:]
        except OSError:
            continue
        for line in lines:
            digits, _, port = line.split()[1].partition(":")
            # The address is written as 32-bit words in hex, in the byte order of this machine.
            words = [int(digits[start : start + 8], 16) for start in range(0, len(digits), 8)]
            host = ip_address(struct.pack(f"={len(words)}I", *words))
            found[canonical_host(str(host)), int(port, 16)] = None
    return tuple(sorted(found))
