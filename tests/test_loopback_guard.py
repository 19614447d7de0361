"""Tests of the loopback guard. They only raise audit events, so nothing is ever sent."""

import socket
import sys
from types import SimpleNamespace

import pytest
from support import loopback_guard

SOCKET = SimpleNamespace(family=socket.AF_INET, getsockopt=lambda *_: bytes(4))


@pytest.mark.parametrize(
    "call",
    [
        ("socket.getaddrinfo", "shop.invalid"),
        ("socket.gethostbyaddr", "192.0.2.1"),
        ("socket.connect", SOCKET, ("2001:db8::1", 1)),
        ("socket.sendto", SOCKET, ("255.255.255.255", 1)),
        ("socket.sendmsg", SOCKET, ("239.255.1.2", 1)),
    ],
)
def test_guard_blocks_and_records_other_hosts(call: tuple) -> None:
    with pytest.raises(OSError, match="must stay on loopback"):
        sys.audit(*call)
    assert loopback_guard.blocked.pop().startswith(call[0])


@pytest.mark.parametrize("address", [("127.255.255.255", 1), ("::1", 1), "/run/socket", None])
def test_guard_allows_local_addresses(address: object) -> None:
    assert loopback_guard.foreign_host("socket.sendmsg", (SOCKET, address)) is None
