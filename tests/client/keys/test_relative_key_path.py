"""A relative key path keeps its meaning when the program changes its directory."""

from functools import partial
from pathlib import Path

import pytest

from distinv import Cluster, ConfigError, new_key, sync
from distinv.api.backend import backend_of
from distinv.transport.memory import MemoryNetwork

KEY = new_key()
OTHER_KEY = new_key()


@pytest.fixture(autouse=True)
def folders(tmp_path, monkeypatch):
    (tmp_path / "uploads").mkdir()
    (tmp_path / "shop.key").write_bytes(KEY)
    (tmp_path / "uploads/shop.key").write_bytes(OTHER_KEY)
    monkeypatch.chdir(tmp_path)


@pytest.fixture(params=["one cluster", "partitions"])
def make_client(request):
    network = MemoryNetwork()
    settings = {"transport": network.open_transport, "discovery": network.open_discovery}
    if request.param == "partitions":
        return partial(sync.PartitionedClient, ["shop"], **settings)
    return partial(sync.InventoryClient, "shop", **settings)


def key_at_connection(inventory):
    client = backend_of(inventory)._make()
    if isinstance(inventory, sync.PartitionedClient):
        client = client.partitions[0]
    return client._key


@pytest.mark.parametrize("key", ["shop.key", Path("shop.key"), None])
def test_blocking_client_keeps_its_key_file_after_chdir(make_client, monkeypatch, key):
    if key is None:
        monkeypatch.setenv("DISTINV_KEY", "shop.key")
    inventory = make_client(key=key)
    monkeypatch.chdir("uploads")
    assert key_at_connection(inventory) == KEY


def test_blocking_client_follows_a_replaced_link_to_its_key(make_client):
    link = Path("current.key")
    link.symlink_to("shop.key")
    inventory = make_client(key=link)
    link.unlink()
    link.symlink_to("uploads/shop.key")
    assert key_at_connection(inventory) == OTHER_KEY


def test_blocking_client_reads_a_key_variable_that_is_set_later(make_client, monkeypatch):
    monkeypatch.setenv("DISTINV_KEY", "shop.key")
    inventory = make_client()
    monkeypatch.setenv("DISTINV_KEY", "uploads/shop.key")
    assert key_at_connection(inventory) == OTHER_KEY


def test_blocking_client_rejects_a_secret_in_the_key_variable(make_client, monkeypatch):
    monkeypatch.setenv("DISTINV_KEY", KEY.hex())
    with pytest.raises(ConfigError, match="expected a file path"):
        make_client()


def test_server_remembers_its_key_file_after_chdir(tmp_path, monkeypatch):
    server = Cluster("shop", data_dir=tmp_path, key="shop.key")
    monkeypatch.chdir("uploads")
    assert server._plan.key_file.samefile(tmp_path / "shop.key")
