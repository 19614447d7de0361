"""Migrating data between a store, the built-in log and shared logs, with real data directories."""

from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from distinv import (
    Cluster,
    ConfigError,
    InventoryClient,
    InventoryStore,
    LogLost,
    PluginError,
    hookimpl,
)
from distinv.plugins.manager import Plugins
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.new_log import recover_to_log, restore_to_log
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.verification import compare_with_log, verify
from distinv.sharedlog.discovery import LogDiscovery
from distinv.sharedlog.memory import MemoryLogService
from distinv.testing.cluster import quick
from distinv.transport.memory import MemoryNetwork

pytestmark = [pytest.mark.slow, pytest.mark.anyio]


@pytest.fixture
def anyio_backend():
    return "asyncio"


@asynccontextmanager
async def serving(data_dir, log=None, **settings):
    network = MemoryNetwork()
    here = {"transport": network.open_transport, "discovery": network.open_discovery}
    async with Cluster(
        "shop", data_dir=data_dir, log=log, config=quick(), **here, **settings
    ) as server:
        await server.ready()
        async with InventoryClient("shop", **here) as client:
            yield client


@pytest.fixture
def store_file(tmp_path):
    with InventoryStore(tmp_path / "shop.db") as store:
        store.put_item("MUG")
        store.receive({"MUG": 100}, idempotency_key="delivery")
        store.reserve({"MUG": 10}, ttl=3_600)
    return tmp_path / "shop.db"


@pytest.mark.parametrize(
    ("anyio_backend", "way"), [("asyncio", "log own log log"), ("trio", "own log own")]
)
async def test_moving_between_built_in_and_shared_logs_loses_no_data(way, store_file, tmp_path):
    file, name = store_file, "shop"
    for step, kind in enumerate(way.split()):
        data_dir, log = tmp_path / f"d{step}", MemoryLogService().open if kind == "log" else None
        if log is None:
            restore(file, data_dir, cluster_name=name, keep_numbers=True)
        else:
            await restore_to_log(file, log, cluster_name=name, keep_numbers=True)
        async with serving(data_dir, log) as client:
            assert (await client.receive({"MUG": 100}, idempotency_key="delivery")).replayed
            assert (await client.ship({"MUG": 1})).seq == 4 + step
        async with serving(data_dir, log) as client:
            assert await client.available("MUG") == 89 - step
        assert verify(data_dir).problems == ()
        file, name = back_up(data_dir, tmp_path / f"backup{step}").path, None


async def test_records_lost_by_the_service_are_recovered_from_a_journal(tmp_path):
    old, new, data_dir = MemoryLogService(), MemoryLogService(), tmp_path / "d"
    store = data_dir / "store.sqlite3"
    async with serving(data_dir, old.open) as client:
        await client.put_item("MUG")
    earlier, earlier_store = old.logs["shop"].copy(), store.read_bytes()
    async with serving(data_dir, old.open) as client:
        await client.receive({"MUG": 7})
    assert await compare_with_log(store, old.open) == ""
    old.logs["shop"] = earlier
    assert "has lost record" in await compare_with_log(store, old.open)
    with pytest.raises(LogLost):
        await serving(data_dir, old.open).__aenter__()
    store.write_bytes(earlier_store)  # Simulate a power failure.
    with pytest.raises(ConfigError, match="already exists"):
        await recover_to_log(data_dir, old.open)
    await recover_to_log(data_dir, new.open)
    assert "is not the log of this store" in await compare_with_log(store, new.open)
    async with serving(tmp_path / "empty", new.open) as client:
        assert await client.available("MUG") == 7


async def test_verify_and_discovery_open_the_log_read_only(tmp_path):
    service, modes = MemoryLogService(), []

    async def open_log(context):
        modes.append((context.read_only, context.allow_stale))
        return await service.open(context)

    async with serving(tmp_path, open_log) as client:
        await client.put_item("MUG")
    assert await compare_with_log(tmp_path / "store.sqlite3", open_log) == ""
    discovery = LogDiscovery(Plugins().log(open_log, "shop"), SimpleNamespace(loopback_only=False))
    await discovery.refresh()
    assert discovery.targets()
    assert modes == [(False, False), (True, False), (True, True)]


async def test_data_directory_cannot_switch_log_kind(store_file, tmp_path):
    log = MemoryLogService().open
    with pytest.raises(ConfigError, match="--cluster"):
        restore(store_file, tmp_path / "own")
    restore(store_file, tmp_path / "own", cluster_name="shop")
    with pytest.raises(ConfigError, match="uses the built-in log"):
        await serving(tmp_path / "own", log).__aenter__()
    async with serving(tmp_path / "shared", log):
        pass
    with pytest.raises(ConfigError, match="pass its URL with --log"):
        await serving(tmp_path / "shared").__aenter__()


async def test_plugin_log_is_selected_by_url_scheme(store_file, tmp_path):
    service = MemoryLogService()

    class Plugin:
        @hookimpl
        def distinv_logs(self):
            return {"mine": service.open}

    async with serving(tmp_path / "d", "mine://host#second", plugins=[Plugin()]) as client:
        assert (await client.cluster()).log == "the mine log 'second'"
    await restore_to_log(store_file, "mine://host", cluster_name="cafe", plugins=[Plugin()])
    with pytest.raises(ConfigError, match="belongs to the cluster 'cafe'"):
        await serving(tmp_path / "e", "mine://host#cafe", plugins=[Plugin()]).__aenter__()


@pytest.mark.parametrize(
    "url", ["", "password=secret", "postgresql://a:b#secret@db/shop", "kafka://a:secret@b"]
)
def test_invalid_url_is_rejected_without_leaking_the_password(url, tmp_path):
    with pytest.raises((ConfigError, PluginError)) as raised:
        Cluster("shop", data_dir=tmp_path, log=url)
    assert "secret" not in str(raised.value)
