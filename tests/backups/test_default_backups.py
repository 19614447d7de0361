"""The backups of a server without `--backups`, and the alarm for a failed or overdue backup."""

import os
import shutil
from datetime import timedelta

import anyio
import pytest
from support.backup_shop import DAY, Shop
from support.file_cluster import running
from support.other_account import NEEDS_ROOT, OTHER_UID
from support.polling import eventually

from distinv.backups import folder
from distinv.backups.folder import BackupFolder
from distinv.runtime.cluster import is_up_to_date
from distinv.runtime.maintenance.doubts import Freshness
from distinv.runtime.maintenance.stores import summarize
from distinv.sharedlog.memory import MemoryLogService
from distinv.telemetry.metrics import ServerMetrics

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
def shop(tmp_path):
    shop = Shop(tmp_path)
    shop.use_default_folder()
    return shop


async def check_when_current(servers, schedules, seq):
    await eventually(
        lambda: all(each.status().seq == seq and is_up_to_date(each) for each in servers)
    )
    for _ in range(2):  # A first backup waits for a quiet moment.
        async with anyio.create_task_group() as group:
            for each in schedules:
                group.start_soon(each.check)


@pytest.mark.parametrize("kind", ["voters", "copies", "shared log"])
async def test_shop_that_grows_to_three_servers_has_backups_of_each(
    shop, tmp_path, monkeypatch, kind
):
    monkeypatch.setattr(folder, "ROTATED_MAX", 2)
    cluster = shop.cluster(expect=1)
    settings = {"log": MemoryLogService().open, "expect": None} if kind == "shared log" else {}
    async with running(cluster.server(1, **settings)), cluster.client() as client:
        await client.put_item("MUG")
    servers = [cluster.server(1, **settings)]
    settings |= {"expect": None, "never_vote": kind == "copies"}
    servers += [cluster.server(number, **settings) for number in (2, 3)]
    schedules = [shop.schedule(servers[n], tmp_path / f"node-{n + 1}") for n in range(3)]
    async with running(*servers), cluster.client() as client:
        for _ in range(3):
            seq = (await client.receive({"MUG": 1})).seq
            shop.now += DAY
            await check_when_current(servers, schedules, seq)
        assert (await client.cluster()).backup_problems == ()
    assert [summarize(path).seq for path in shop.files()] == [3, 3, 3, 4, 4, 4]
    assert [each.status.kept for each in schedules] == [0, 0, 0]


async def test_server_that_has_yet_to_join_reports_no_problem(shop):
    server = shop.cluster(expect=3).server(1)
    shop.backups = shop.schedule(server, shop.data)
    async with server:
        shop.now += DAY
        assert server.status().backup_problem == ""
        await server.stop()
        await shop.backups.finish()
    assert shop.jobs == 0


async def test_server_that_is_cut_off_postpones_its_backup(shop):
    cluster = shop.cluster(expect=3)
    server = cluster.server(1)
    shop.backups = shop.schedule(server, shop.data)
    async with server:
        async with running(cluster.server(2), cluster.server(3)), cluster.client() as client:
            await client.put_item("MUG")
            seq = (await client.receive({"MUG": 1})).seq
            await eventually(lambda: server.status().seq == seq)
        await eventually(lambda: not is_up_to_date(server) and Freshness.of(shop.data).is_overdue)
        await shop.wait(timedelta(minutes=1))
        assert (shop.jobs, server.status().backup_problem) == (0, "")
        await shop.wait(DAY)
        assert "is overdue" in server.status().backup_problem
        async with running(cluster.server(2)):
            await check_when_current([server], [shop.backups], seq)
        assert (len(shop.files()), server.status().backup_problem) == (1, "")


@NEEDS_ROOT
async def test_default_backups_of_root_belong_to_the_owner_of_the_home(shop, tmp_path, monkeypatch):
    home = tmp_path / "home"
    home.mkdir()
    os.chown(home, OTHER_UID, OTHER_UID)
    monkeypatch.setenv("XDG_STATE_HOME", str(home / ".local" / "state"))
    shop.use_default_folder()
    async with shop.open():
        await shop.stock_up()
    assert len(shop.files()) == 1
    assert {path.stat().st_uid for path in home.rglob("*")} == {OTHER_UID}


async def test_unusable_default_folder_is_reported_and_the_shop_sells_on(shop):
    shop.folder.parent.mkdir(parents=True, exist_ok=True)
    shop.folder.touch()
    async with shop.open():
        await shop.stock_up()
        await shop.trade(days=1)
        (problem,) = (await shop.client.cluster()).backup_problems
        assert problem.startswith("node-1: the daily backup has failed")
        shop.folder.unlink()
        await shop.wait(timedelta(minutes=1))
        assert (await shop.client.cluster()).backup_problems == ()


async def test_overdue_backup_is_in_the_status_and_the_metrics(shop):
    metrics = ServerMetrics()
    cluster = shop.cluster(expect=1)
    server = cluster.server(1, plugins=[metrics])
    shop.backups = shop.schedule(server, shop.data)

    def gauge():
        return metrics.registry.get_sample_value("distinv_backup_failing")

    async with running(server), cluster.client() as shop.client:
        await shop.stock_up()
        await eventually(lambda: gauge() == 0)
        shop.now += 2 * DAY
        assert "is overdue" in server.status().backup_problem
        await eventually(lambda: gauge() == 1)


@pytest.mark.parametrize("is_on_data_disk", [True, False])
def test_default_backup_leaves_twice_the_database_free(tmp_path, monkeypatch, is_on_data_disk):
    store = tmp_path / "store"
    store.write_bytes(bytes(1_000))
    backups = BackupFolder(tmp_path / "backups", "shop", 1, 2)
    usage = shutil.disk_usage(tmp_path)
    free_bytes = 2_999

    def disk_usage(path):
        return usage._replace(total=5_000 if path == backups.path else 6_000, free=free_bytes)

    monkeypatch.setattr(folder.shutil, "disk_usage", disk_usage)
    monkeypatch.setattr(BackupFolder, "is_on_disk_of", lambda *_: is_on_data_disk)
    backups.check_room(store, is_default=False)
    with pytest.raises(OSError, match="too full"):
        backups.check_room(store, is_default=True)
    free_bytes = 3_000
    backups.check_room(store, is_default=True)
