"""The numbered rules of `sharedlog/relay.py`, each shown on its own."""

from contextlib import contextmanager

import anyio
import pytest
from attrs import evolve
from support.configs import with_timing
from support.polling import eventually
from support.sharedlog.relay_cluster import client_at, shop, short_log

from distinv.config import SECOND
from distinv.runtime import driver
from distinv.runtime.storage_thread import StorageInline
from distinv.sharedlog import records
from distinv.testing import jumping_clock

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


def batches_in(service):
    """Return the number of records with commands."""
    payloads = [record.payload for record in service.logs["shop"].records]
    return sum(bool(records.decode_envelope_untrusted(payload).batch) for payload in payloads)


@contextmanager
def stalled_journals():
    """Complete the servers' writes only at the end of the block."""
    writes = []

    def postpone(committer, write_id, records):
        writes.append((committer, write_id, records))
        return False

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(StorageInline, "submit", postpone)
        yield
    for committer, write_id, stalled_records in writes:
        committer.submit(write_id, stalled_records)
        committer._done(write_id)


async def test_relay_appends_no_record_until_it_has_read_its_last_one():
    async with shop(1) as (service, _, client), anyio.create_task_group() as tasks:
        service.opened[0].lag_s = 0.1
        before = batches_in(service)
        for _ in range(3):
            tasks.start_soon(client.ship, {"MUG": 1})
            await anyio.sleep(0.02)

        assert batches_in(service) == before + 1


async def test_relay_resumes_serving_only_after_it_has_applied_its_own_batch():
    async with shop(1) as (service, cluster, client), anyio.create_task_group() as tasks:
        (relay,), (log,) = cluster.servers, service.opened
        before = batches_in(service)
        log.rejects = lambda envelope: True
        tasks.start_soon(client.ship, {"MUG": 1})
        await eventually(lambda: not relay.is_leader)

        with stalled_journals():
            del log.rejects
            await eventually(lambda: batches_in(service) > before)
            await anyio.sleep(0.02)
            assert not relay.is_leader

        await eventually(lambda: relay.is_leader)


async def test_read_on_a_lagging_relay_sees_what_another_relay_has_acknowledged():
    async with (
        shop(2) as (service, cluster, _),
        client_at(cluster, 0) as writer,
        client_at(cluster, 1) as reader,
    ):
        await writer.available("MUG")
        await reader.available("MUG")
        service.opened[1].lag_s = 0.05

        await writer.ship({"MUG": 1})

        assert await reader.available("MUG", read="local") == 100
        assert await reader.available("MUG") == 99


async def test_relay_applies_an_entry_only_once_it_is_in_its_journal():
    async with shop(1) as (service, _, client), anyio.create_task_group() as tasks:
        before = batches_in(service)

        with stalled_journals():
            tasks.start_soon(client.ship, {"MUG": 1})
            await anyio.sleep(0.05)
            assert batches_in(service) == before + 1
            assert await client.available("MUG", read="local") == 100

        assert await client.available("MUG") == 99


async def test_log_is_not_trimmed_while_a_relay_waits_for_its_snapshot(monkeypatch):
    install, is_installing, may_install = driver.Driver.install, anyio.Event(), anyio.Event()

    async def install_later(self, head):
        is_installing.set()
        await may_install.wait()
        await install(self, head)

    async def sell_until(condition):
        with anyio.fail_after(30):
            while not condition():
                await client.ship({"MUG": 1})
                await anyio.sleep(0.1)

    monkeypatch.setattr(driver.Driver, "install", install_later)
    config = with_timing(short_log(), compact_us=SECOND // 4, beacon_us=SECOND // 4)
    config = evolve(config, limits=evolve(config.limits, log_keep_entries=2))
    async with (
        shop(2, config=config) as (service, cluster, client),
        anyio.create_task_group() as tasks,
    ):
        log, away = service.logs["shop"], cluster.servers[1]
        await cluster.crash(away)
        last_read = log.last_index
        await sell_until(lambda: log.trimmed > last_read)
        tasks.start_soon(cluster.start, away)
        await is_installing.wait()
        await anyio.sleep(0.3)  # The other relay reads the first sign of life.

        trimmed, end = log.trimmed, anyio.current_time() + 2
        await sell_until(lambda: anyio.current_time() > end)
        may_install.set()

        assert log.trimmed == trimmed
