"""Servers with real files find damage in their journals, and recover without an operator."""

import shutil

import anyio
import pytest
from support.file_cluster import running
from support.polling import eventually
from support.runtime.journal_damage import cluster_in, damage, deliver, files_in, make_history

from distinv.errors import CorruptLog, StorageError
from distinv.runtime.data_dir import kept_stores
from distinv.runtime.maintenance.recovery import recover
from distinv.runtime.maintenance.verification import verify
from distinv.runtime.snapshots import STORE_FILE
from distinv.runtime.workers import Workers

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time):
    return virtual_time


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("where", ["delivery-3", "unused space"])
async def test_damage_that_the_store_makes_up_for_costs_nothing(tmp_path, count, where):
    cluster = cluster_in(tmp_path, count)
    ids = await make_history(cluster, count)
    for number in range(count):
        damage(tmp_path / f"node-{number}", where)
    found = verify(tmp_path / "node-0")
    assert bool(found.problems) == bool(found.journal_problem) == (where != "unused space")
    assert ("costs nothing" in found.warning) == (where == "unused space")
    async with running(*map(cluster.server, range(count))) as servers, cluster.client() as client:
        assert [each.node_id for each in servers] == ids
        await client.ship({"MUG": 10})
        assert verify(tmp_path / "node-0").problems == ()


@pytest.mark.slow
@pytest.mark.parametrize("shared", [False, True])
async def test_running_servers_discard_the_damage_that_their_scrub_finds(tmp_path, caplog, shared):
    cluster = cluster_in(tmp_path, shared=shared)
    async with running(*map(cluster.server, range(3))) as servers, cluster.client() as client:
        await deliver(client, servers)
        for number in range(3):
            damage(tmp_path / f"node-{number}", "delivery-3")
        await eventually(lambda: not [*tmp_path.glob("node-*/journal/0000000001.segment")])
        await client.ship({"MUG": 10})
    assert "the journal is damaged" in caplog.text
    assert [verify(tmp_path / f"node-{number}").problems for number in range(3)] == [()] * 3


@pytest.mark.slow
async def test_leader_that_cannot_read_an_entry_for_a_joiner_keeps_running(tmp_path, monkeypatch):
    monkeypatch.setattr("distinv.server.store.journal_scrub.JournalScrub.take_job", lambda *_: None)
    cluster = cluster_in(tmp_path, 1, log_cache_bytes=0)
    async with running(cluster.server(0)) as servers, cluster.client() as client:
        await deliver(client, servers)
        damage(tmp_path / "node-0", "delivery-3")
        async with cluster.server(1) as new:
            await eventually(lambda: new.status().seq == 11)


@pytest.mark.slow
@pytest.mark.parametrize("loss", ["last write", "whole journal"])
async def test_server_that_may_have_lost_a_promise_waits_for_a_majority(tmp_path, loss):
    cluster, directory = cluster_in(tmp_path), tmp_path / "node-0"
    old_id, *_ = await make_history(cluster)
    if loss == "last write":
        damage(directory, loss)
    else:
        shutil.rmtree(directory / "journal")
    async with cluster.server(0) as victim, cluster.server(1) as second:
        before = files_in(directory)
        await anyio.sleep(10)
        assert second.leader is None, "the damaged server must not complete a quorum"
        assert "has a damaged journal" in victim.status().store_problem
        assert files_in(directory) == before
        with pytest.raises(StorageError, match="in use"):
            await cluster.server(0).__aenter__()
        async with cluster.server(2):
            await eventually(lambda: victim.status().role in ("follower", "leader"))
            await eventually(lambda: victim.status().seq == 11)
            assert victim.node_id != old_id
            assert not victim.status().put_back_us
    (archive,) = directory.glob("outdated-*")
    assert files_in(archive) == before


@pytest.mark.slow
async def test_read_error_at_the_start_of_all_servers_passes_without_a_restart(tmp_path):
    cluster = cluster_in(tmp_path)
    ids = await make_history(cluster)
    intact = {path: path.read_bytes() for path in tmp_path.glob("node-*/journal/*")}
    for number in range(3):
        damage(tmp_path / f"node-{number}", "last write")
    async with cluster.server(0) as a, cluster.server(1) as b, cluster.server(2) as c:
        assert all(each.status().store_problem for each in (a, b, c))
        for path, data in intact.items():
            path.write_bytes(data)
        await eventually(lambda: all(each.leader for each in (a, b, c)))
        assert [each.node_id for each in (a, b, c)] == ids


