"""Servers with real files replace a damaged store, whenever they find the damage."""

import sqlite3
from contextlib import closing, suppress
from itertools import count

import anyio
import pytest
from support.configs import with_timing
from support.file_cluster import FileCluster, running
from support.polling import DEADLINE_S, eventually
from support.runtime.store_repair_kit import change_level, is_repaired, short_log, stock
from support.virtual_time import real_time

from distinv.config import SECOND, Limits
from distinv.errors import StorageError, StoreDamaged
from distinv.runtime import driver, snapshots
from distinv.runtime.maintenance import recovery
from distinv.runtime.snapshots import STORE_FILE, FileSnapshots
from distinv.server.log.cluster_settings import SettingsProposer
from distinv.testing.cluster import quick
from distinv.testing.processes import ServerProcesses
from distinv.wire.versions import NEWEST_PROTOCOL

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_time):
    return virtual_time


DAMAGES = {
    "level": change_level,
    "header": lambda store: store.write_bytes(bytes(100) + store.read_bytes()[100:]),
    "truncated": lambda store: store.write_bytes(store.read_bytes()[:8192]),
    "missing": lambda store: store.unlink(),
}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("damage", "shared"), [*[(each, False) for each in DAMAGES], ("level", True), ("header", True)]
)
async def test_store_that_was_damaged_while_stopped_is_replaced(tmp_path, damage, shared):
    cluster, store = short_log(tmp_path, shared=shared), tmp_path / "node-3" / STORE_FILE
    async with cluster.server(1), cluster.server(2), cluster.client() as client:
        async with running(cluster.server(3)) as (server,):
            await stock(client, server)
            node = server._engine.self_id
        DAMAGES[damage](store)
        async with cluster.server(3) as server:
            await eventually(lambda: is_repaired(server))
            assert server._engine.self_id == node
            assert server._engine.machine.digest() == await client.digest()
    assert (store.parent / "damaged-1" / STORE_FILE).exists()


@pytest.mark.parametrize(
    ("owner", "step"),
    [(FileSnapshots, "write"), (FileSnapshots, "set_aside"), (snapshots, "install_snapshot")],
)
async def test_outvoted_store_never_returns_after_a_crash_during_its_repair(
    tmp_path, monkeypatch, owner, step
):
    def crash(*arguments):
        original(*arguments)
        raise StorageError("the power fails")

    cluster, original = short_log(tmp_path), getattr(owner, step)
    async with cluster.server(1), cluster.server(2), cluster.client() as client:
        with suppress(StorageError), monkeypatch.context() as patch:
            async with running(cluster.server(3)) as (server,):
                await stock(client, server)
                patch.setattr(owner, step, crash)
                server._engine.machine._tables.level("MUG", "main").on_hand += 64
                await client.receive({"MUG": 1})
                await eventually(lambda: server._driver.failure is not None)
        digest = await client.digest()
        if step == "write":
            with pytest.raises(StorageError, match="contradicted"):
                recovery.recover(tmp_path / "node-3")
        async with cluster.server(3) as server:
            engine = server._engine
            assert engine.node.has_store == (step == "install_snapshot")
            await eventually(lambda: engine.machine.digest() == digest)
    assert not (tmp_path / "node-3" / "outvoted").exists()


def stay_at_protocol_3(patch):
    """Make the leader write its log as release 0.3 did, whose stores have no checksums."""
    patch.setattr(SettingsProposer, "_choose_protocol", lambda *_, needed: 3)


@pytest.mark.slow
async def test_history_that_was_damaged_before_an_upgrade_is_replaced(tmp_path, monkeypatch):
    cluster, store = short_log(tmp_path), tmp_path / "node-3" / STORE_FILE
    async with cluster.server(1), cluster.server(2), cluster.client() as client:
        with monkeypatch.context() as patch:
            stay_at_protocol_3(patch)
            async with running(cluster.server(3)) as (server,):
                await stock(client, server)
                assert server._engine.machine.cluster_settings.protocol == 3
        with closing(sqlite3.connect(store)) as database, database:
            assert database.execute("DELETE FROM ledger WHERE seq = 4").rowcount
        async with cluster.server(3) as server:
            await eventually(lambda: is_repaired(server))
            assert server._engine.machine.problems() == []


