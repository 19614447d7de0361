"""Stored limits change only on request. The invariants are in `server/log/cluster_settings.py`."""

from functools import partial

import pytest
from support.runtime.changing_limits import LONG, WEEK, kept_us, restart, shop

from distinv import InvalidRequest, InventoryStore
from distinv.config import Limits
from distinv.runtime import driver, startup
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.recovery import recover
from distinv.runtime.maintenance.restore import restore
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.processes import ServerProcesses

pytestmark = pytest.mark.anyio

on_both_logs = pytest.mark.parametrize("shared_log", [False, True])


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


@pytest.mark.slow
@on_both_logs
async def test_restart_changes_only_the_limits_that_it_names(shared_log):
    async with shop(shared_log, keys_kept_us=LONG) as (cluster, client):
        for server in cluster.servers:
            await restart(cluster, [server], counts_max=7)
            assert await kept_us(cluster, client) == LONG
        assert (await client.cluster()).other_limits == ()
        await restart(cluster, cluster.servers, keys_kept_us=WEEK)
        assert await kept_us(cluster, client) == WEEK
        assert (await client.limits())["counts_max"] == 7


@pytest.mark.slow
async def test_option_of_the_leader_alone_changes_no_limit():
    async with shop(False, keys_kept_us=LONG) as (cluster, client):
        await restart(cluster, cluster.servers)
        odd, second = await cluster.followers()
        await restart(cluster, [odd], keys_kept_us=WEEK)
        await client.transfer_leadership(odd.name)
        assert await kept_us(cluster, client) == LONG
        assert odd.is_leader
        assert "has different limits" in (await client.cluster()).other_limits[0]
        await restart(cluster, [second], keys_kept_us=WEEK)
        await client.transfer_leadership(odd.name)
        assert await kept_us(cluster, client) == WEEK


@on_both_logs
async def test_restart_with_the_old_option_does_not_undo_a_limit_change(shared_log, caplog):
    async with shop(shared_log, keys_kept_us=WEEK) as (cluster, client):
        assert (await client.limits(keys_kept_us=LONG))["keys_kept_us"] == LONG
        await restart(cluster, cluster.servers, keys_kept_us=WEEK)
        assert await kept_us(cluster, client) == LONG
        assert f"overrides this server's option: keys_kept_us is {WEEK} here" in caplog.text
        await client.limits(keys_kept_us=WEEK, confirmed=True)
        assert await kept_us(cluster, client) == WEEK


@pytest.mark.slow
@on_both_logs
async def test_upgrade_keeps_the_limits(shared_log):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(startup, "make_endpoint", partial(startup.make_endpoint, speaks=(11, 11)))
        async with shop(shared_log, keys_kept_us=LONG) as (cluster, client):
            patch.undo()
            await restart(cluster, cluster.servers[1:], keys_kept_us=LONG)
            assert await kept_us(cluster, client) == LONG
            await restart(cluster, cluster.servers)
            assert (await client.limits(counts_max=7))["keys_kept_us"] == LONG


def test_blocking_client_changes_a_limit_as_the_first_command():
    with MemoryCluster(1).blocking_client() as client:
        client.limits(sku_chars=4)
        with pytest.raises(InvalidRequest):
            client.put_item("TEAPOT")


@pytest.mark.slow
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_limits_survive_restore_and_recover(anyio_backend, tmp_path, quick_program):
    source, backup = tmp_path / "shop.db", tmp_path / "backup.db"
    then = driver.calendar_us() - 2 * WEEK
    with InventoryStore(source, limits=Limits(keys_kept_us=LONG), clock=lambda: then) as store:
        store.put_item("MUG", idempotency_key="old")
        mistake = store.receive({"MUG": 500}).seq
    servers = ServerProcesses(2, directory=tmp_path, program=quick_program)
    data = tmp_path / "server-1"
    restore(source, data, cluster_name=servers.cluster, until=mistake)
    async with servers, servers.client() as client:  # The second server joins without options.
        assert (await client.put_item("MUG", idempotency_key="old")).replayed
        await client.limits(counts_max=7)
    recover(data)
    back_up(data, backup)
    with InventoryStore(backup, limits=Limits(counts_max=8)) as store:
        assert store.machine.limits == Limits(keys_kept_us=LONG, counts_max=7)
        assert store.machine.chosen_limits
        assert store.put_item("MUG", idempotency_key="old").replayed
        assert store.machine.limits.counts_max == 8
