"""A restore or a copy must not change the meaning of anything that a client remembers."""

import shutil
from contextlib import AsyncExitStack, asynccontextmanager

import anyio
import pytest
from attrs import evolve

from distinv import (
    Cluster,
    HistoryMismatch,
    InsufficientStock,
    InvalidRequest,
    InventoryClient,
    InventoryStore,
    LiveStock,
    NoServer,
    OutcomeUnknown,
    Unavailable,
    UnknownCount,
    UnknownReservation,
    WatchCompacted,
    calls,
)
from distinv.api.backend import backend_of
from distinv.cli.doctor.diagnosis import diagnose
from distinv.inventory.protocol.commands import session_key
from distinv.inventory.state.numbering import count_back, is_lost, with_skipped_range
from distinv.runtime import driver
from distinv.runtime.maintenance.backup import back_up
from distinv.runtime.maintenance.recovery import recover
from distinv.runtime.maintenance.restore import restore
from distinv.runtime.maintenance.verification import verify
from distinv.sharedlog.memory import MemoryLogService
from distinv.testing import MemoryCluster, jumping_clock
from distinv.testing.clock import loop_time
from distinv.testing.cluster import CutNetwork, MemoryServer, quick
from distinv.testing.server_process import wait_until
from distinv.transport.memory import MemoryNetwork

pytestmark = pytest.mark.anyio

LIVE, COPY = ("127.0.0.1", 4747), ("127.0.0.2", 4747)


class Site:
    """Relays with empty directories, each on a given log service."""

    def __init__(self, group, config):
        self.group, self.config, self.network = group, config, CutNetwork()
        self.servers = {}

    async def start(self, address, service):
        def make(server):
            return Cluster(
                "shop",
                data_dir=server.name,
                server_name=server.name,
                bind="{}:{}".format(*address),
                log=service.open,
                storage=server.storage,
                **self.settings(),
            )

        server = MemoryServer(f"server-{address[0][-1]}", address, make)
        self.servers[address] = server
        await self.group.start(server.live)
        await server.cluster.ready()

    async def stop(self, address):
        await self.servers.pop(address).end(orderly=False)

    def settings(self, servers=(LIVE, COPY)):
        return {
            "servers": servers,
            "config": self.config,
            "transport": self.network.open_transport,
        }

    def client(self, *servers, name=None):
        return InventoryClient("shop", name=name, **self.settings(servers or (LIVE, COPY)))


def copy_of(service=None):
    copy = MemoryLogService(lambda: driver.calendar_us())
    if service is not None:
        copy.logs = {"shop": service.logs["shop"].copy()}
    return copy


@asynccontextmanager
async def shop(**limits):
    """Start one relay that has 100 mugs and 100 packs of tea in stock."""
    config = evolve(quick(), limits=evolve(quick().limits, **limits))
    with loop_time():
        async with anyio.create_task_group() as group:
            site, service = Site(group, config), copy_of()
            await site.start(LIVE, service)
            async with site.client() as client:
                await client.put_item("MUG")
                await client.put_item("TEA")
                await client.receive({"MUG": 100, "TEA": 100})
            yield site, service
            group.cancel_scope.cancel()


async def go_back(site, backup, *, sales=12):
    """Restore the log service and wipe the server. New clients then reuse the lost positions."""
    await site.stop(LIVE)
    await site.start(LIVE, backup)
    for _ in range(sales):
        async with site.client() as client:
            await client.ship({"TEA": 1})


