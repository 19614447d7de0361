"""Durable.

An acknowledged command is on the disks of a majority of the servers. It survives even if all of
them lose power, provided that the disks honor syncs.

In these tests, a power failure discards every write that was not synced.
"""

from functools import partial

import pytest
from machinery import ELECTING_SERVERS, SERVERS, SOON, through

from distinv import InventoryStore, OutcomeUnknown, Unavailable

pytestmark = pytest.mark.anyio


async def test_acknowledged_command_survives_a_power_failure(shop):
    await shop.till.ship({"MUG": 1})

    await shop.lose_power()
    await shop.start()

    assert await shop.till.available("MUG") == 4


@through(*SERVERS)
async def test_acknowledged_command_survives_without_the_server_that_acknowledged_it(shop):
    server = await shop.server_of(shop.till)
    await shop.till.ship({"MUG": 1})

    await shop.lose_power()
    await shop.start(*shop.servers_except(server))

    assert await shop.till.available("MUG") == 4


@through(*SERVERS)
async def test_server_acknowledges_no_command_that_is_only_on_its_own_disk(shop):
    shop.cut_off(await shop.server_of(shop.till), shop.till)

    with pytest.raises((Unavailable, OutcomeUnknown)):
        await shop.till.ship({"MUG": 1}, timeout=SOON)


@through(*ELECTING_SERVERS)
async def test_command_is_not_acknowledged_until_a_follower_has_synced_it(shop):
    sell = partial(shop.till.ship, {"MUG": 1}, idempotency_key="order-1")
    follower, other_follower = shop.servers_except(await shop.leader())

    shop.stall_disks(follower, other_follower)  # Both still receive the command.
    with pytest.raises(OutcomeUnknown):
        await sell(timeout=SOON)

    shop.resume_disks(follower)  # Two disks of three are a majority.
    await sell()
    assert await shop.till.available("MUG") == 4


@through(*ELECTING_SERVERS)
async def test_leader_does_not_count_towards_the_majority_until_it_has_synced(shop):
    leader = await shop.leader()
    follower, other_follower = shop.servers_except(leader)
    shop.confine(shop.till, follower)  # A follower replies as soon as the leader commits.
    await shop.till.ship({"PLATE": 1})

    shop.stall_disks(leader, other_follower)

    with pytest.raises(OutcomeUnknown):
        await shop.till.ship({"MUG": 1}, timeout=SOON)


@through("store", "asyncio")
async def test_backup_survives_a_power_failure(shop, disk, tmp_path):
    backups = tmp_path / "backups"
    backups.mkdir()
    await shop.till.ship({"MUG": 1})

    await shop.back_up(backups / "monday")
    disk.restore(backups, disk.image(backups))

    assert (backups / "monday").exists()
    with InventoryStore(backups / "monday") as backup:
        assert backup.available("MUG") == 4


@through("asyncio")
async def test_backup_of_a_data_directory_survives_a_power_failure(shop, disk, tmp_path):
    backups = tmp_path / "backups"
    backups.mkdir()
    server = await shop.leader()
    await shop.stop(server)

    shop.back_up_files_of(server, backups / "monday")

    assert disk.image(backups)["monday"] == (backups / "monday").read_bytes()


@through("store", "asyncio")
async def test_backup_gets_its_name_only_after_its_content_is_synced(shop, disk, tmp_path):
    """Otherwise, a power failure could leave a partial file that looks like a backup."""
    backup = tmp_path / "monday"
    contents_under_the_name = set()

    def look_at_the_backup():
        if backup.exists():
            contents_under_the_name.add(disk.synced_content(backup))

    disk.before_each_sync = look_at_the_backup
    await shop.back_up(backup)
    look_at_the_backup()

    assert contents_under_the_name == {backup.read_bytes()}
