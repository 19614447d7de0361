"""Startup failures: each produces a clear one-line error and changes nothing."""

import shutil
import sqlite3
from pathlib import Path
from typing import Any

import anyio
import pytest
from attrs import evolve
from support.configs import config_of_its_own, free_port
from support.file_cluster import FileCluster, running
from support.polling import DEADLINE_S

from distinv import (
    Cluster,
    ConfigError,
    CorruptLog,
    DistinvError,
    PluginError,
    StorageError,
    hookimpl,
    new_key,
)
from distinv.runtime.observers import ObserverGroup

pytestmark = pytest.mark.anyio

about_files = pytest.mark.parametrize("anyio_backend", ["asyncio"])
"""Use only one event loop, for tests that concern only the files on disk."""


async def startup_error(server: Cluster) -> DistinvError:
    with anyio.fail_after(DEADLINE_S), pytest.raises(DistinvError) as refusal:
        await server.__aenter__()
    text = str(refusal.value)
    assert text
    assert "\n" not in text
    return refusal.value


def on_loopback(directory: Path, **settings: Any) -> Cluster:
    config = config_of_its_own()
    return Cluster("shop", **{"data_dir": directory / "node", "config": config, **settings})


@pytest.mark.parametrize(
    ("settings", "error", "text"),
    [
        ({"election": "coin"}, PluginError, "unknown election 'coin'; choose one of: bully"),
        ({"transport": "sctp"}, PluginError, "choose one of: faulty, tcp, udp"),
        ({"storage": "tape"}, PluginError, "choose one of: journal, memory"),
        ({"expect": 0}, ConfigError, "expect must be between 1 and 64"),
        ({"server_name": "a\nb"}, ConfigError, "printable text"),
        ({"server_name": "é" * 51}, ConfigError, "at most 100 bytes"),
        ({"servers": ["10.0.0.1:x"]}, ConfigError, "expected HOST:PORT"),
        ({"key": b"short"}, ConfigError, "a cluster key must be 32 bytes long, not 5"),
        ({"key": "/nowhere/key"}, ConfigError, "cannot read the key file /nowhere/key"),
    ],
)
def test_invalid_settings_are_rejected_by_the_constructor(
    settings: dict[str, Any], error: type[DistinvError], text: str, tmp_path: Path
) -> None:
    with pytest.raises(error, match=text):
        on_loopback(tmp_path, **settings)
    assert not (tmp_path / "node").exists()


class AnotherBully:
    @hookimpl
    def distinv_elections(self) -> dict[str, Any]:
        return {"bully": lambda context: None}


def test_two_plugins_with_the_same_name_are_rejected(tmp_path: Path) -> None:
    with pytest.raises(PluginError, match="two plugins provide the election 'bully'"):
        on_loopback(tmp_path, plugins=[AnotherBully()])


@pytest.mark.parametrize("host", ["0.0.0.0", "192.0.2.1"])
async def test_server_without_a_key_binds_only_to_loopback(host: str, tmp_path: Path) -> None:
    refusal = await startup_error(on_loopback(tmp_path, bind=f"{host}:0"))
    assert isinstance(refusal, ConfigError)
    assert "there is no cluster key" in str(refusal)
    assert "distinv keygen" in str(refusal)


async def test_remote_servers_are_rejected_without_a_key(tmp_path: Path) -> None:
    refusal = await startup_error(on_loopback(tmp_path, servers=["192.0.2.1:4747"]))
    assert "the server 192.0.2.1:4747 is on another machine" in str(refusal)


@pytest.mark.slow
@pytest.mark.parametrize("settings", [{"insecure": True}, {"key": new_key()}])
async def test_server_with_key_or_insecure_listens_on_all_interfaces(
    settings: dict[str, Any], tmp_path: Path
) -> None:
    config = config_of_its_own()
    config = evolve(config, network=evolve(config.network, port=free_port()))
    servers = [f"127.0.0.1:{config.network.port}"]  # Beacons would leave this machine.
    async with on_loopback(tmp_path, config=config, servers=servers, **settings) as server:
        assert server.address[0] == "0.0.0.0"


@pytest.mark.slow
async def test_error_names_the_port_in_use(tmp_path: Path) -> None:
    async with on_loopback(tmp_path, bind="127.0.0.1:0") as first:
        port = first.address[1]
        second = on_loopback(tmp_path, data_dir=tmp_path / "other", bind=f"127.0.0.1:{port}")
        assert f"port {port}/udp of 127.0.0.1 is in use" in str(await startup_error(second))


@pytest.mark.slow
async def test_busy_default_port_falls_back_to_a_free_one(tmp_path: Path) -> None:
    config = config_of_its_own()
    config = evolve(config, network=evolve(config.network, port=free_port()))
    async with (
        on_loopback(tmp_path, data_dir=tmp_path / "a", config=config) as first,
        on_loopback(tmp_path, data_dir=tmp_path / "b", config=config) as second,
    ):
        assert first.address != second.address