@pytest.mark.slow
class TestSharedLog:
    @pytest.fixture
    def anyio_backend(self):
        return jumping_clock("asyncio")

    @pytest.mark.slow
    @pytest.mark.parametrize("sales", [0, 12])
    async def test_client_is_rejected_if_a_restore_lost_its_sales(self, sales):
        async with shop() as (site, service), AsyncExitStack() as stack:
            backup = copy_of(service)
            tills = [await stack.enter_async_context(site.client()) for _ in range(3)]
            for till in tills:
                await till.ship({"MUG": 1})
            await go_back(site, backup, sales=sales)
            for till in tills:
                with pytest.raises((HistoryMismatch, OutcomeUnknown)):
                    await till.ship({"MUG": 1})
                with pytest.raises(HistoryMismatch, match="restored from a backup"):
                    await till.ship({"MUG": 1})
                with pytest.raises(HistoryMismatch):
                    await till.level("MUG", read="local")
            async with site.client() as fresh:
                assert await fresh.available("MUG") == 100

    @pytest.mark.slow
    @pytest.mark.parametrize("restored", [True, False])
    async def test_client_detects_lost_history_even_after_log_compaction(self, restored):
        async with shop(log_keep_entries=3) as (site, service), site.client() as till:
            backup = copy_of(service)
            await till.ship({"MUG": 1})
            seen = site.servers[LIVE].cluster.status().applied
            await go_back(site, backup if restored else service)
            log = site.servers[LIVE].cluster._require_driver().engine.node.log
            await wait_until(lambda: log.base.index > seen, 120, "no compaction")
            if restored:
                with pytest.raises(HistoryMismatch):
                    await till.available("MUG")
            else:
                assert (await till.ship({"MUG": 1})).levels[0].on_hand == 98

    async def test_client_continues_after_a_restore_that_lost_no_data(self):
        async with shop() as (site, service), site.client() as till:
            await till.ship({"MUG": 1})
            await go_back(site, copy_of(service))
            assert (await till.ship({"MUG": 1})).levels[0].on_hand == 98

    @pytest.mark.slow
    async def test_session_key_lost_in_a_restore_never_matches_another_sale(self):
        async with shop() as (site, service):
            backup = copy_of(service)
            keys = []
            for _ in range(4):
                async with site.client() as till:
                    await till.ship({"MUG": 1})
                    keys.append(session_key(backend_of(till).opened().session.session, 1))
            await go_back(site, backup)
            async with site.client() as fresh:
                for key in keys:
                    with pytest.raises(OutcomeUnknown):
                        await fresh.resolve(key)

    @pytest.mark.slow
    async def test_restore_makes_existing_watches_and_live_stock_views_fail(self):
        async with shop() as (site, service), site.client() as client, LiveStock(client) as stock:
            backup = copy_of(service)
            changes = client.watch(after=3)
            await stock.wait((await client.ship({"MUG": 1})).seq)
            await anext(changes)
            await go_back(site, backup)
            with pytest.raises(HistoryMismatch):
                await anext(changes)
            await wait_until(lambda: stock._error is not None, 60, "the copy is still served")
            assert not stock.is_current
            with pytest.raises(HistoryMismatch):
                stock.available("MUG")

    @pytest.mark.parametrize("sales", [0, 12])
    async def test_saved_watch_token_stays_valid_unless_its_change_was_lost(self, sales):
        async with shop() as (site, service):
            backup = copy_of(service)
            async with site.client() as client:
                changes = client.watch(after=2)
                await client.ship({"MUG": 1})
                kept, lost = (await anext(changes)).token, (await anext(changes)).token
            await go_back(site, backup, sales=sales)
            async with site.client() as client:
                with pytest.raises(WatchCompacted, match="replaced by a restore"):
                    await anext(client.watch(after=lost))
                await client.ship({"TEA": 1})
                changes = client.watch(after=kept)
                assert (await anext(changes)).seq == 4

    @pytest.mark.parametrize("idle", [False, True])
    async def test_client_does_not_fail_over_to_a_copy_of_its_cluster(self, idle):
        async with shop() as (site, service), site.client() as till:
            await till.ship({"MUG": 1})
            copy = copy_of(service)
            if not idle:
                await till.ship({"MUG": 99})
            await site.start(COPY, copy)
            statuses = [server.cluster.status for server in site.servers.values()]
            await wait_until(lambda: all(each().forks for each in statuses), 60, "no alarm")
            await site.stop(LIVE)
            with pytest.raises(HistoryMismatch):
                await till.level("MUG")
            with pytest.raises(HistoryMismatch):
                await till.ship({"TEA": 1})
            await site.start(LIVE, service)
            await till.ship({"TEA": 1})
            async with site.client(COPY) as staging:
                assert await staging.available("TEA") == 100

    @pytest.mark.slow
    @pytest.mark.parametrize("servers_meet", [False, True])
    async def test_client_of_a_copied_cluster_does_not_fail_over_to_the_original(
        self, servers_meet
    ):
        """The copied log still lists the original's servers."""
        async with shop() as (site, service), AsyncExitStack() as stack:
            if not servers_meet:
                site.network.connects = lambda *ends: set(ends) != {LIVE, COPY}
            await site.start(COPY, copy_of(service))
            staging = [await stack.enter_async_context(site.client(COPY)) for _ in range(12)]
            for client in staging:
                await client.status(digest=False)
            await anyio.sleep(70)
            for client in staging:
                await client.ship({"MUG": 1})
            async with site.client(LIVE) as till:
                assert await till.available("MUG") == 100

    @pytest.mark.slow
    async def test_outage_is_not_mistaken_for_data_loss_if_two_clusters_share_a_name(self):
        async with shop() as (site, _), site.client() as client:
            await client.ship({"MUG": 1})
            await site.start(COPY, copy_of())
            await anyio.sleep(70)  # The client periodically looks for servers.
            await client.level("MUG")
            await site.stop(LIVE)
            with pytest.raises(NoServer, match="Another cluster of this name") as caught:
                await client.level("MUG")
            assert caught.type is NoServer

    async def test_servers_and_doctor_command_report_a_duplicate_cluster(self, caplog):
        async with shop() as (site, service):
            await site.start(COPY, copy_of(service))
            await anyio.sleep(1)
            replies = [server.cluster.status() for server in site.servers.values()]
        assert caplog.text.count("another cluster is also named 'shop'") == 2
        for reply in replies:
            problems = [each.text for each in diagnose("shop", [reply]) if not each.good]
            assert any("different histories" in text for text in problems)

    @pytest.mark.slow
    async def test_servers_on_the_same_log_are_not_reported_as_duplicate_clusters(self):
        async with MemoryCluster(3, log=copy_of().open) as cluster, cluster.client() as client:
            await client.put_item("MUG")
            for server in cluster.servers:
                await cluster.restart(server)
                await client.receive({"MUG": 1})
            await anyio.sleep(20)
            assert (await client.cluster()).forks == ()


