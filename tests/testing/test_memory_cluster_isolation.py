"""A `MemoryCluster` needs no real key, and its clients never turn to real servers."""

import pytest

from distinv import ConfigError, new_key, sync
from distinv.api.backend import backend_of
from distinv.client.client import InventoryClient
from distinv.credentials import Claims
from distinv.credentials.claims import write_credential
from distinv.runtime.cluster import current_key
from distinv.testing import MemoryCluster
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.slow


@pytest.fixture
def as_if_forked():
    """Give the blocking clients the identity of a child process, in which no client can open."""

    async def refuse(client, stack):
        raise RuntimeError(f"opened with {client._servers}")

    def switch(patches):
        patches.setattr("distinv.sync.client.process_key", lambda: -1)
        patches.setattr(InventoryClient, "_open", refuse)

    return switch


def test_blocking_client_and_live_stock_are_refused_after_a_fork(as_if_forked):
    with MemoryCluster(1).blocking_client() as inventory:
        inventory.put_item("MUG")
        stock = sync.LiveStock(inventory)
        stock.catch_up()
        with pytest.MonkeyPatch.context() as patches:
            as_if_forked(patches)
            for call in inventory.put_item, stock.available:
                with pytest.raises(ConfigError, match="forked process cannot reach"):
                    call("MUG")
        assert inventory.available("MUG") == 0


def test_client_of_a_partition_keeps_its_settings_after_a_fork(as_if_forked):
    network = MemoryCluster().network
    settings = {"transport": network.open_transport, "discovery": network.open_discovery}
    with sync.PartitionedClient(["a", "b"], servers=["127.0.0.9:1"], **settings) as inventory:
        second = inventory.partitions[1]
        with pytest.MonkeyPatch.context() as patches:
            as_if_forked(patches)
            with pytest.raises(Exception, match=r"127\.0\.0\.9"):
                second.put_item("MUG")
        assert backend_of(backend_of(second)._make()).cluster_name == "b"


@pytest.fixture
def key_files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    claims = Claims(name="webshop", rights=0)
    key = new_key()
    (tmp_path / "shop.key").write_bytes(key)
    (tmp_path / "webshop.key").write_text(write_credential(make_credential(key, claims)))
    (tmp_path / "elsewhere").mkdir()
    return key


@pytest.mark.parametrize("name", ["webshop.key", "missing.key", ""])
@pytest.mark.parametrize("is_set_late", [False, True])
def test_memory_cluster_starts_whatever_the_key_variable_names(
    key_files, monkeypatch, name, is_set_late
):
    early = MemoryCluster(1)
    monkeypatch.setenv("DISTINV_KEY", name)
    cluster = early if is_set_late else MemoryCluster(1)
    with cluster.blocking_client() as inventory:
        inventory.put_item("MUG")


@pytest.mark.parametrize("settings", [{}, {"key": "shop.key"}])
def test_memory_cluster_keeps_its_key_after_chdir(key_files, monkeypatch, settings):
    monkeypatch.setenv("DISTINV_KEY", "shop.key")
    cluster = MemoryCluster(1, **settings)
    monkeypatch.chdir("elsewhere")
    with cluster.blocking_client() as inventory:
        inventory.put_item("MUG")
        assert current_key(cluster.servers[0].cluster) == key_files
