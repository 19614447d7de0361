"""Tests of listing this machine's interfaces, with and without netlink. Nothing is sent."""

import sys

import ifaddr
import pytest

from distinv.transport.interfaces import ipv4_interfaces


@pytest.fixture
def no_netlink(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make netlink fail, as under systemd's RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6."""

    def refused() -> list[ifaddr.Adapter]:
        raise OSError("Address family not supported by protocol")

    monkeypatch.setattr("ifaddr.get_adapters", refused)


def test_interfaces_include_loopback() -> None:
    assert any(interface.is_loopback for interface in ipv4_interfaces())


@pytest.mark.skipif(sys.platform != "linux", reason="the ioctls are specific to Linux")
def test_ioctl_fallback_finds_the_same_interfaces(request: pytest.FixtureRequest) -> None:
    usual = ipv4_interfaces()
    request.getfixturevalue("no_netlink")
    assert sorted(ipv4_interfaces()) == sorted(usual)


@pytest.mark.usefixtures("no_netlink")
def test_interface_list_is_empty_if_system_reports_none(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "platform", "plan9")
    assert list(ipv4_interfaces()) == []
