"""Today's till with the claims of a real till of 0.7.0, and with real servers of that release."""

from __future__ import annotations

import itertools
import shutil
import subprocess
import sys
from contextlib import closing, suppress
from pathlib import Path

import pytest
from released import RELEASES, extract
from released_till_shop import CASES
from support.polling import eventually
from support.till_shop import DAY, Killed, TillShop
from support.upgradable_servers import UpgradableServers

from distinv import Till

pytestmark = pytest.mark.slow

CONVERTED = dict.fromkeys(CASES, 0) | {"waiting": -2, "partly": -1, "released": -2, "counted": 5}


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    return extract(RELEASES[7], tmp_path_factory)


@pytest.fixture(scope="module")
def old_files(release, tmp_path_factory):
    folder = tmp_path_factory.mktemp("old-till")
    command = [sys.executable, Path(__file__).with_name("released_till_shop.py")]
    subprocess.run(command, cwd=folder, env={"PYTHONPATH": str(release)}, check=True)
    return folder


@pytest.fixture
def shop(old_files, tmp_path):
    with closing(TillShop(shutil.copytree(old_files, tmp_path / "shop"))) as shop:
        shop.wait(DAY)
        shop.replace_store(shop.folder / "with-claims")
        yield shop


def nets(shop):
    assert not any(level.waiting or level.committed for level in shop.store.iter_levels())
    return {case: shop.net(case) for case in CASES}


@pytest.mark.parametrize("fault", ["killed", "applied and killed", "delayed and killed"])
@pytest.mark.parametrize("moment", range(8))
def test_claims_become_shortfalls_once_and_with_their_times(shop, fault, moment):
    till = shop.open_till()
    commands = itertools.count()
    till.connection.fault = lambda sends: fault if sends and next(commands) == moment else None
    with suppress(Killed):
        till.sync()
    till.connection.fault = lambda sends: None
    till.restart()
    assert till.sync()
    shop.deliver_delayed()
    assert nets(shop) == CONVERTED
    assert len({entry.occurred_at for entry in shop.store.iter_ledger() if entry.note}) == 1


def test_restores_keep_the_sales_and_the_stored_dismissals(shop):
    till = shop.open_till()
    assert till.sync()
    shop.replace_store(shop.folder / "with-claims")
    assert till.sync()
    assert nets(shop) == CONVERTED
    shop.replace_store(shop.folder / "before-sales")
    assert till.sync()
    assert nets(shop) == dict.fromkeys(CASES, -2) | {"dismissed": 1, "pending": 1}


@pytest.mark.parametrize("is_converted", [False, True])
def test_claimed_sale_can_be_voided_or_dismissed(shop, is_converted):
    till = shop.open_till()
    if is_converted:
        till.sync()
    till.dismiss("waiting")
    for case in "partly", "dismissed", "counted":
        till.void(case)
    assert till.sync()
    assert nets(shop) == CONVERTED | {"waiting": 0, "partly": 2, "dismissed": 1}


def test_claims_stay_until_the_goods_or_the_upgrade_arrive(shop):
    shop.is_upgraded = False
    shop.stock(partly=1)
    till = shop.open_till()
    till.sync()
    assert till.waiting() == {case: ("stock", {case: 2}) for case in ("waiting", "released")}
    shop.is_upgraded = True
    assert till.sync()
    assert nets(shop) == CONVERTED | {"partly": 0}


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_till_keeps_booking_while_its_servers_are_upgraded(release, tmp_path):
    async with (
        UpgradableServers(release) as servers,
        servers.client(timeout=60) as client,
        Till(client, "till-7", journal=tmp_path / "till.db", background=False) as till,
    ):
        await client.put_item("MUG")
        await client.put_item("BAG")
        await client.receive({"MUG": 10})
        await till.sell("mistake", {"MUG": 5})
        assert await till.sync()
        await till.void("mistake")
        for number, server in enumerate(servers.servers, 1):
            await client.transfer_leadership(servers.servers[0].name)
            await till.sell(number, {"MUG": 1, "BAG": 1})
            assert not await till.sync()
            assert {receipt.waits_for for receipt in await till.unbooked()} == {"stock"}
            assert await client.available("MUG") == 10 - number
            await server.stop()
            await servers.start_upgraded(server)
        await eventually(till.sync, 90, every_s=0.2)
        assert (await client.level("BAG")).shortfall == 3
