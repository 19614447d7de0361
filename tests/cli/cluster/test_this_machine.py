"""Local checks of `distinv doctor`, with a fake socket table and no network traffic."""

import socket
import struct
from ipaddress import IPv4Interface, ip_address
from pathlib import Path

import pytest

from distinv.cli.doctor import this_machine
from distinv.cli.doctor.beacon_listener import closed_addresses
from distinv.cli.doctor.this_machine import check_machine, names_not_found
from distinv.config import Network
from distinv.discovery import reach

HEAD = "   sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid\n"
GONE = "203.0.113.9"
"""An address that no interface of this machine has."""


def line(host: str, port: int) -> str:
    packed = ip_address(host).packed
    digits = "".join(f"{word:08X}" for word in struct.unpack(f"={len(packed) // 4}I", packed))
    return f"  123: {digits}:{port:04X} 00000000:0000 07 00000000:00000000 00:00000000 0\n"


@pytest.fixture(autouse=True)
def machine(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """Fake the network interfaces, and return the path of a writable socket table."""
    interfaces = [IPv4Interface("127.0.0.1/8"), IPv4Interface("10.9.9.77/24")]
    monkeypatch.setattr(reach, "ipv4_interfaces", lambda: interfaces)
    monkeypatch.setattr(reach, "ipv6_interfaces", list)
    sockets = tmp_path / "udp"
    monkeypatch.setattr(this_machine, "SOCKETS", sockets)
    return sockets


def test_socket_bound_to_a_lost_address_is_reported(machine: Path) -> None:
    sound = [("0.0.0.0", 4747), ("127.0.0.1", 4748), ("239.255.47.46", 4746)]
    lines = [line(*each) for each in (*sound, (GONE, 4747), (GONE, 5000))]
    machine.write_text(HEAD + "".join(lines))
    server, other = check_machine(4747, local_only=False)
    assert f"bound to {GONE}:4747/udp" in server.text
    assert not server.good
    assert other.good, "it may not be a server"


def test_socket_bound_to_a_lost_ipv6_address_is_reported(machine: Path) -> None:
    hosts = ("::", "ff15::4745:1", "::ffff:127.0.0.1", "2001:db8::9", "fe80::dead")
    machine.with_name("udp6").write_text(HEAD + "".join(line(host, 4747) for host in hosts))
    routable, link_local = check_machine(4747, local_only=False)
    assert "bound to [2001:db8::9]:4747/udp" in routable.text
    assert "bound to [fe80::dead]:4747/udp" in link_local.text


def test_machine_check_reports_nothing_if_sockets_cannot_be_listed() -> None:
    assert check_machine(4747, local_only=False) == []


def test_machine_without_network_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reach, "ipv4_interfaces", lambda: [IPv4Interface("127.0.0.1/8")])
    (finding,) = check_machine(4747, local_only=False)
    assert (finding.good, finding.text) == (False, reach.NO_NETWORK)
    assert check_machine(4747, local_only=True) == []


@pytest.mark.anyio
async def test_unresolvable_host_name_is_reported_once(monkeypatch: pytest.MonkeyPatch) -> None:
    async def unknown(name: str) -> list[str]:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr("distinv.transport.resolve._lookup", unknown)
    servers = (("127.0.0.1", 4747), ("s3", 4747), ("s3", 4748))
    (finding,) = await names_not_found(servers)
    assert "cannot resolve 's3'" in finding.text
    assert not finding.good
    assert await closed_addresses(servers[1:], Network()) == ()