async def test_verify_reports_a_journal_without_its_segments(tmp_path):
    await make_history(cluster_in(tmp_path, 1), 1)
    for segment in tmp_path.glob("node-0/journal/*"):
        segment.unlink()
    assert "which the server has applied" in verify(tmp_path / "node-0").journal_problem


@pytest.mark.slow
async def test_only_the_latest_lost_journal_is_kept(tmp_path):
    cluster, directory = cluster_in(tmp_path), tmp_path / "node-0"
    await make_history(cluster)
    rolled_back = directory / f"outdated-{1:016x}"
    rolled_back.mkdir()
    async with cluster.server(1), cluster.server(2):
        for _ in range(2):
            damage(directory, "last write")
            async with cluster.server(0) as victim:
                await eventually(lambda: victim.status().role == "follower")
                await eventually(lambda: not kept_stores.uncompared_stores(directory))
    assert len([*directory.glob("outdated-*")]) == 2
    assert rolled_back.exists()


@pytest.mark.slow
async def test_relay_reads_lost_entries_from_the_shared_log_again(tmp_path):
    cluster, directory = cluster_in(tmp_path, shared=True), tmp_path / "node-0"
    await make_history(cluster, 1)
    store_before = (directory / STORE_FILE).read_bytes()
    async with running(cluster.server(0)), cluster.client() as client:
        await client.ship({"MUG": 4}, reference="the-last-sale")
    (directory / STORE_FILE).write_bytes(store_before)
    damage(directory, "the-last-sale")
    async with running(cluster.server(0)), cluster.client() as client:
        assert await client.available("MUG") == 6


@pytest.mark.slow
async def test_sole_server_does_not_start_without_a_sale_that_it_has_applied(tmp_path):
    cluster, directory = cluster_in(tmp_path, 1), tmp_path / "node-0"
    await make_history(cluster, 1)
    before = files_in(directory)
    async with running(cluster.server(0)), cluster.client() as client:
        await client.ship({"MUG": 4})
    (directory / STORE_FILE).write_bytes(before.pop(STORE_FILE))
    for name, data in before.items():  # The last writes vanish without a trace.
        (directory / "journal" / name).write_bytes(data)
    with pytest.raises(CorruptLog, match=r"part of the journal is missing.*distinv salvage"):
        await cluster.server(0).__aenter__()
    with pytest.raises(CorruptLog, match="has applied log entry"):
        recover(directory)


@pytest.mark.slow
async def test_archive_of_a_lost_journal_is_kept_if_only_it_has_a_sale(tmp_path):
    cluster, directory = cluster_in(tmp_path), tmp_path / "node-0"
    await make_history(cluster)
    shutil.copytree(tmp_path / "node-1", tmp_path / "before the sale")
    async with running(cluster.server(0), cluster.server(1)) as servers, cluster.client() as client:
        await client.ship({"MUG": 10})
        await eventually(lambda: servers[0].status().seq == 12)
    shutil.rmtree(tmp_path / "node-1")
    shutil.copytree(tmp_path / "before the sale", tmp_path / "node-1")
    damage(directory, "last write")
    async with running(*map(cluster.server, range(3))) as servers, cluster.client() as client:
        await eventually(lambda: servers[0].status().seq == 11)
        (archive,) = directory.glob("outdated-*")
        kept_stores.make_room(directory, shutil.disk_usage(directory).free + 1_000)
        assert archive.exists()
        await client.receive({"MUG": 1})
        await eventually(lambda: "has lost" in servers[0].status().snapshot_problem)
    assert verify(directory / "contradicted-1" / STORE_FILE).seq == 12


@pytest.mark.slow
async def test_data_is_not_archived_while_the_journal_is_being_read_again(tmp_path, monkeypatch):
    """The reader opens the store, and would create and lock a new one after the archiving."""
    cluster, directory = cluster_in(tmp_path), tmp_path / "node-0"
    await make_history(cluster)
    damage(directory, "last write")
    run_blocking, is_reading, may_finish = Workers.run, anyio.Event(), anyio.Event()

    async def run_slowly(self, work, **options):
        if "_recheck_journal" in getattr(work, "__qualname__", ""):
            is_reading.set()
            await may_finish.wait()
        return await run_blocking(self, work, **options)

    monkeypatch.setattr(Workers, "run", run_slowly)
    async with cluster.server(0) as victim:
        await is_reading.wait()
        async with cluster.server(1) as second, cluster.server(2):
            await eventually(lambda: second.leader)
            await anyio.sleep(10)
            archives = [*directory.glob("outdated-*")]
            may_finish.set()
            assert not archives
            await eventually(lambda: victim.status().seq == 11)