@pytest.mark.slow
async def test_older_store_gets_checksums_only_after_it_is_verified(tmp_path, monkeypatch):
    cluster, may_verify, copy_store = short_log(tmp_path), anyio.Event(), driver.Driver.copy_store

    async def copy_later(self):
        await may_verify.wait()
        return await copy_store(self)

    async with cluster.server(1), cluster.server(2), cluster.client() as client:
        with monkeypatch.context() as patch:
            stay_at_protocol_3(patch)
            async with running(cluster.server(3)) as (server,):
                await stock(client, server)
        monkeypatch.setattr(driver.Driver, "copy_store", copy_later)
        async with cluster.server(3) as server:
            machine = server._engine.machine
            await stock(client, server)
            await eventually(lambda: machine.cluster_settings.protocol == NEWEST_PROTOCOL)
            machine.flush()
            assert not machine.has_checksums
            may_verify.set()
            await eventually(lambda: machine.has_checksums)


async def with_older_store(directory, monkeypatch):
    """Return a cluster whose only server is stopped, and has a store without checksums."""
    config = with_timing(quick(), snapshot_rest_us=SECOND, snapshot_rest_ceiling_us=SECOND)
    cluster = FileCluster(directory, 1, config=config)
    with monkeypatch.context() as patch:
        stay_at_protocol_3(patch)
        async with cluster.server(1), cluster.client() as client:
            await client.put_item("MUG")
            for _ in range(5):
                await client.receive({"MUG": 1})
    return cluster


@pytest.mark.slow
async def test_damage_from_before_an_upgrade_is_found_again_after_a_restart(tmp_path, monkeypatch):
    cluster, store = await with_older_store(tmp_path, monkeypatch), tmp_path / "node-1" / STORE_FILE
    with closing(sqlite3.connect(store)) as database, database:
        assert database.execute("DELETE FROM ledger WHERE seq = 4").rowcount
    for _ in range(2):
        async with cluster.server(1) as server, cluster.client() as client:
            await eventually(lambda: "damaged" in server._engine.maintenance.problem)
            await client.receive({"MUG": 1})
            assert server._engine.machine.cluster_settings.protocol == NEWEST_PROTOCOL


@pytest.mark.slow
async def test_older_store_gets_no_checksums_until_there_is_room_to_verify_it(
    tmp_path, monkeypatch, caplog
):
    cluster = await with_older_store(tmp_path, monkeypatch)
    monkeypatch.setattr(snapshots, "_RESERVE_BYTES", 1 << 60)
    async with cluster.server(1) as server, cluster.client() as client:
        machine = server._engine.machine
        await eventually(lambda: "no room for a copy" in caplog.text)
        await client.receive({"MUG": 1})
        machine.flush()
        assert (machine.cluster_settings.protocol, machine.has_checksums) == (
            NEWEST_PROTOCOL,
            False,
        )
        monkeypatch.setattr(snapshots, "_RESERVE_BYTES", 0)
        await eventually(lambda: machine.has_checksums)


def test_only_the_first_and_the_latest_damaged_store_are_kept(tmp_path):
    for content in "abcd":
        (tmp_path / STORE_FILE).write_text(content)
        FileSnapshots(tmp_path, Limits()).set_aside()
    assert [each.read_text() for each in sorted(tmp_path.rglob(STORE_FILE))] == ["a", "d"]


@pytest.mark.slow
async def test_damaged_store_is_not_saved_in_the_shared_log(tmp_path):
    cluster = short_log(tmp_path, shared=True)
    async with running(cluster.server(1)) as (server,), cluster.client() as client:
        await stock(client, server)
        server._engine.machine.flush()
        server._engine.machine._database.execute("UPDATE ledger SET actor = 'x' WHERE seq = 3")
        with pytest.raises(StoreDamaged):
            await server._driver.copy_store()
        await eventually(lambda: server._engine.node.is_suspect)


@pytest.mark.slow
async def test_sole_server_keeps_an_unreadable_store_and_advises_salvage(tmp_path):
    cluster, store = short_log(tmp_path, expect=1), tmp_path / "node-1" / STORE_FILE
    async with running(cluster.server(1)) as (server,), cluster.client() as client:
        await stock(client, server)
    DAMAGES["header"](store)
    content = store.read_bytes()
    with pytest.raises(StoreDamaged, match=r"Keep all files.*distinv salvage"):
        async with running(cluster.server(1)):
            pass
    assert store.read_bytes() == content


