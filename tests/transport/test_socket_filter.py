"""Tests of the kernel filter that drops our own multicast datagrams."""

import socket
import sys
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from distinv.transport.socket_filter import drop_from


@pytest.fixture
def sockets() -> Iterator[list[socket.socket]]:
    """Yield a receiver, and two senders that have different hosts but the same port."""
    with ExitStack() as stack:
        made: list[socket.socket] = []
        for host in ("127.0.0.1", "127.0.0.1", "127.0.0.2"):
            each = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
            each.bind((host, made[1].getsockname()[1] if len(made) == 2 else 0))
            each.settimeout(5)
            made.append(each)
        yield made


@pytest.mark.skipif(sys.platform != "linux", reason="socket filters require Linux")
@pytest.mark.parametrize("others", [[], ["192.0.2.1"], ["192.0.2.1", "192.0.2.2"]])
def test_filter_drops_only_the_given_hosts_and_port(
    others: list[str], sockets: list[socket.socket]
) -> None:
    hearing, own, other = sockets
    port = own.getsockname()[1]
    assert drop_from(hearing, [*others, "127.0.0.1"], port)
    own.sendto(b"own", hearing.getsockname())
    other.sendto(b"of another host", hearing.getsockname())
    assert hearing.recv(100) == b"of another host"
    assert drop_from(hearing, ["127.0.0.1"], port + 1 if port < 65_535 else 1), (
        "a new filter must replace the old one"
    )
    own.sendto(b"of another port", hearing.getsockname())
    assert hearing.recv(100) == b"of another port"
    hearing.setblocking(False)
    with pytest.raises(BlockingIOError):
        hearing.recv(100)


def test_datagrams_still_arrive_if_the_socket_filter_cannot_be_attached(
    sockets: list[socket.socket],
) -> None:
    hearing, own, _ = sockets
    assert not drop_from(hearing, ["127.0.0.1"] * 100, own.getsockname()[1])
    own.sendto(b"own", hearing.getsockname())
    assert hearing.recv(100) == b"own"
