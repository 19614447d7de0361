"""The environment variable DISTINV_SERVERS, and everything that overrides it."""

import pytest
from anyio.from_thread import start_blocking_portal

from distinv import Cluster, ConfigError, InventoryClient, PartitionedClient, sync
from distinv.cli.main import main, make_parser
from distinv.cli.options import servers_of
from distinv.config import Config, Network
from distinv.testing import MemoryCluster, ServerProcesses

LISTED = (("127.0.0.5", 4747), ("::1", 9))


@pytest.fixture(autouse=True)
def variable(monkeypatch):
    monkeypatch.setenv("DISTINV_SERVERS", "127.0.0.5, [::1]:9,")


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({}, LISTED),
        ({"discovery": "static"}, LISTED),
        ({"transport": "tcp"}, LISTED),
        ({"servers": []}, ()),
        ({"servers": [":7"]}, (("127.0.0.1", 7),)),
        ({"discovery": "beacon"}, ()),
        ({"config": Config(network=Network(beacon_port=7))}, ()),
    ],
)
def test_servers_variable_is_only_the_default_in_python(settings, expected):
    assert InventoryClient("shop", **settings)._servers == expected
    assert Cluster("shop", data_dir="unused", **settings)._plan.servers == expected
    for client in PartitionedClient(["a", "b"], **settings).partitions:
        assert client._servers == expected


@pytest.mark.slow
@pytest.mark.parametrize("command", ["doctor", "web", "serve --data unused"])
def test_servers_variable_is_only_the_default_of_a_command(command):
    parser = make_parser()
    cases = {"": LISTED, "--servers=:7": (":7",), "--servers=": (), "--discovery=beacon": ()}
    for option, expected in cases.items():
        options = parser.parse_args(f"{command} --cluster shop {option}".split())
        assert tuple(servers_of(options)) == expected


@pytest.mark.slow
def test_invalid_servers_variable_is_named_but_does_not_affect_a_memory_cluster(monkeypatch):
    monkeypatch.setenv("DISTINV_SERVERS", "not:valid")
    with pytest.raises(ConfigError, match="invalid DISTINV_SERVERS"):
        sync.InventoryClient("shop")
    with MemoryCluster(1).blocking_client() as inventory:
        inventory.put_item("MUG")


@pytest.mark.slow
def test_server_processes_ignore_the_servers_variable(monkeypatch, quick_program):
    monkeypatch.setenv("DISTINV_SERVERS", "not:valid")
    with (
        start_blocking_portal() as portal,
        portal.wrap_async_context_manager(ServerProcesses(1, program=quick_program)) as servers,
        servers.blocking_client() as inventory,
    ):
        assert main(["items", "put", "MUG", *servers.client_arguments]) == 0
        assert inventory.available("MUG") == 0
