"""Tests of static and DNS discovery, including repeated name resolution."""

import logging
import socket

import anyio
import pytest

from distinv.config import Network
from distinv.discovery.api import DiscoveryContext
from distinv.discovery.static import StaticDiscovery, open_dns, open_static
from distinv.errors import ConfigError
from distinv.transport.api import Address

pytestmark = pytest.mark.anyio

DnsRecords = dict[str, list[str]]


@pytest.fixture
def names(monkeypatch: pytest.MonkeyPatch) -> DnsRecords:
    """Fake DNS with a dictionary that the test can modify."""
    records: DnsRecords = {}

    async def ask(name: str) -> list[str]:
        if name == "slow":
            await anyio.sleep_forever()
        if name not in records:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return records[name]

    monkeypatch.setattr("distinv.transport.resolve._lookup", ask)
    monkeypatch.setattr("distinv.discovery.static._TIMEOUT_S", 0.5)
    monkeypatch.setattr("distinv.discovery.static._MIN_LOOKUP_INTERVAL_S", -1.0)
    return records


def context(*servers: Address, server: bool = True) -> DiscoveryContext:
    return DiscoveryContext(Network(), servers, loopback_only=True, server=server, name="north")


async def test_targets_are_the_servers_in_order_without_repetition() -> None:
    servers = (("10.0.0.5", 4747), ("10.0.0.4", 4747), ("10.0.0.5", 4747), ("10.0.0.5", 4748))
    discovery = await open_static(context(*servers))
    assert discovery.targets() == (("10.0.0.5", 4747), ("10.0.0.4", 4747), ("10.0.0.5", 4748))


async def test_numeric_addresses_are_targets_without_a_lookup() -> None:
    assert StaticDiscovery([("10.0.0.5", 4747), ("s1", 4747)]).targets() == (("10.0.0.5", 4747),)


async def test_host_names_are_resolved() -> None:
    discovery = await open_static(context(("localhost", 4747)))
    assert ("127.0.0.1", 4747) in discovery.targets()


@pytest.mark.parametrize(
    ("server", "message"),
    [
        (("not..a.name", 4747), "cannot find an address of 'not..a.name'"),
        (("fe80::1%nosuch0", 4747), "this machine has no interface 'nosuch0'"),
        (("10.0.0.1", 65_536), "must be between 0 and 65535"),
        (("10.0.0.1", -1), "must be between 0 and 65535"),
        (("10.0.0.1", 0), "needs a port"),
    ],
)
async def test_invalid_server_address_is_rejected(server: Address, message: str) -> None:
    with pytest.raises(ConfigError, match=message) as raised:
        await open_static(context(("10.0.0.5", 4747), server))
    assert "\n" not in str(raised.value)


async def test_static_discovery_requires_servers() -> None:
    with pytest.raises(ConfigError, match="needs servers"):
        await open_static(context())


async def test_static_listen_returns_immediately() -> None:
    discovery = await open_static(context(("10.0.0.5", 4747)))
    with anyio.fail_after(5):
        await discovery.listen(lambda datagram: pytest.fail("a datagram was delivered"))
        await discovery.aclose()


# --- names ------------------------------------------------------------------------------------


@pytest.mark.parametrize("server", [True, False], ids=["server", "client"])
async def test_unresolved_name_is_logged_and_retried(
    names: DnsRecords, caplog: pytest.LogCaptureFixture, server: bool
) -> None:
    """Another server's container does not exist yet, and is found once it starts."""
    caplog.set_level(logging.INFO, "distinv")
    names["s1"] = ["10.0.0.1"]
    discovery = await open_static(context(("s1", 4747), ("s2", 4747), server=server))
    assert discovery.targets() == (("10.0.0.1", 4747),)
    names["s2"] = ["10.0.0.2", "10.0.0.3"]
    for _ in range(2):
        await discovery.look_up()
    assert [host for host, _ in discovery.targets()] == ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
    missing, found = caplog.messages
    assert "cannot find an address of 's2'" in missing
    assert "'s2' now resolves to an address" in found
    assert missing.startswith("north: ") == server


async def test_refresh_follows_name_to_new_address(names: DnsRecords) -> None:
    names["s1"] = ["10.0.0.1"]
    discovery = await open_static(context(("s1", 4747)))
    names["s1"] = ["10.0.0.77"]
    await discovery.refresh()
    assert discovery.targets() == (("10.0.0.77", 4747),)
    del names["s1"]  # DNS is down.
    await discovery.look_up()
    assert discovery.targets() == (("10.0.0.77", 4747),)


async def test_refresh_does_not_resolve_names_again_right_after_startup(
    names: DnsRecords, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("distinv.discovery.static._MIN_LOOKUP_INTERVAL_S", 60.0)
    names["s1"] = ["10.0.0.1"]
    discovery = await open_static(context(("s1", 4747)))
    names["s1"] = ["10.0.0.77"]
    await discovery.refresh()
    assert discovery.targets() == (("10.0.0.1", 4747),)


@pytest.mark.slow
async def test_slow_lookup_does_not_block_startup(names: DnsRecords) -> None:
    names["s1"] = ["10.0.0.1"]
    with anyio.fail_after(5):
        discovery = await open_static(context(("slow", 4747), ("s1", 4747)))
    assert discovery.targets() == (("10.0.0.1", 4747),)


async def test_client_opens_and_lists_all_unresolved_names(
    names: DnsRecords, caplog: pytest.LogCaptureFixture
) -> None:
    servers = (("s1", 4747), ("s2", 4747), ("s2", 4748))
    discovery = await open_static(context(*servers, server=False))
    assert discovery.unresolved() == ["s1", "s2"]
    assert not caplog.messages, "the errors of calls name the hosts"


async def test_server_starts_even_if_no_name_resolves(names: DnsRecords) -> None:
    """After a power cut the server may start before DNS does. Its peers can still find it."""
    discovery = await open_static(context(("s1", 4747)))
    assert discovery.targets() == ()
    names["s1"] = ["10.0.0.1"]
    await discovery.look_up()
    assert discovery.targets() == (("10.0.0.1", 4747),)


@pytest.mark.parametrize(("argument", "port"), [("shop.svc", 4747), ("shop.svc:5000", 5000)])
async def test_dns_discovery_updates_targets_when_dns_records_change(
    names: DnsRecords, argument: str, port: int
) -> None:
    discovery = await open_dns(DiscoveryContext(Network(port=0), (), False, False, argument))
    assert discovery.targets() == ()
    for hosts in (["10.0.0.1", "10.0.0.2"], ["10.0.0.2", "10.0.0.3"]):
        names["shop.svc"] = hosts
        await discovery.refresh()
        assert discovery.targets() == tuple((host, port) for host in hosts)


@pytest.mark.parametrize(
    ("argument", "message"),
    [("", "use dns:NAME"), ("a:0", "use dns:NAME"), ("a:99999", "65535"), ("far", "cluster key")],
)
async def test_dns_discovery_rejects_invalid_argument(
    names: DnsRecords, argument: str, message: str
) -> None:
    names["far"] = ["10.0.0.1"]
    with pytest.raises(ConfigError, match=message):
        await open_dns(DiscoveryContext(Network(), (), True, True, argument))
