"""The startup check that a discovery can work with the chosen transport.

Announcements leave through the transport. A discovery that receives them on a socket of its own
hears nothing if the transport uses another medium, and each server would form its own cluster.
"""

import os
import socket
from contextlib import suppress

import anyio

from distinv.discovery.api import Discovery
from distinv.transport.addresses import EVERYWHERE
from distinv.transport.api import Transport
from distinv.transport.sockets import family_of, from_sockaddr, to_sockaddr

_LOOPBACK = {EVERYWHERE: "127.0.0.1", "::": "::1"}
_ROUNDS = 20
_ROUND_S = 0.05
_COPIES = 8
"""Datagrams sent in each round, so that a lossy transport also passes."""


async def medium_problem(discovery: Discovery, transport: Transport) -> str:
    """Return why the two plugins cannot work together and what to do, or an empty string."""
    needed, medium = getattr(discovery, "medium", None), getattr(transport, "medium", None)
    if needed is None or needed == medium:
        return ""
    if medium is None and (needed != "udp" or await _sends_plain_udp(transport)):
        return ""
    found = f"uses {medium}" if medium else "does not send plain udp datagrams"
    return (
        f"the discovery receives announcements over {needed}, but the transport {found}, so no "
        "server would be found: list the servers with --servers (servers=) instead of choosing a "
        "discovery, or use one that looks up addresses, such as --discovery dns:NAME"
    )


async def _sends_plain_udp(transport: Transport) -> bool:
    """Test whether a datagram from the transport arrives unchanged at a local UDP socket."""
    host, token = transport.address[0], os.urandom(8)
    with socket.socket(family_of(host), socket.SOCK_DGRAM) as receiver:
        receiver.setblocking(False)
        try:
            receiver.bind(to_sockaddr(receiver, (_LOOPBACK.get(host, host), 0)))
        except OSError:
            return False  # The transport's address does not belong to this machine.
        arrived = False
        async with anyio.create_task_group() as group:
            group.start_soon(_keep_receiving, transport)
            for _ in range(_ROUNDS):
                with suppress(Exception), anyio.move_on_after(_ROUND_S):
                    transport.send([(from_sockaddr(receiver.getsockname()), token)] * _COPIES)
                    while not arrived:
                        await anyio.wait_readable(receiver)
                        arrived = receiver.recv(len(token) + 1) == token
                if arrived:
                    break
            group.cancel_scope.cancel()
        return arrived


async def _keep_receiving(transport: Transport) -> None:
    """Discard incoming datagrams. Some transports send only while `receive` is waiting."""
    with suppress(Exception):
        while True:
            await transport.receive()
