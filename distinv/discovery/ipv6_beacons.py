"""The IPv6 part of beacon discovery: multicast on each link, since IPv6 has no broadcast.

The system picks a source address whose scope matches the group's. A beacon to the link-local group
therefore comes from a link-local address, which works on any link. A server that has a routable
address also sends to the site-local group, so that its peers learn an address that is of use to
clients on other links.
"""

import socket

from distinv._util.hosts import is_link_local
from distinv.transport.group_socket import join_ipv6, share_port
from distinv.transport.interfaces import ipv6_interfaces, ipv6_zones
from distinv.transport.sockets import open_ipv6


def ipv6_groups(group: str, host: str, *, server: bool) -> list[str]:
    """Return the groups, with their zones, to which a socket bound to `host` sends beacons."""
    zones = ipv6_zones(host)
    targets = [f"{group}%{zone}" for zone in zones]
    if server and host == "::":
        routable = {each.zone for each in ipv6_interfaces() if not is_link_local(each.host)}
        targets[:0] = [f"{_site_local(group)}%{zone}" for zone in zones if zone in routable]
    return targets


def _site_local(group: str) -> str:
    return f"{group[:3]}5{group[4:]}"  # The fourth digit is the scope (RFC 4291).


def open_ipv6_listener(port: int) -> socket.socket:
    """Open a socket for beacons that shares `port` with the other servers. Raises OSError."""
    shared = open_ipv6(socket.SOCK_DGRAM)
    try:
        share_port(shared)
        shared.bind(("::", port))
    except OSError:
        shared.close()
        raise
    return shared


def join_ipv6_groups(shared: socket.socket, group: str, host: str) -> None:
    """Join the groups on the links of `host`, including new and restored ones."""
    for zone in ipv6_zones(host):
        for each in (group, _site_local(group)):
            join_ipv6(shared, each, zone)
