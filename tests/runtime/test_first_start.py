"""One name is one shop: an empty server founds no cluster that may already exist."""

import logging
import os
import shutil
from contextlib import AsyncExitStack

import anyio
import pytest
from support.configs import with_timing
from support.file_cluster import FileCluster, running
from support.polling import eventually
from support.virtual_time import real_time

from distinv import ConfigError, InvalidRequest, NoQuorum, PermissionDenied, new_key
from distinv._util.disk.paths import state_folder
from distinv.client.admin.initializing import _ask, initialize
from distinv.config import SECOND
from distinv.credentials import make_claims
from distinv.runtime import known_servers, startup
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.restore import restore
from distinv.testing import MemoryCluster
from distinv.testing.cluster import quick
from distinv.testing.processes import ServerProcesses
from distinv.wire.keyring import make_credential

pytestmark = pytest.mark.anyio

KEY = new_key()
LONG_S = 20
"""Many discovery windows, in virtual time."""


@pytest.fixture
def anyio_backend(virtual_time):
    return virtual_time


# --- with a key -------------------------------------------------------------------------------


@pytest.mark.parametrize("access", [{"key": KEY}, {"insecure": True}], ids=["key", "insecure"])
async def test_empty_servers_with_a_key_or_insecure_found_no_cluster(tmp_path, caplog, access):
    caplog.set_level(logging.INFO)
    shop = FileCluster(tmp_path, expect=None, **access)
    async with shop.server(1), shop.server(2), shop.client(**access) as client:
        await anyio.sleep(LONG_S)
        assert [server.cluster_id for server in await client.status()] == [0, 0]
    assert "run `distinv init` once" in caplog.text


async def test_client_of_a_waiting_server_is_told_of_init(tmp_path):
    shop = FileCluster(tmp_path, expect=None, key=KEY)
    async with shop.server(1), shop.client(key=KEY) as client:
        with pytest.raises(NoQuorum, match=r"node-1 has no data.*`distinv init`"):
            await client.list_items()
        with pytest.raises(NoQuorum, match="`distinv init`"):
            await client.put_item("MUG")


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 2, 3, 5])
async def test_init_creates_one_cluster_of_all_waiting_servers(tmp_path, count):
    shop = FileCluster(tmp_path, expect=None, key=KEY)
    async with AsyncExitStack() as stack:
        for number in range(count):
            await stack.enter_async_context(shop.server(number))
        client = await stack.enter_async_context(shop.client(key=KEY))
        assert await initialize(client, LONG_S)
        await client.put_item("MUG")
        assert not await initialize(client, LONG_S)
        await anyio.sleep(LONG_S)
        replies = await (await stack.enter_async_context(shop.client(key=KEY))).status()
        assert [(each.cluster_id, each.seq) for each in replies] == [
            (replies[0].cluster_id, 1)
        ] * count


@pytest.mark.slow
async def test_server_that_loses_its_data_waits_again_after_init(tmp_path):
    shop = FileCluster(tmp_path, expect=None, key=KEY)
    async with shop.server(1), shop.client(key=KEY) as client:
        await initialize(client, LONG_S)
    shutil.rmtree(tmp_path / "node-1")
    async with shop.server(1), shop.client(key=KEY) as client:
        await anyio.sleep(LONG_S)
        assert [server.cluster_id for server in await client.status()] == [0]


@pytest.mark.slow
async def test_init_needs_the_right_to_operate(tmp_path):
    shop = FileCluster(tmp_path, expect=None, key=KEY)
    till = make_credential(KEY, make_claims("till", may="till"))
    async with shop.server(1), shop.client(key=till) as client:
        with pytest.raises(PermissionDenied, match="operate"):
            await initialize(client, LONG_S)
        await anyio.sleep(LONG_S)
        assert [server.cluster_id for server in await client.status()] == [0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "cause"), [({"never_vote": True}, "--never-vote"), ({"expect": 3}, "3 servers")]
)
async def test_init_passes_over_a_server_that_must_not_found(tmp_path, options, cause):
    shop = FileCluster(tmp_path, expect=None, key=KEY)
    async with shop.server(1, **options), shop.client(key=KEY) as client:
        with pytest.raises(InvalidRequest, match=cause):
            await initialize(client, LONG_S)
    async with shop.server(1, never_vote=True), shop.server(2), shop.client(key=KEY) as client:

        async def both_answer():
            return len(await client.status()) == 2

        await eventually(both_answer)
        assert await initialize(client, LONG_S)
        assert (await client.cluster()).leader == "node-2"


# --- without a key ----------------------------------------------------------------------------


@pytest.fixture
def on_this_machine(monkeypatch):
    """Let servers on a network in memory use the records, as those on loopback do."""
    monkeypatch.setattr(startup.RuntimeContext, "is_in_memory_network", False)


@pytest.fixture
async def shop(tmp_path, on_this_machine):
    """A stopped shop with one item, in `node-1`."""
    shop = FileCluster(tmp_path, expect=None)
    async with running(shop.server(1)), shop.client() as client:
        await client.put_item("MUG")
    return shop


async def skus_at(shop, number):
    async with running(shop.server(number)), shop.client() as client:
        return [item.sku for item in await client.list_items()]


@pytest.mark.parametrize("options", [{}, {"expect": 1}, {"storage": "memory"}])
async def test_empty_server_exits_with_the_path_of_the_stopped_shop(shop, tmp_path, options):
    for _ in range(2):
        with pytest.raises(ConfigError, match=f"has its data in {tmp_path / 'node-1'}, and is not"):
            await shop.server(2, **options).open()
    assert await skus_at(shop, 1) == ["MUG"]