@pytest.mark.slow
async def test_locked_directory_error_names_the_holder(tmp_path: Path) -> None:
    async with on_loopback(tmp_path):
        refusal = await startup_error(on_loopback(tmp_path))
    assert isinstance(refusal, StorageError)
    assert "is in use by a running server (pid " in str(refusal)


@pytest.mark.slow
@about_files
async def test_error_for_another_clusters_directory_names_both_clusters(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, expect=1)
    async with running(shop.server(0)):
        pass
    other = Cluster("warehouse", data_dir=tmp_path / "node-0", config=config_of_its_own())
    refusal = await startup_error(other)
    assert isinstance(refusal, StorageError)
    assert "belongs to the cluster 'shop', not to 'warehouse'" in str(refusal)
    async with running(shop.server(0)):
        pass


async def make_some_history(shop: FileCluster) -> None:
    async with running(shop.server(0)), shop.client() as inventory:
        await inventory.put_item("a")
        await inventory.receive({"a": 5})


@pytest.mark.slow
@about_files
async def test_sole_server_that_has_lost_its_identity_does_not_start(
    tmp_path: Path,
) -> None:
    shop = FileCluster(tmp_path, expect=1)
    await make_some_history(shop)
    (segment,) = (tmp_path / "node-0" / "journal").glob("*")
    content = bytearray(segment.read_bytes())
    middle = content.find(b"shop") + 1
    content[middle] ^= 0xFF
    segment.write_bytes(content)
    refusal = await startup_error(shop.server(0))
    assert isinstance(refusal, CorruptLog)
    assert str(segment) in str(refusal)
    assert "distinv salvage" in str(refusal)
    assert segment.read_bytes() == content


@pytest.mark.slow
@about_files
async def test_store_without_its_journal_is_rejected(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, expect=1)
    await make_some_history(shop)
    shutil.rmtree(tmp_path / "node-0" / "journal")
    refusal = await startup_error(shop.server(0))
    assert isinstance(refusal, StorageError)
    assert "but the journal ends at 0, so part of the journal is missing" in str(refusal)


@pytest.mark.slow
@about_files
async def test_store_of_another_server_is_rejected(tmp_path: Path) -> None:
    for name in ("here", "there"):
        await make_some_history(FileCluster(tmp_path / name, expect=1))
    store = "node-0/store.sqlite3"
    shutil.copy(tmp_path / "there" / store, tmp_path / "here" / store)
    refusal = await startup_error(FileCluster(tmp_path / "here", expect=1).server(0))
    assert "differ at log entry" in str(refusal)


@pytest.mark.slow
@about_files
async def test_lost_store_is_rebuilt_from_the_journal(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, expect=1)
    await make_some_history(shop)
    for file in (tmp_path / "node-0").glob("store.sqlite3*"):
        file.unlink()
    async with running(shop.server(0)), shop.client() as inventory:
        assert (await inventory.level("a")).on_hand == 5
    with sqlite3.connect(tmp_path / "node-0" / "store.sqlite3") as database:
        assert database.execute("SELECT sum(on_hand) FROM levels").fetchone() == (5,)
    database.close()


@pytest.mark.slow
@about_files
async def test_memory_storage_writes_no_files(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, expect=1, storage="memory")
    async with running(shop.server(0)), shop.client() as inventory:
        await inventory.put_item("a")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
async def test_failed_start_releases_its_resources(tmp_path: Path) -> None:
    async with on_loopback(tmp_path, data_dir=tmp_path / "first", bind="127.0.0.1:0") as first:
        port = first.address[1]
        await startup_error(on_loopback(tmp_path, bind=f"127.0.0.1:{port}"))
    async with on_loopback(tmp_path, bind=f"127.0.0.1:{port}") as second:
        assert second.address == ("127.0.0.1", port)


def fail(context: object) -> Any:
    raise KeyError("no such\nthing")


@pytest.mark.parametrize("kind", ["election", "multicast", "transport", "discovery", "storage"])
async def test_error_names_the_plugin_that_failed_to_start(kind: str, tmp_path: Path) -> None:
    refusal = await startup_error(on_loopback(tmp_path, **{kind: fail}))
    assert isinstance(refusal, PluginError)
    assert f"the {kind} fail failed to start: KeyError: 'no such" in str(refusal)


class FailingObserver:
    @hookimpl
    def distinv_observers(self) -> dict[str, Any]:
        return {"watcher": fail}


def test_error_names_the_observer_that_failed_to_start(tmp_path: Path) -> None:
    with pytest.raises(PluginError, match="the observer watcher failed to start: KeyError"):
        on_loopback(tmp_path, plugins=[FailingObserver()])


def test_optional_observer_that_exits_is_skipped() -> None:
    def needs_key(_context: object) -> Any:
        raise SystemExit("set API_KEY")

    group = ObserverGroup([("watcher", needs_key)], "shop", "server-1", optional=["watcher"])
    assert group.failures == ["the observer watcher failed to start: SystemExit('set API_KEY')"]
