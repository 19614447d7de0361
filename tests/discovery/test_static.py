"""Given servers are the targets; their names are looked up, and looked up again."""

from __future__ import annotations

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

Books = dict[str, list[str]]


@pytest.fixture
def names(monkeypatch: pytest.MonkeyPatch) -> Books:
    """What the name server says; a test may change it."""
    book: Books = {}

    async def ask(name: str) -> list[str]:
        if name == "slow":
            await anyio.sleep_forever()
        if name not in book:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return book[name]

    monkeypatch.setattr("distinv.transport.resolve._ask", ask)
    monkeypatch.setattr("distinv.discovery.static._PATIENCE_S", 0.5)
    monkeypatch.setattr("distinv.discovery.static._FRESH_S", -1.0)
    return book


def context(*servers: Address, server: bool = True) -> DiscoveryContext:
    return DiscoveryContext(Network(), servers, loopback_only=True, server=server, name="north")


async def test_targets_are_the_servers_in_order_without_repetition() -> None:
    servers = (("10.0.0.5", 4747), ("10.0.0.4", 4747), ("10.0.0.5", 4747), ("10.0.0.5", 4748))
    discovery = await open_static(context(*servers))
    assert discovery.targets() == (("10.0.0.5", 4747), ("10.0.0.4", 4747), ("10.0.0.5", 4748))


async def test_numbers_are_targets_before_anything_is_looked_up() -> None:
    assert StaticDiscovery([("10.0.0.5", 4747), ("s1", 4747)]).targets() == (("10.0.0.5", 4747),)


async def test_names_are_looked_up() -> None:
    discovery = await open_static(context(("localhost", 4747)))
    assert ("127.0.0.1", 4747) in discovery.targets()


@pytest.mark.parametrize(
    ("server", "says"),
    [
        (("not..a.name", 4747), "cannot find an IPv4 address of 'not..a.name'"),
        (("::1", 4747), "cannot find an IPv4 address of '::1': distinv does not use IPv6"),
        (("10.0.0.1", 65_536), "a port is at most 65535"),
        (("10.0.0.1", -1), "a port is at most 65535"),
        (("10.0.0.1", 0), "needs a port"),
    ],
)
async def test_what_can_never_be_reached_by_anybody_is_an_error(server: Address, says: str) -> None:
    with pytest.raises(ConfigError, match=says) as raised:
        await open_static(context(("10.0.0.5", 4747), server))
    assert "\n" not in str(raised.value)


async def test_no_servers_is_an_error() -> None:
    with pytest.raises(ConfigError, match="needs servers"):
        await open_static(context())


async def test_there_is_nothing_to_hear() -> None:
    discovery = await open_static(context(("10.0.0.5", 4747)))
    with anyio.fail_after(5):
        await discovery.listen(lambda datagram: pytest.fail("it heard something"))
        await discovery.aclose()


# --- names ------------------------------------------------------------------------------------


@pytest.mark.parametrize("server", [True, False], ids=["server", "client"])
async def test_one_name_that_is_not_found_stops_nobody(
    names: Books, caplog: pytest.LogCaptureFixture, server: bool
) -> None:
    """The container of another server is not there yet; it is found when it is."""
    caplog.set_level(logging.INFO, "distinv")
    names["s1"] = ["10.0.0.1"]
    discovery = await open_static(context(("s1", 4747), ("s2", 4747), server=server))
    assert discovery.targets() == (("10.0.0.1", 4747),)
    names["s2"] = ["10.0.0.2", "10.0.0.3"]
    for _ in range(2):
        await discovery.look_up()
    assert [host for host, _ in discovery.targets()] == ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
    missing, found = caplog.messages
    assert "cannot find an IPv4 address of 's2'" in missing
    assert "'s2' has an address now" in found
    assert missing.startswith("north: ") == server


async def test_who_has_moved_is_found_under_the_old_name(names: Books) -> None:
    names["s1"] = ["10.0.0.1"]
    discovery = await open_static(context(("s1", 4747)))
    names["s1"] = ["10.0.0.77"]
    await discovery.refresh()
    assert discovery.targets() == (("10.0.0.77", 4747),)
    del names["s1"]  # the name server is away
    await discovery.look_up()
    assert discovery.targets() == (("10.0.0.77", 4747),)


async def test_what_was_looked_up_just_now_is_not_looked_up_again(
    names: Books, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("distinv.discovery.static._FRESH_S", 60.0)
    names["s1"] = ["10.0.0.1"]
    discovery = await open_static(context(("s1", 4747)))
    names["s1"] = ["10.0.0.77"]
    await discovery.refresh()
    assert discovery.targets() == (("10.0.0.1", 4747),)


async def test_a_name_that_takes_long_delays_nobody(names: Books) -> None:
    names["s1"] = ["10.0.0.1"]
    with anyio.fail_after(5):
        discovery = await open_static(context(("slow", 4747), ("s1", 4747)))
    assert discovery.targets() == (("10.0.0.1", 4747),)


async def test_a_client_that_finds_no_name_is_told_which(
    names: Books, caplog: pytest.LogCaptureFixture
) -> None:
    servers = (("s1", 4747), ("s2", 4747), ("s2", 4748))
    with pytest.raises(ConfigError, match=r"of any server \(s1, s2\): check the names"):
        await open_static(context(*servers, server=False))
    assert not caplog.messages, "once is enough"


async def test_a_server_goes_on_without_any_name(names: Books) -> None:
    """It may be the first to run after a power cut, before the name server: others find it."""
    discovery = await open_static(context(("s1", 4747)))
    assert discovery.targets() == ()
    names["s1"] = ["10.0.0.1"]
    await discovery.look_up()
    assert discovery.targets() == (("10.0.0.1", 4747),)


@pytest.mark.parametrize(("argument", "port"), [("shop.svc", 4747), ("shop.svc:5000", 5000)])
async def test_dns_follows_the_records_of_one_name(names: Books, argument: str, port: int) -> None:
    discovery = await open_dns(DiscoveryContext(Network(port=0), (), False, False, argument))
    assert discovery.targets() == ()
    for hosts in (["10.0.0.1", "10.0.0.2"], ["10.0.0.2", "10.0.0.3"]):
        names["shop.svc"] = hosts
        await discovery.refresh()
        assert discovery.targets() == tuple((host, port) for host in hosts)


@pytest.mark.parametrize(
    ("argument", "says"),
    [("", "give dns:NAME"), ("a:0", "give dns:NAME"), ("a:99999", "65535"), ("far", "cluster key")],
)
async def test_dns_refuses_what_cannot_work(names: Books, argument: str, says: str) -> None:
    names["far"] = ["10.0.0.1"]
    with pytest.raises(ConfigError, match=says):
        await open_dns(DiscoveryContext(Network(), (), True, True, argument))
