"""The daily backups of a server, with a clock that the tests move."""

import errno
import shutil
from datetime import UTC, datetime, timedelta

import pytest
from support.backup_shop import DAY, Shop
from support.file_cluster import running
from support.polling import eventually

from distinv.backups import folder, job, schedule
from distinv.backups.disk import MARKER
from distinv.runtime.maintenance import backup
from distinv.runtime.maintenance.ledger_archive import archive_cluster
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.stores import summarize

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
def shop(tmp_path):
    return Shop(tmp_path)


async def test_twenty_days_leave_the_newest_fourteen_backups(shop):
    async with shop.open():
        await shop.stock_up()
        (shop.folder / "shop-2020-01-01.backup").write_text("the owner's file")
        first = shop.files()[1]
        renamed = first.rename(first.with_name(f"year-end-{first.name}"))
        await shop.trade(days=20)
        digest = (await shop.client.digest()).value
    foreign, *own, kept = shop.files()
    assert kept == renamed
    assert foreign.read_text() == "the owner's file"
    assert [summarize(path).seq for path in own] == list(range(9, 23))
    assert own[-1].name.startswith(f"shop-{shop.now.astimezone():%Y-%m-%d}-")
    assert summarize(own[-1]).digest == digest
    assert shop.backups.status.last_at == shop.now
    assert not shop.backups.status.is_overdue(shop.now + DAY)
    assert shop.backups.status.is_overdue(shop.now + 2 * DAY)


async def test_first_backup_waits_for_stock_and_for_the_end_of_its_upload(shop):
    async with shop.open():
        await shop.wait(3 * DAY)
        assert shop.jobs == 0
        await shop.client.put_item("MUG")
        await shop.wait(DAY)
        await shop.wait(DAY)
        assert (shop.jobs, shop.files()) == (1, [])
        assert not shop.backups.status.is_overdue(shop.now)
        for _ in range(3):
            await shop.client.receive({"MUG": 1})
            await shop.backups.check()
        assert shop.files() == []
        await shop.backups.check()
    assert [summarize(path).seq for path in shop.files()] == [4]


async def test_shop_that_is_never_quiet_gets_its_first_backup_within_minutes(shop):
    async with shop.open():
        await shop.client.put_item("MUG")
        for _ in range(4):
            await shop.client.receive({"MUG": 1})
            shop.now += timedelta(minutes=1)
            await shop.backups.check()
    assert len(shop.files()) == 1


async def test_backup_is_taken_at_a_start_only_if_the_newest_is_a_day_old(shop):
    async with shop.open():
        await shop.stock_up()
    for hours, files in (23, 1), (2, 2), (72, 3):
        shop.now += timedelta(hours=hours)
        async with shop.open():
            assert len(shop.files()) == files
            assert not shop.backups.status.has_lost_history


@pytest.mark.parametrize("jump", [1_000 * DAY, -1_000 * DAY])
async def test_wrong_clock_neither_stops_the_backups_nor_floods_them(shop, jump):
    async with shop.open():
        await shop.stock_up()
        await shop.wait(jump)
        await shop.wait(-jump)
        for _ in range(3):
            await shop.wait(timedelta(minutes=5))
        assert len(shop.files()) == 2
        await shop.trade(days=2)
    assert len(shop.files()) == 4


@pytest.mark.parametrize("is_restored", [True, False])
async def test_restored_or_emptied_shop_displaces_no_backup(shop, is_restored):
    async with shop.open():
        await shop.stock_up()
        await shop.trade(days=2)
    originals = shop.files()
    shutil.rmtree(shop.data)
    if is_restored:
        restore(originals[0], shop.data, keep_numbers=True)
    async with shop.open():
        await shop.wait(DAY)
        assert len(shop.files()) == 3 + 2 * is_restored
        assert shop.backups.status.has_other_cluster
        await shop.stock_up()
        await shop.trade(days=15)
    assert set(originals) < set(shop.files())
    assert len(shop.files()) == 3 + 14
    assert not shop.backups.status.has_lost_history


