"""Tests that a process logs when it loses and regains access to the network."""

import logging
from ipaddress import IPv4Interface

import anyio
import pytest

from distinv.config import Network
from distinv.discovery import reach
from distinv.discovery.api import DiscoveryContext
from distinv.discovery.reach import ReachabilityCheck, reachability_problem
from distinv.transport.interfaces import Ipv6Interface

LOOPBACK = IPv4Interface("127.0.0.1/8")
LAN = IPv4Interface("10.9.9.77/24")
GONE = "203.0.113.9"
"""An address that this machine does not have."""


@pytest.fixture
def interfaces(monkeypatch: pytest.MonkeyPatch) -> list[IPv4Interface]:
    """Fake the machine's interfaces with a list that the test can modify."""
    found = [LOOPBACK]
    monkeypatch.setattr(reach, "ipv4_interfaces", lambda: found)
    monkeypatch.setattr(reach, "ipv6_interfaces", list)
    return found


def context(host: str, *, loopback_only: bool = False, server: bool = True) -> DiscoveryContext:
    return DiscoveryContext(
        Network(), (), loopback_only=loopback_only, server=server, name="north", address=(host, 1)
    )


@pytest.mark.usefixtures("interfaces")
def test_link_local_address_suffices_unless_ipv6_is_off(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reach, "ipv6_interfaces", lambda: [Ipv6Interface("fe80::1", "eth0")])
    assert reachability_problem("0.0.0.0") == reachability_problem("::", dual_stack=False) == ""
    assert reachability_problem("0.0.0.0", dual_stack=False) == reach.NO_IPV4
    assert "(the machine now has fe80::1)" in reachability_problem("2001:db8::9")


def test_machine_without_address_is_reported(interfaces: list[IPv4Interface]) -> None:
    assert "no IP address other than loopback" in reachability_problem("0.0.0.0")
    interfaces.append(LAN)
    assert reachability_problem("0.0.0.0") == ""
    interfaces.clear()
    assert reachability_problem("0.0.0.0") == "", "an empty list means unknown, not offline"


def test_lost_address_warning_lists_current_addresses(interfaces: list[IPv4Interface]) -> None:
    assert reachability_problem("127.0.0.1") == ""
    assert f"bound to {GONE}, but the machine has lost" in reachability_problem(GONE)
    assert "(the machine now has only a loopback address)" in reachability_problem(GONE)
    interfaces.append(LAN)
    assert "(the machine now has 10.9.9.77)" in reachability_problem(GONE)


@pytest.mark.anyio
async def test_warning_repeats_each_minute_and_recovery_is_logged(
    interfaces: list[IPv4Interface],
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    caplog.set_level(logging.INFO, "distinv")
    now = 0.0
    monkeypatch.setattr(anyio, "current_time", lambda: now)
    reached = ReachabilityCheck(context("0.0.0.0"))
    for now in (0.0, 5.0, 59.0, 60.0, 65.0):  # noqa: B007 (the clock reads it)
        reached.poll()
    assert caplog.messages == [f"north: {reach.NO_NETWORK}"] * 2
    caplog.clear()
    interfaces.append(LAN)
    for _ in range(2):
        reached.poll()
    assert caplog.messages == ["north: other machines can be reached again"]


@pytest.mark.anyio
@pytest.mark.usefixtures("interfaces")
async def test_loopback_only_process_logs_no_warning(caplog: pytest.LogCaptureFixture) -> None:
    ReachabilityCheck(context("0.0.0.0", loopback_only=True)).poll()
    assert not caplog.messages


@pytest.mark.anyio
async def test_clients_in_one_event_loop_log_each_message_once(
    interfaces: list[IPv4Interface], caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "distinv")
    checks = [ReachabilityCheck(context("0.0.0.0", server=False)) for _ in range(3)]
    for _ in range(2):
        for each in checks:
            each.poll()
        interfaces.append(LAN)
    assert caplog.messages == [reach.NO_NETWORK, "other machines can be reached again"]
