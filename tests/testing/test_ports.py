"""Port reservation for servers that start later."""

import socket
import subprocess
import sys
from random import Random

import pytest

from distinv.testing.ports import PORTS, ReservedPorts, free_port
from distinv.testing.processes import ServerProcesses
from distinv.testing.server_process import ServerFailed


def few_ports(count: int) -> range:
    first = Random().randrange(PORTS.start, PORTS.stop - count)
    return range(first, first + count)


def test_free_port_is_below_the_ephemeral_range() -> None:
    assert all(12_000 <= free_port() < 32_000 for _ in range(10))


def test_reserved_port_is_not_handed_out_twice() -> None:
    """Without reservations, about one bootstrap in thousands fails because servers share a port."""
    few = few_ports(40)
    one, other = ReservedPorts(few), ReservedPorts(few)
    taken = [ports.take() for _ in range(10) for ports in (one, other)]
    assert len(set(taken)) == 20
    one.release()
    other.release()
    assert set(few) >= {one.take() for _ in range(20)}
    one.release()


@pytest.mark.slow
def test_reserved_port_is_not_handed_to_another_process() -> None:
    few = few_ports(40)
    code = (
        "from distinv.testing.ports import ReservedPorts\n"
        f"ports = ReservedPorts({few!r})\n"
        "print(*[ports.take() for _ in range(10)], flush=True)\n"
        "input()"
    )
    with subprocess.Popen(
        [sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as other:
        assert other.stdout is not None
        theirs = {int(port) for port in other.stdout.readline().split()}
        ports = ReservedPorts(few)
        ours = {ports.take() for _ in range(10)}
        other.communicate("\n")
    ports.release()
    assert (len(theirs), len(ours), theirs & ours) == (10, 10, set())


def test_bound_port_cannot_be_reserved() -> None:
    port = free_port()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as held:
        held.bind(("127.0.0.1", port))
        with pytest.raises(ServerFailed, match="no UDP port is free"):
            ReservedPorts([port]).take()
    ReservedPorts([port]).take()


def test_reserved_port_is_free_for_a_tcp_listener() -> None:
    ports = ReservedPorts()
    port = ports.take()
    with socket.create_server(("127.0.0.1", port)):
        ports.release()
        with pytest.raises(ServerFailed):
            ReservedPorts([port]).take()


def test_unstarted_servers_release_their_ports_when_deleted() -> None:
    servers = ServerProcesses(3)
    port = servers.beacon_port
    with pytest.raises(ServerFailed, match="no UDP port is free"):
        ReservedPorts([port]).take()
    del servers
    assert ReservedPorts([port]).take() == port