async def test_shop_whose_items_are_deleted_displaces_no_backup(shop):
    async with shop.open():
        await shop.stock_up()
        originals = shop.files()
        await shop.client.ship({"MUG": 1_000})
        await shop.client.delete_item("MUG")
        for _ in range(3):
            await shop.wait(DAY)
    assert shop.files() == originals


async def start_older_copy_elsewhere(shop, tmp_path):
    """Trade for five days, and then go on with a copy of the first. Return the good backups."""
    async with shop.open():
        await shop.stock_up()
    shutil.copytree(shop.data, tmp_path / "node-2")
    async with shop.open():
        await shop.trade(days=5)
    shop.data = tmp_path / "node-2"
    return shop.contents()


async def test_older_copy_of_the_data_that_sells_on_displaces_no_backup(shop, tmp_path, caplog):
    good = await start_older_copy_elsewhere(shop, tmp_path)
    async with shop.open():
        assert "its seq is 2, and not 7" in caplog.text
        assert shop.backups.status.has_lost_history
        await shop.trade(days=3, sales=10)
    async with shop.open():
        await shop.trade(days=17)
    assert good < shop.contents()
    assert len(shop.files()) == len(good) + 14
    assert shop.backups.status.kept == len(good)
    assert caplog.text.count("lacks changes") == 1


async def test_older_copy_is_noticed_after_it_has_overtaken_the_backups(shop, tmp_path, caplog):
    good = await start_older_copy_elsewhere(shop, tmp_path)
    shop.folder.parent.rename(tmp_path / "unplugged")
    async with shop.open():
        await shop.trade(days=1, sales=10)
    (tmp_path / "unplugged").rename(shop.folder.parent)
    async with shop.open():
        assert "other commands in their place" in caplog.text
        await shop.trade(days=14)
    assert good < shop.contents()


async def test_archived_history_is_not_taken_for_an_older_copy(shop, tmp_path):
    async with shop.open():
        await shop.stock_up()
        await shop.client.ship({"MUG": 1})
        last = await shop.client.ship({"MUG": 1})
        await archive_cluster(shop.client, last.seq, tmp_path / "old.archive")
        await shop.trade(days=2)
    assert len(shop.files()) == 3
    assert shop.backups.status.kept == 0


async def test_damaged_backup_does_not_stop_the_next_ones(shop):
    async with shop.open():
        await shop.stock_up()
        await shop.trade(days=1)
        shop.files()[-1].write_bytes(b"damaged")
        await shop.trade(days=1)
    assert summarize(shop.files()[-1]).seq == 4
    assert (shop.backups.status.problem, shop.backups.status.kept) == ("", 0)


async def test_missing_disk_is_reported_and_tried_again(shop, caplog):
    shop.folder.parent.rmdir()
    async with shop.open():
        await shop.stock_up()
        assert not shop.folder.parent.exists()
        assert "connect its disk" in shop.backups.status.problem
        assert caplog.text.count("the daily backup has failed") == 1
        shop.folder.parent.mkdir()
        await shop.wait(timedelta(minutes=1))
    assert len(shop.files()) == 1
    assert shop.backups.status.problem == ""


async def test_unmounted_disk_is_not_replaced_by_its_mount_point(shop, monkeypatch, caplog):
    with monkeypatch.context() as mounted:
        mounted.setattr(folder.BackupFolder, "is_on_disk_of", lambda *_: False)
        async with shop.open():
            await shop.stock_up()
            shutil.rmtree(shop.folder)
            mounted.undo()
            await shop.trade(days=1)
    assert "no longer mounted" in shop.backups.status.problem
    async with shop.open():
        await shop.trade(days=1)
        assert shop.backups.status.is_disk_missing
        assert shop.backups.status.problem.endswith(f"create the empty file {shop.folder / MARKER}")
        assert not shop.folder.exists()
        shop.folder.mkdir()
        (shop.folder / MARKER).touch()
        await shop.trade(days=1)
    assert (shop.backups.status.problem, shop.backups.status.is_disk_missing) == ("", False)
    assert shop.files()
    assert caplog.text.count("on the same disk as the data") == 1