@pytest.mark.parametrize("expect", [None, 1])
async def test_init_refuses_with_the_path_of_the_stopped_shop(shop, tmp_path, expect, caplog):
    path = f"has its data in {tmp_path / 'node-1'}"
    async with shop.server(2, key=KEY, expect=expect), shop.client(key=KEY) as client:
        with pytest.raises(InvalidRequest, match=f"{path}.*delete that data"):
            await initialize(client, LONG_S)
        (server,) = await client.status()
        assert path in (await _ask(client, server.node, LONG_S)).detail
        await anyio.sleep(LONG_S)
        assert [server.cluster_id for server in await client.status()] == [0]
    assert (path in caplog.text) == bool(expect)


@pytest.mark.slow
async def test_init_does_not_turn_to_a_machine_without_the_record(shop, monkeypatch):
    async with shop.server(2, key=KEY), shop.client(key=KEY) as client:
        monkeypatch.setenv("XDG_STATE_HOME", os.devnull)
        async with shop.server(3, key=KEY):
            with pytest.raises(InvalidRequest, match="On the machine of node-2"):
                await initialize(client, LONG_S)


@pytest.mark.slow
async def test_init_creates_the_shop_again_after_its_data_is_deleted(shop, tmp_path):
    shutil.rmtree(tmp_path / "node-1")
    async with shop.server(2, key=KEY), shop.client(key=KEY) as client:
        assert await initialize(client, LONG_S)


@pytest.mark.slow
async def test_init_refuses_while_a_server_without_a_key_searches(shop):
    config = with_timing(quick(), discovery_window_us=LONG_S * SECOND)

    async def start():
        with pytest.raises(ConfigError, match="node-1"):
            await shop.server(2, config=config).open()

    async with anyio.create_task_group() as group, shop.client() as client:
        group.start_soon(start)
        with pytest.raises(InvalidRequest, match="node-1"):
            await initialize(client, LONG_S)


async def test_damaged_record_stops_only_an_empty_server(shop):
    (record,) = (state_folder() / "servers").iterdir()
    record.write_text("damaged")
    with pytest.raises(ConfigError, match=f"{record} cannot be read"):
        await shop.server(2).open()
    assert await skus_at(shop, 1) == ["MUG"]
    assert "node-1" in known_servers.describe_existing_data("shop")


def test_unreadable_folder_of_records_may_hide_data():
    folder = state_folder() / "servers"
    state_folder().mkdir(parents=True)
    assert known_servers.describe_existing_data("shop") == ""
    folder.touch()  # Unlike a mode, this also keeps root from listing it.
    assert f"{folder} cannot be read" in known_servers.describe_existing_data("shop")


@pytest.mark.slow
async def test_empty_server_joins_the_running_shop(shop):
    async with running(shop.server(1)):
        assert await skus_at(shop, 2) == ["MUG"]


@pytest.mark.slow
@pytest.mark.parametrize("number", [1, 2])
async def test_deleting_the_data_directory_resets_the_shop(shop, tmp_path, number):
    shutil.rmtree(tmp_path / "node-1")
    assert await skus_at(shop, number) == []


@pytest.mark.slow
async def test_restored_shop_is_known_before_its_first_start(shop, tmp_path):
    back_up(tmp_path / "node-1", tmp_path / "shop.backup")
    shutil.rmtree(tmp_path / "node-1")
    restore(tmp_path / "shop.backup", tmp_path / "node-2")
    with pytest.raises(ConfigError, match="node-2"):
        await shop.server(1).open()
    assert await skus_at(shop, 2) == ["MUG"]


@pytest.mark.slow
async def test_shop_of_an_earlier_release_is_recorded_at_its_next_start(shop):
    shutil.rmtree(state_folder())
    assert await skus_at(shop, 1) == ["MUG"]
    with pytest.raises(ConfigError, match="node-1"):
        await shop.server(2).open()


@pytest.mark.slow
async def test_empty_server_exits_while_the_disk_of_the_shop_is_not_mounted(
    tmp_path, on_this_machine, monkeypatch
):
    disk = tmp_path / "disk"
    shop = FileCluster(disk, expect=None)
    with monkeypatch.context() as mounted:
        mounted.setattr(os.path, "ismount", lambda path: os.fsdecode(path) == str(disk))
        await skus_at(shop, 1)
    disk.rename(tmp_path / "elsewhere")
    with pytest.raises(ConfigError, match=f"the disk at {disk} is not mounted") as raised:
        await shop.server(1).open()
    (record,) = (state_folder() / "servers").iterdir()
    assert f"delete {record}" in str(raised.value)
    record.unlink()
    assert await skus_at(shop, 1) == []


@pytest.mark.slow
async def test_server_starts_without_a_writable_state_folder(
    tmp_path, on_this_machine, monkeypatch
):
    monkeypatch.setenv("XDG_STATE_HOME", os.devnull)
    assert await skus_at(FileCluster(tmp_path, expect=None), 1) == []


async def test_record_concerns_only_its_own_cluster_name(shop):
    assert known_servers.describe_existing_data("shop")
    assert not known_servers.describe_existing_data("other")


def test_temporary_data_leaves_no_lasting_record(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    known_servers.record_server("shop", tmp_path / "data")
    assert not state_folder().exists()


@pytest.mark.slow
@real_time
async def test_test_clusters_leave_no_record(tmp_path, quick_program):
    async with MemoryCluster(1), ServerProcesses(1, directory=tmp_path, program=quick_program):
        pass
    assert not state_folder().exists()
