"""A host name that does not resolve is an outage."""

import socket

import anyio
import pytest
from support.configs import config_of_its_own
from support.file_cluster import running

from distinv import Cluster, ConfigError, InventoryClient, NoServer, PartitionedClient, sync
from distinv.cli.main import main
from distinv.discovery.static import StaticDiscovery

pytestmark = pytest.mark.anyio

HOST = "stock.shop.test"


class NameService:
    def __init__(self, hangs):
        self.hangs = hangs
        self.known = set()
        self.delay_s = 0

    async def look_up(self, name):
        if name in self.known:
            await anyio.sleep(self.delay_s)
            return ["127.0.0.1"]
        if self.hangs:
            await anyio.sleep_forever()
        raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")


@pytest.fixture(params=["fails", pytest.param("hangs", marks=pytest.mark.slow)])
def names(request, monkeypatch):
    service = NameService(hangs=request.param == "hangs")
    monkeypatch.setattr("distinv.transport.resolve._lookup", service.look_up)
    monkeypatch.setattr("distinv.discovery.static._RETRY_S", 0.02)
    return service


@pytest.mark.slow
@pytest.mark.parametrize("way", [None, "udp", "tcp", "dns"])
async def test_client_connects_once_the_name_resolves(names, way, tmp_path):
    config = config_of_its_own()
    server = Cluster("shop", data_dir=tmp_path, expect=1, bind="127.0.0.1:0", config=config)
    async with running(server):
        address = f"{HOST}:{server.address[1]}"
        settings = {"servers": ["gone.shop.test", address], "transport": way}
        if way == "dns":
            settings = {"discovery": f"dns:{address}"}
        async with InventoryClient("shop", **settings) as client:
            with pytest.raises(NoServer, match=HOST):
                await client.put_item("MUG", timeout=0.05)
            with pytest.raises(NoServer, match=HOST):
                await client.cluster(timeout=0.05)
            names.known.add(HOST)
            await client.put_item("MUG", timeout=20)


def test_blocking_client_opens_with_servers_from_the_environment(names, monkeypatch):
    monkeypatch.setenv("DISTINV_SERVERS", HOST)
    with sync.InventoryClient("shop", timeout=0.05) as client, pytest.raises(NoServer, match=HOST):
        client.purchase({"MUG": 1}, idempotency_key="order-1")


async def test_partitioned_client_opens(names):
    async with PartitionedClient(["shop-1", "shop-2"], servers=[HOST], timeout=0.05) as client:
        with pytest.raises(NoServer, match=HOST):
            await client.available("MUG")


@pytest.mark.slow
@pytest.mark.parametrize("names", ["fails"], indirect=True)
@pytest.mark.parametrize("scheme", ["nats", "postgresql"])
async def test_error_names_the_host_of_a_shared_log(names, scheme):
    async with InventoryClient("shop", discovery=f"log:{scheme}://{HOST}") as client:
        with pytest.raises(NoServer, match=HOST):
            await client.available("MUG", timeout=0.05)


async def test_lookup_may_take_longer_than_the_pause_between_attempts(names):
    names.known.add(HOST)
    names.delay_s = 0.1
    discovery = StaticDiscovery([("gone.shop.test", 1), (HOST, 2)])
    await discovery.wait_for_address()
    assert discovery.targets() == (("127.0.0.1", 2),)


async def test_refresh_of_one_name_does_not_wait_for_another(names):
    names.known.add(HOST)
    discovery = StaticDiscovery([("gone.shop.test", 1), (HOST, 2)])
    async with anyio.create_task_group() as group:
        group.start_soon(discovery.refresh)
        await anyio.wait_all_tasks_blocked()
        assert discovery.unresolved() == ["gone.shop.test"]
        group.cancel_scope.cancel()


@pytest.mark.parametrize("names", ["fails"], indirect=True)
@pytest.mark.parametrize("address", ["a..b", "a b", "a/b", "10.0.0.256", "http://a", "a:0", "$A"])
async def test_malformed_address_is_still_refused(names, address):
    with pytest.raises(ConfigError):
        await InventoryClient("shop", servers=[address]).open()


@pytest.mark.slow
@pytest.mark.parametrize("command", ["status", "ship MUG=1", "ship MUG=1 --partitions 2"])
def test_one_shot_command_reports_a_usage_error(names, command, capsys):
    assert main([*command.split(), "--cluster", "shop", "--servers", HOST, "--timeout", "0.1"]) == 2
    assert f"cannot find an address of any server ({HOST})" in capsys.readouterr().err
