"""A server whose data was rolled back closes, unless another repairs it. No other server closes."""

import shutil
import socket

import pytest
from support.backup_shop import DAY, Shop
from support.file_cluster import running
from support.polling import eventually

from distinv.errors import StorageError
from distinv.runtime.cluster import is_up_to_date
from distinv.runtime.maintenance.restore import restore

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
def shop(tmp_path):
    return Shop(tmp_path)


def put_back(older, data):
    shutil.rmtree(data)
    shutil.copytree(older, data)


async def sell(shop, sales=1):
    async with shop.open():
        for _ in range(sales):
            await shop.client.ship({"MUG": 1})
        return (await shop.client.level("MUG")).on_hand


@pytest.fixture
async def older(shop, tmp_path):
    """A copy of the shop's data, with 1,000 mugs."""
    async with shop.open():
        await shop.stock_up()
    return shutil.copytree(shop.data, tmp_path / "node-2")


async def assert_closed(shop):
    with pytest.raises(StorageError, match="was rolled back"):
        async with shop.cluster(expect=1).server(1):
            pytest.fail("the server has started without its backups")


async def test_current_files_open_only_in_place_of_the_older_copy(shop, older, tmp_path):
    await sell(shop)
    current = shutil.copytree(shop.data, tmp_path / "current")
    put_back(older, shop.data)
    with pytest.raises(StorageError, match="was rolled back"):
        await sell(shop)
    shutil.copytree(current, shop.data, dirs_exist_ok=True)
    with pytest.raises(StorageError, match="Copying newer files over it is not enough"):
        await sell(shop)
    put_back(current, shop.data)
    assert await sell(shop) == 998


async def test_older_copy_never_opens_and_a_restored_backup_does(shop, older):
    async with shop.open():
        await shop.trade(days=2)
    put_back(older, shop.data)
    with pytest.raises(StorageError, match="was rolled back"):
        async with shop.open():
            pytest.fail("the server has started")
    await assert_closed(shop)
    shutil.rmtree(shop.data)
    restore(shop.files()[-1], shop.data)
    assert await sell(shop) == 997


@pytest.mark.parametrize("sales", [0, 1, 5])
async def test_older_copy_closes_when_the_folder_returns(shop, older, tmp_path, sales):
    await sell(shop)
    put_back(older, shop.data)
    shop.folder.parent.rename(tmp_path / "unplugged")
    async with shop.open():
        for _ in range(sales):
            await shop.client.ship({"MUG": 1})
        (tmp_path / "unplugged").rename(shop.folder.parent)
        await shop.backups.check()
        with pytest.raises(StorageError, match="was rolled back"):
            await shop.server.serve()
    await assert_closed(shop)


async def test_server_that_stops_before_its_first_check_records_its_sales(shop, older):
    cluster = shop.cluster(expect=1)
    server = cluster.server(1)
    backups = shop.schedule(server, shop.data)
    async with running(server):
        async with cluster.client() as client:
            await client.ship({"MUG": 1})
        await server.stop()
        await backups.finish()
    put_back(older, shop.data)
    with pytest.raises(StorageError, match="was rolled back"):
        await sell(shop)


async def test_copy_that_lacks_no_command_opens(shop, older):
    await sell(shop, sales=0)
    for record in shop.folder.glob(".distinv-progress-*"):
        record.unlink()  # The next record then has a later log index than the copy.
    await sell(shop, sales=0)
    put_back(older, shop.data)
    assert await sell(shop) == 999


async def test_store_that_lags_behind_its_journal_opens(shop, older):
    await sell(shop)
    shutil.copy(older / "store.sqlite3", shop.data)
    assert await sell(shop) == 998


async def test_trial_in_another_directory_closes_neither_itself_nor_the_shop(shop, older):
    original = shop.data
    await sell(shop)
    shop.data = older
    async with shop.open():
        await shop.trade(days=3)
    shop.data = original
    assert await sell(shop) == 998


async def test_trial_on_another_host_does_not_close_the_shop(shop, older, monkeypatch):
    with monkeypatch.context() as elsewhere:
        elsewhere.setattr(socket, "gethostname", lambda: "trial-machine")
        async with shop.open():
            await shop.trade(days=3)
    put_back(older, shop.data)
    assert await sell(shop) == 999


async def test_shop_that_is_reset_opens(shop, older):
    await sell(shop)
    shutil.rmtree(shop.data)
    async with shop.open():
        await shop.stock_up()
    assert await sell(shop) == 999


@pytest.mark.parametrize("jump", [1_000 * DAY, -1_000 * DAY])
async def test_clock_change_does_not_close_the_shop(shop, older, jump):
    shop.now += jump
    await sell(shop)
    shop.now -= jump
    assert await sell(shop) == 998


async def test_damaged_record_does_not_close_the_shop(shop, older):
    (record,) = shop.folder.glob(".distinv-progress-*")
    record.write_text(record.read_text().replace("A", "B"))
    assert await sell(shop) == 999


@pytest.mark.parametrize("rolled_back", [1, 3])
async def test_one_of_three_servers_closes_only_if_none_can_repair_it(shop, tmp_path, rolled_back):
    cluster = shop.cluster(expect=3)

    async def run_all(sales):
        servers = [cluster.server(number) for number in (1, 2, 3)]
        backups = shop.schedule(servers[0], shop.data)
        async with running(*servers), cluster.client() as client:
            for _ in range(sales):
                await client.put_item("MUG")
            seq = (await client.list_items()).as_of
            await eventually(lambda: servers[0].status().seq == seq and is_up_to_date(servers[0]))
            await backups.check()

    await run_all(sales=1)
    directories = [tmp_path / f"node-{number + 1}" for number in range(rolled_back)]
    copies = [shutil.copytree(data, data.with_suffix(".older")) for data in directories]
    await run_all(sales=2)
    for copy, data in zip(copies, directories, strict=True):
        put_back(copy, data)
    if rolled_back == 1:
        await run_all(sales=0)
        assert not (shop.data / "rolled-back").exists()
    else:
        with pytest.raises(StorageError, match="was rolled back"):
            await run_all(sales=0)