class TestBuiltInLog:
    @pytest.fixture
    def anyio_backend(self, virtual_time):
        return virtual_time

    @pytest.fixture
    def serving(self):
        network = MemoryNetwork()
        here = {"transport": network.open_transport, "config": quick(), "servers": [LIVE]}

        @asynccontextmanager
        async def serving(data_dir):
            async with Cluster("shop", data_dir=data_dir, bind="127.0.0.1:4747", **here) as server:
                await server.ready()
                async with serving.client() as client:
                    yield client

        serving.client = lambda: InventoryClient("shop", **here)
        return serving

    @pytest.mark.slow
    @pytest.mark.parametrize("way", ["restore", "recover", "until"])
    async def test_restored_cluster_does_not_reuse_seqs_or_ids(self, way, serving, tmp_path):
        async with serving(tmp_path / "old") as client:
            await client.put_item("MUG")
            kept = await client.receive({"MUG": 100})
            cart = await client.reserve({"MUG": 1}, ttl=3_600)
        backup = back_up(tmp_path / "old", tmp_path / "backup")
        lagging = tmp_path / "new"
        if way == "recover":
            shutil.copytree(tmp_path / "old", lagging)
        async with serving.client() as reader:
            async with serving(tmp_path / "old") as client:
                lost_cart = await client.reserve({"MUG": 2}, ttl=3_600)
                lost_count = await client.open_count()
                lost = await client.ship({"MUG": 1})
                assert await reader.available("MUG") == 96
            if way == "restore":
                restore(backup.path, lagging)
            elif way == "until":
                later = back_up(tmp_path / "old", tmp_path / "later")
                restore(later.path, lagging, until=backup.seq + 1)
            else:
                recover(lagging)
            async with serving(lagging) as client, LiveStock(client) as stock:
                changes = client.watch(after=backup.seq)
                first = await client.ship({"MUG": 5})
                assert (await anext(changes)).seq == first.seq > lost.seq
                await client.execute([calls.reserve({"MUG": 3}, ttl=3_600), calls.open_count()])
                with pytest.raises(UnknownReservation):
                    await client.commit(lost_cart.id)
                with pytest.raises(UnknownCount):
                    await client.apply_count(lost_count.id)
                with pytest.raises(WatchCompacted, match="replaced by a restore"):
                    await anext(client.watch(after=lost.seq))
                with pytest.raises(InvalidRequest, match=f"Seq {lost.seq} is not in"):
                    await client.level("MUG", read="local", min_seq=lost.seq)
                with pytest.raises(InvalidRequest):
                    await client.ledger(after=lost.seq)
                with pytest.raises(InvalidRequest):
                    await client.ledger(since=lost.seq + 1)
                await client.commit(cart.id)
                last = await client.receive({"MUG": 1})
                assert [each.seq for each in await client.ledger(after=kept.seq)] == [
                    first.seq,
                    last.seq,
                ]
                await stock.wait(last.seq)
                assert stock.available("MUG") == 92
                with pytest.raises(InvalidRequest):
                    await client.level("MUG", min_seq=last.seq + 1)
                # Retry until the reader has left its old server and found the new one.
                for _ in range(100):
                    with pytest.raises(Unavailable) as caught:
                        await reader.available("MUG", timeout=0.6)
                    if caught.type is HistoryMismatch:
                        break
                assert caught.type is HistoryMismatch
        assert verify(lagging).problems == ()


