"""What `distinv doctor` finds on the machine on which it runs."""

from __future__ import annotations

import socket
import sys
from collections.abc import Sequence
from ipaddress import IPv4Address
from pathlib import Path

from distinv.cli.diagnosis import Finding, bad, by_the_way
from distinv.discovery.reach import reachability_problem
from distinv.transport.api import Address
from distinv.transport.resolve import NameNotFound, resolve

SOCKETS = Path("/proc/net/udp")
"""Of all programs, on Linux: see `proc(5)`."""


def look_around(port: int, *, here_only: bool) -> list[Finding]:
    """Why nobody on other machines can be reached, and servers whose address has gone.

    `port`: the one that servers take. `here_only`: other machines are not searched.
    """
    no_address = "" if here_only else reachability_problem("0.0.0.0")
    found = [bad(no_address)] if no_address else []
    for host, at in _bound_sockets():
        address = IPv4Address(host)
        if int(address) and not address.is_multicast and reachability_problem(host):
            finding = bad if at == port else by_the_way
            found.append(
                finding(
                    f"a program on this machine is bound to {host}:{at}/udp, and the machine does "
                    "not have that address any more: nobody reaches it. If it is a distinv server, "
                    "give the machine a fixed address, or start it without --bind"
                )
            )
    return found


async def names_not_found(servers: Sequence[Address]) -> list[Finding]:
    """Of the servers that were given by name."""
    found: dict[str, None] = {}
    for host, port in servers:
        try:
            await resolve(host, port)
        except NameNotFound:
            found[host] = None
    return [
        bad(f"this machine finds no IPv4 address of {host!r}: is the name right?") for host in found
    ]


def _bound_sockets() -> Sequence[Address]:
    try:
        lines = SOCKETS.read_text().splitlines()[1:]
    except OSError:
        return ()
    found: dict[Address, None] = {}
    for line in lines:
        host, _, port = line.split()[1].partition(":")
        number = int(host, 16).to_bytes(4, sys.byteorder)
        found[socket.inet_ntoa(number), int(port, 16)] = None
    return tuple(sorted(found))
