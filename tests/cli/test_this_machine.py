"""What doctor finds on its own machine: invented lists of the kernel, nothing is sent."""

from __future__ import annotations

import socket
import sys
from ipaddress import IPv4Interface
from pathlib import Path

import pytest

from distinv.cli import this_machine
from distinv.cli.beacon_listener import refused_of
from distinv.cli.this_machine import look_around, names_not_found
from distinv.config import Network
from distinv.discovery import reach

HEAD = "   sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid\n"
GONE = "203.0.113.9"
"""No interface of this machine has it."""


def line(host: str, port: int) -> str:
    number = int.from_bytes(socket.inet_aton(host), sys.byteorder)
    return f"  123: {number:08X}:{port:04X} 00000000:0000 07 00000000:00000000 00:00000000 0\n"


@pytest.fixture(autouse=True)
def machine(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """With a network, and a list of sockets that a test may write."""
    interfaces = [IPv4Interface("127.0.0.1/8"), IPv4Interface("10.9.9.77/24")]
    monkeypatch.setattr(reach, "ipv4_interfaces", lambda: interfaces)
    sockets = tmp_path / "udp"
    monkeypatch.setattr(this_machine, "SOCKETS", sockets)
    return sockets


def test_a_server_whose_address_has_gone_is_named(machine: Path) -> None:
    sound = [("0.0.0.0", 4747), ("127.0.0.1", 4748), ("239.255.47.46", 4746)]
    lines = [line(*each) for each in (*sound, (GONE, 4747), (GONE, 5000))]
    machine.write_text(HEAD + "".join(lines))
    server, other = look_around(4747, here_only=False)
    assert f"bound to {GONE}:4747/udp" in server.text
    assert not server.good
    assert other.good, "perhaps it is no server"


def test_where_the_kernel_has_no_such_list_nothing_is_said() -> None:
    assert look_around(4747, here_only=False) == []


def test_a_machine_without_ipv4(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reach, "ipv4_interfaces", lambda: [IPv4Interface("127.0.0.1/8")])
    (finding,) = look_around(4747, here_only=False)
    assert (finding.good, finding.text) == (False, reach.NO_IPV4)
    assert look_around(4747, here_only=True) == []


@pytest.mark.anyio
async def test_a_name_without_an_address_is_named_once(monkeypatch: pytest.MonkeyPatch) -> None:
    async def unknown(name: str) -> list[str]:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr("distinv.transport.resolve._lookup", unknown)
    servers = (("127.0.0.1", 4747), ("s3", 4747), ("s3", 4748))
    (finding,) = await names_not_found(servers)
    assert "no IPv4 address of 's3'" in finding.text
    assert not finding.good
    assert await refused_of(servers[1:], Network()) == ()