@real_time
@pytest.mark.slow
async def test_no_call_fails_while_a_real_leader_repairs_its_store(tmp_path, quick_program):
    sold = 0

    async def sell(till):
        nonlocal sold
        for number in count():
            await till.ship({"MUG": 1})
            sold += 1
            await till.level("MUG", read="local" if number % 2 else "linearizable")
            if done.is_set():
                return

    done = anyio.Event()
    async with (
        ServerProcesses(3, directory=tmp_path, program=quick_program) as servers,
        servers.client("till") as till,
    ):
        await till.put_item("MUG")
        await till.receive({"MUG": 1_000_000}, reference="the-first-delivery")
        victim = await servers.leader()
        async with anyio.create_task_group() as tills:
            for _ in range(4):
                tills.start_soon(sell, till)
            await eventually(lambda: sold > 20)
            await anyio.to_thread.run_sync(damage_history, victim.data_dir / STORE_FILE)
            with anyio.fail_after(DEADLINE_S):
                while "replaced the damaged store" not in victim.log:
                    (entry,) = await till.ledger(reference="the-first-delivery")
                    assert entry.actor == "till"
            done.set()
        statuses = await servers.wait_converged()
        assert [each.digest for each in statuses] == [(await till.digest()).value] * 3
        assert (await till.level("MUG")).on_hand == 1_000_000 - sold


def damage_history(store):
    """Change the history under a running server, as soon as the server has written some."""
    with closing(sqlite3.connect(store, timeout=DEADLINE_S, isolation_level=None)) as database:
        while not database.total_changes:
            database.execute("UPDATE ledger SET actor = 'tilt' WHERE seq >= 2")
            database.execute("UPDATE ledger_blocks SET body = zeroblob(length(body))")


@pytest.mark.slow
@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("is_lost", [False, True])
async def test_read_error_on_all_servers_passes_without_a_restart(tmp_path, shared, is_lost):
    cluster = short_log(tmp_path, shared=shared)
    async with running(*map(cluster.server, (1, 2, 3))) as servers, cluster.client() as client:
        await stock(client, servers[0])
        await client.ship({"MUG": 2})
        error = StoreDamaged("database disk image is malformed")
        for server in servers:
            machine = server._engine.machine
            (machine._connection.fail if is_lost else machine._database.note_damage)(error)
        await eventually(lambda: all(each.status().store_problem for each in servers))
        await eventually(lambda: not any(each.status().store_problem for each in servers))
        await client.ship({"MUG": 3})
        assert await client.available("MUG") == 4


@pytest.mark.slow
async def test_real_damage_stays_marked_although_nobody_can_repair_it(tmp_path, caplog):
    cluster = short_log(tmp_path, expect=1)
    async with running(cluster.server(1)) as (server,), cluster.client() as client:
        await stock(client, server)
        with closing(sqlite3.connect(tmp_path / "node-1" / STORE_FILE)) as database, database:
            assert database.execute("UPDATE ledger SET actor = 'x' WHERE seq = 3").rowcount
        with pytest.raises(StoreDamaged):
            await client.ledger()
        await anyio.sleep(15)
        assert server.status().store_problem
        assert "passed a full check" not in caplog.text


@pytest.mark.slow
async def test_wrong_store_with_valid_checksums_is_not_saved_in_a_shared_log(tmp_path):
    cluster = short_log(tmp_path, shared=True)
    async with running(cluster.server(1)) as (server,), cluster.client() as client:
        await stock(client, server)
        server._engine.machine._tables.level("MUG", "main").on_hand += 64
        await client.receive({"MUG": 1})
        with pytest.raises(StoreDamaged, match="inconsistent"):
            await server._driver.copy_store()


@pytest.mark.slow
@pytest.mark.parametrize(
    "damage", ["UPDATE distinv_shortfalls SET units = 1", "DELETE FROM distinv_shortfalls"]
)
async def test_damaged_shortfall_is_repaired_from_a_peer(tmp_path, damage):
    cluster = short_log(tmp_path)
    async with cluster.server(1), cluster.server(2), cluster.client() as client:
        async with running(cluster.server(3)) as (server,):
            await stock(client, server)
            await client.purchase({"MUG": 12}, happened=True)
            await eventually(server._engine.machine.count_short_levels)
        with closing(sqlite3.connect(tmp_path / "node-3" / STORE_FILE)) as database, database:
            assert database.execute(damage).rowcount
        async with cluster.server(3) as server:
            await eventually(lambda: is_repaired(server))
            assert server._engine.machine.count_short_levels() == 1
            assert server._engine.machine.digest() == await client.digest()
