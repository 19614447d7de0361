"""Checks that `distinv doctor` runs on the local machine."""

from __future__ import annotations

import socket
import sys
from collections.abc import Sequence
from ipaddress import IPv4Address
from pathlib import Path

from distinv.cli.diagnosis import Finding, bad, note
from distinv.discovery.reach import reachability_problem
from distinv.transport.api import Address
from distinv.transport.resolve import NameNotFound, resolve

SOCKETS = Path("/proc/net/udp")
"""Linux's list of all UDP sockets; see `proc(5)`."""


def check_machine(port: int, *, local_only: bool) -> list[Finding]:
    """Report a missing IPv4 network, and sockets bound to an address the machine has lost.

    `port` is the port that servers use. With `local_only`, a missing network is not reported.
    """
    no_address = "" if local_only else reachability_problem("0.0.0.0")
    found = [bad(no_address)] if no_address else []
    for host, at in _bound_sockets():
        address = IPv4Address(host)
        if int(address) and not address.is_multicast and reachability_problem(host):
            finding = bad if at == port else note
            found.append(
                finding(
                    f"a program is bound to {host}:{at}/udp, but this machine no longer has that "
                    "address, so the program is unreachable. If the program is a distinv "
                    "server, give the machine a static address or start the server without "
                    "--bind"
                )
            )
    return found


async def names_not_found(servers: Sequence[Address]) -> list[Finding]:
    """Report the server host names that cannot be resolved."""
    found: dict[str, None] = {}
    for host, port in servers:
        try:
            await resolve(host, port)
        except NameNotFound:
            found[host] = None
    return [bad(f"cannot resolve {host!r} to an IPv4 address; check the name") for host in found]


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