def report_little_space(patch):
    """The copy itself would fit, but would leave the server on the same disk too little."""
    usage = shutil.disk_usage(".")._replace(total=10**11, free=10**8)
    patch.setattr(folder.shutil, "disk_usage", lambda path: usage)


def fail_while_writing(patch):
    def copy(store, path):
        path.write_bytes(b"half")
        raise OSError(errno.ENOSPC, "No space left on device", str(path))

    patch.setattr(backup, "copy_in_use", copy)


@pytest.mark.parametrize("fill_disk", [report_little_space, fail_while_writing])
async def test_full_destination_loses_no_backup_and_is_tried_again(shop, monkeypatch, fill_disk):
    monkeypatch.setattr(folder, "ROTATED_MAX", 3)
    async with shop.open():
        await shop.stock_up()
        await shop.trade(days=2)
        before = shop.files()
        with monkeypatch.context() as patch:
            fill_disk(patch)
            await shop.trade(days=4)
        assert shop.entries() == before
        assert "full" in shop.backups.status.problem
        assert shop.backups.status.errno == errno.ENOSPC
        assert shop.backups.status.is_overdue(shop.now)
        await shop.wait(timedelta(minutes=1))
    assert shop.files()[:2] == before[1:]
    assert summarize(shop.files()[2]).seq == 8
    assert shop.backups.status.problem == ""


_KILLED_JOB = """
import os, signal, {module}
{module}.{function} = lambda *_: os.kill(os.getpid(), signal.SIGKILL)
from distinv.backups import job
job.main()
"""


@pytest.mark.parametrize(
    ("module", "function", "is_named"),
    [
        ("distinv.runtime.maintenance.backup", "check_file", False),
        ("distinv.backups.job", "give_name", False),
        ("distinv.backups.folder", "BackupFolder.rotate", True),
    ],
)
async def test_kill_during_a_backup_loses_none(
    shop, monkeypatch, tmp_path, module, function, is_named
):
    (tmp_path / "killed_job.py").write_text(_KILLED_JOB.format(module=module, function=function))
    monkeypatch.syspath_prepend(tmp_path)
    async with shop.open():
        await shop.stock_up()
        await shop.trade(days=13)
        before = shop.files()
        with monkeypatch.context() as patch:
            patch.setattr(job, "__name__", "killed_job")
            patch.setattr(shop.backups, "_run_job", schedule.run_in_process)
            shop.now += DAY
            await shop.backups.check()
        assert "killed" in shop.backups.status.problem
        assert shop.files()[:14] == before
        assert len(shop.files()) == 14 + is_named
        await shop.trade(days=1)
    await eventually(lambda: shop.entries() == shop.files())
    assert [summarize(path).seq for path in shop.files()][-1] == 16
    assert len(shop.files()) == 14


async def test_servers_with_one_name_and_one_folder_rotate_their_own_files(
    shop, tmp_path, monkeypatch
):
    monkeypatch.setattr(folder, "ROTATED_MAX", 2)
    cluster = shop.cluster(expect=3)
    servers = [cluster.server(number, server_name="data") for number in (1, 2, 3)]
    async with running(*servers), cluster.client() as client:
        schedules = [shop.schedule(servers[n], tmp_path / f"node-{n + 1}") for n in (0, 1)]
        await client.put_item("MUG")
        for day in range(4):
            seq = (await client.receive({"MUG": 1})).seq
            await eventually(lambda: all(each.status().seq == seq for each in servers))  # noqa: B023
            shop.now += DAY
            await schedules[0].check()
            if day == 0:
                await schedules[1].check()
    assert [summarize(path).seq for path in shop.files()] == [2, 4, 5]
    assert [each.status.kept for each in schedules] == [0, 0]


@pytest.mark.parametrize("name", ["shop/0", "-x", "Büro 1\n", "..", "x" * 300])
def test_any_cluster_name_gives_a_file_that_is_found_again(tmp_path, name):
    backups = folder.BackupFolder(tmp_path, name, cluster_id=1, node_id=2)
    path = backups.new_path(7, datetime.now(UTC))
    path.touch()
    assert [file.path for file in backups.files()] == [path]
    assert not path.name.startswith(("-", "."))
