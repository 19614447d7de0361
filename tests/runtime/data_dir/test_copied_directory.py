"""Starting a server on a copy of a running server's data directory."""

import logging
import shutil
from pathlib import Path

import anyio
import pytest
from support.configs import config_of_its_own, free_port, with_timing
from support.file_cluster import FileCluster, running
from support.polling import DEADLINE_S, eventually
from support.virtual_time import both_loops, real_time

from distinv import Cluster, Config, IdentityInUse
from distinv.testing.cluster import CutNetwork, quick
from distinv.testing.conformance.storage_fixtures import copy_live

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time: object) -> object:
    return virtual_time


def patient(config: Config) -> Config:
    """Make the identity check wait long enough for a reply, even on a slow machine."""
    return with_timing(config, identity_check_us=int(DEADLINE_S * 1_000_000))


def contents(directory: Path) -> dict[str, bytes]:
    """Return the journal files' contents. The store is excluded, because SQLite may modify it."""
    journal = directory / "journal"
    return {file.name: file.read_bytes() for file in sorted(journal.iterdir())}


async def startup_error(copy: Cluster) -> str:
    with anyio.fail_after(DEADLINE_S), pytest.raises(IdentityInUse) as error:
        await copy.__aenter__()
    text = str(error.value)
    assert "\n" not in text
    return text


@pytest.mark.slow
@both_loops
async def test_server_does_not_start_on_a_copy_of_a_running_servers_directory(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Each process reports the other's address, and the original keeps running."""
    shop = FileCluster(tmp_path)
    async with (
        running(shop.server(0), shop.server(1), shop.server(2)) as servers,
        shop.client() as inventory,
    ):
        await inventory.put_item("a")
        copy_live(tmp_path / "node-1", tmp_path / "node-9")
        await inventory.receive({"a": 5})
        before = contents(tmp_path / "node-9")
        with caplog.at_level(logging.ERROR, "distinv"):
            text = await startup_error(shop.server(9, config=patient(quick())))
        host, port = servers[1].address
        assert f"another process at {host}:{port} has this server's identity" in text
        assert f"({servers[1].node_id:016x})" in text
        assert "empty data directory" in text
        await eventually(lambda: any("started later" in each.message for each in caplog.records))
        (alarm,) = (each.message for each in caplog.records if "started later" in each.message)
        assert alarm.startswith("node-1: another process at ")
        assert contents(tmp_path / "node-9") == before
        await inventory.ship({"a": 1})
        await eventually(lambda: len({each.status().state_digest for each in servers}) == 1)
        assert all(each.leader is not None for each in servers)


@pytest.mark.slow
async def test_duplicate_server_can_join_after_its_directory_is_emptied(tmp_path: Path) -> None:
    shop = FileCluster(tmp_path, expect=1)
    async with running(shop.server(0)) as (first,):
        copy_live(tmp_path / "node-0", tmp_path / "node-1")
        await startup_error(shop.server(1, config=patient(quick())))
        shutil.rmtree(tmp_path / "node-1")
        listens = with_timing(quick(), discovery_window_us=int(DEADLINE_S * 1_000_000))
        async with running(shop.server(1, config=listens)) as (second,):
            assert second.leader == first.node_id
            assert second.node_id != first.node_id


@pytest.mark.slow
async def test_copied_data_directory_is_usable_once_the_original_server_stops(
    tmp_path: Path,
) -> None:
    """A data directory can be moved to another machine, but cannot be used in two places."""
    shop = FileCluster(tmp_path, expect=1)
    async with running(shop.server(0)) as (first,), shop.client() as inventory:
        await inventory.put_item("a")
        node = first.node_id
    shutil.copytree(tmp_path / "node-0", tmp_path / "node-1")
    async with running(shop.server(1)) as (moved,):
        assert moved.node_id == node


@real_time
async def test_identity_check_works_on_real_sockets(tmp_path: Path) -> None:
    """The probe arrives on the shared beacon port, and the reply goes to its source address."""
    config = patient(config_of_its_own())

    def server(name: str) -> Cluster:
        return Cluster(
            "shop", data_dir=tmp_path / name, bind=f"127.0.0.1:{free_port()}", config=config
        )

    async with running(server("first")):
        copy_live(tmp_path / "first", tmp_path / "second")
        assert "another process at 127.0.0.1:" in await startup_error(server("second"))


@pytest.mark.slow
@both_loops
async def test_newer_of_two_servers_with_the_same_id_stops_when_they_reconnect(
    tmp_path: Path,
) -> None:
    """The copy was partitioned during its identity check, so it started normally."""
    network = CutNetwork()
    shop = FileCluster(
        tmp_path,
        expect=1,
        config=with_timing(quick(), beacon_us=50_000),
        transport=network.open_transport,
        discovery=network.open_discovery,
    )
    async with running(shop.server(0)) as (original,):
        copy_live(tmp_path / "node-0", tmp_path / "node-1")
        copy = shop.server(1, bind="127.0.0.1:5000")
        network.cut(("127.0.0.1", 5000))
        async with copy:
            await copy.ready()  # The single-server cluster now exists twice.
            network.heal()
            with anyio.fail_after(DEADLINE_S), pytest.raises(IdentityInUse, match="started first"):
                await copy.serve()
            assert original.is_leader
            with pytest.raises(IdentityInUse):
                await copy.ready()


class Deaf:
    """A discovery plugin whose `listen` always fails."""

    def targets(self) -> list[tuple[str, int]]:
        return []

    async def listen(self, deliver: object) -> None:
        raise OSError("the interface is gone")

    async def aclose(self) -> None:
        pass


@pytest.mark.slow
@both_loops
async def test_server_starts_even_if_discovery_cannot_listen(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The identity check gets no reply, and the discovery error is logged after startup."""

    async def deaf(context: object) -> Deaf:
        return Deaf()

    shop = FileCluster(tmp_path, expect=1)
    async with running(shop.server(0)):
        pass
    async with running(shop.server(0, discovery=deaf)) as (server,):
        assert server.is_leader
        await eventually(lambda: "the interface is gone" in caplog.text)
