"""The order in which the addresses of a host name are tried."""

from types import SimpleNamespace

import pytest

from distinv.errors import LogUnavailable
from distinv.sharedlog.hosts import Hosts
from distinv.testing import jumping_clock

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


async def chosen(hosts):
    async def connect(address):
        return SimpleNamespace(address=address)

    return (await hosts.connect_by_name("db:1", "db", connect)).address


async def test_failed_address_is_tried_last(dns):
    hosts, dns["db"] = Hosts(["db:1"]), ["a", "b", "c"]
    for address in "abca":
        assert [await chosen(hosts), await chosen(hosts)] == [address, address]
        hosts.try_last("db:1", address)


async def test_host_name_is_resolved_on_every_connect(dns):
    hosts = Hosts(["db:1"])
    with pytest.raises(LogUnavailable, match="db:1: unknown name"):
        await chosen(hosts)
    for address in "ab":
        dns["db"] = [address]
        assert await chosen(hosts) == address