@pytest.mark.parametrize("second_backup", [(50, 7, 2), (40, 5, 1), (60, 9, 3)])
def test_second_restore_skips_numbers_issued_by_the_first(second_backup):
    now_us = 1_800_000_000_000_000
    (first,) = with_skipped_range((), 50, 7, 2, now_us)
    (second,) = with_skipped_range((), *second_backup, now_us + 10_000_000)
    assert is_lost([second], first.seq + 50_000)
    assert second.reservation > first.reservation + 1_000
    assert second.count > first.count + 50


def test_skipped_seqs_do_not_count_as_commands():
    skipped_ranges = with_skipped_range(with_skipped_range((), 50, 0, 0, 0), 50, 0, 0, 0)
    skipped_ranges = with_skipped_range(skipped_ranges, skipped_ranges[0].seq + 10, 0, 0, 0)
    newest = skipped_ranges[1].seq + 5
    assert [count_back(skipped_ranges, newest, n) for n in (5, 15, 20, 99)] == [
        skipped_ranges[1].after_seq,
        50,
        45,
        0,
    ]
    assert [
        is_lost(skipped_ranges, seq) for seq in (50, 51, skipped_ranges[0].seq + 1, newest)
    ] == [0, 1, 0, 0]


def test_watch_token_fails_after_store_file_is_rolled_back(tmp_path):
    path = tmp_path / "shop.db"
    with InventoryStore(path) as store:
        store.put_item("MUG")
    earlier = path.read_bytes()
    with InventoryStore(path) as store:
        store.receive({"MUG": 1})
        token = next(store.watch(after=1)).token
    path.write_bytes(earlier)
    with InventoryStore(path) as store:
        store.receive({"MUG": 2})
        store.receive({"MUG": 3})
        with pytest.raises(WatchCompacted):
            next(store.watch(after=token))


def test_watch_cannot_resume_from_a_lost_row_at_the_end_of_the_ledger(tmp_path):
    path = tmp_path / "shop.db"
    with InventoryStore(path) as store:
        store.put_item("MUG")
        store.receive({"MUG": 5})
        store.set_reorder_point("MUG", reorder_point=3)
    earlier = path.read_bytes()
    with InventoryStore(path) as store:
        store.ship({"MUG": 3})  # One ledger row holds both the sale and the low-stock signal.
        token = next(store.watch(after=3)).token
    path.write_bytes(earlier)
    with InventoryStore(path) as store:
        with pytest.raises(InsufficientStock):
            store.ship({"MUG": 9})
        with pytest.raises(WatchCompacted):
            next(store.watch(after=token))


def test_watch_cannot_resume_from_an_expiry_lost_in_a_rollback(tmp_path):
    path, now_us = tmp_path / "shop.db", 1_800_000_000_000_000
    with InventoryStore(path, clock=lambda: now_us) as store:
        store.put_item("MUG")
        store.receive({"MUG": 5})
        store.reserve({"MUG": 1}, ttl=60)
    earlier = path.read_bytes()
    with InventoryStore(path, clock=lambda: now_us + 90_000_000) as store:
        expiry = next(store.watch(after=3))
    assert expiry.kind == "expire"
    path.write_bytes(earlier)
    with InventoryStore(path, clock=lambda: now_us) as store, pytest.raises(WatchCompacted):
        next(store.watch(after=expiry.token))
