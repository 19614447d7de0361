"""Both `Till` classes with their background work, and with the clients of a cluster."""

import time
from threading import Event

import anyio
import pytest
from support.polling import eventually, eventually_blocking
from support.till_shop import DAY, Connection, Remote

from distinv import ConfigError, Till, Unavailable, new_key, sync
from distinv.api.backend import Backend
from distinv.client.backend import ClientBackend
from distinv.credentials import make_claims
from distinv.testing import MemoryCluster, jumping_clock
from distinv.wire.keyring import make_credential


@pytest.mark.slow
def test_blocking_till_books_in_the_background(tmp_path):
    with MemoryCluster(1).blocking_client() as inventory:
        inventory.put_item("MUG")
        inventory.receive({"MUG": 5})
        with sync.Till(inventory, "till-7", journal=tmp_path / "till.db") as till:
            till.sell(1, {"MUG": 2})
            eventually_blocking(lambda: inventory.available("MUG") == 3)


def test_blocking_till_sells_and_closes_while_a_request_hangs(shop, monkeypatch):
    monkeypatch.setattr("distinv.sync.till.CLOSE_S", 0)
    shop.stock(MUG=5)
    is_hanging = Event()
    may_continue = Event()

    def hang(is_command):
        is_hanging.set()
        may_continue.wait()

    connection = Connection(shop)
    connection.fault = hang
    with sync.Till(Remote(connection), "till-7", journal=shop.folder / "till.db") as till:
        is_hanging.wait()
        till.sell(1, {"MUG": 2})
        assert till.unbooked()[0].waits_for == "servers"
    may_continue.set()
    till._worker.thread.join()
    assert shop.on_hand() == 5


def test_blocking_sync_gives_up_when_the_background_attempt_times_out(shop, monkeypatch):
    is_hanging = Event()
    is_syncing = Event()

    def time_out(is_command):
        is_hanging.set()
        is_syncing.wait()
        raise Unavailable("No server has responded.")

    def begin_sync():
        is_syncing.set()
        return 0.0

    monkeypatch.setattr("distinv.sync.till.now_s", begin_sync)
    monkeypatch.setattr("distinv.till.bookkeeper.now_s", lambda: 4.0)
    monkeypatch.setattr("distinv.till.bookkeeper._RETRY_S", 3_600)
    connection = Connection(shop)
    connection.timeout_us = 4_000_000
    connection.fault = time_out
    with sync.Till(Remote(connection), "till-7", journal=shop.folder / "till.db") as till:
        is_hanging.wait()
        assert not till.sync()
        assert connection.requests == 1


@pytest.mark.slow
@pytest.mark.anyio
async def test_async_till_opens_and_sells_during_an_outage_and_catches_up(tmp_path):
    async with MemoryCluster(1) as cluster, cluster.client() as office:
        await office.put_item("MUG")
        await office.receive({"MUG": 5})
        server = await cluster.leader()
        await cluster.crash(server)
        async with (
            cluster.client(timeout=0.3) as inventory,
            Till(inventory, "till-7", journal=tmp_path / "till.db") as till,
        ):
            sale = await till.sell(1, {"MUG": 2})
            assert not await till.sync()
            await cluster.start(server)
            await eventually(lambda: office.ledger(reference=sale))


@pytest.mark.slow
@pytest.mark.anyio
async def test_credential_of_one_shop_suffices_until_it_is_revoked(tmp_path, caplog):
    behind_us = 3_600_000_000

    def slow_clock():
        return time.time_ns() // 1_000 - behind_us

    key = new_key()
    credential = make_credential(key, make_claims("till-7", "till", locations=["york"]))
    options = {"journal": tmp_path / "till.db", "location": "york", "background": False}
    async with (
        MemoryCluster(1, key=key) as cluster,
        cluster.client("office") as office,
        cluster.client("till-7", key=credential) as inventory,
        Till(inventory, "till-7", clock=slow_clock, **options) as till,
    ):
        await office.put_location("york", sellable=True)
        await office.put_item("MUG")
        await office.receive({"MUG": 5})
        order = await office.purchase({"MUG": 5}, reference="order-1")
        sale = await till.sell(1, {"MUG": 2})
        await till.take_back(2, {"MUG": 3}, sale="order-1")
        await till.take_back(3, {"MUG": 1})
        await till.sync()
        assert (await office.level("MUG", "york")).on_hand == 1
        (entry,) = await office.ledger(reference=sale)
        assert (entry.at - entry.occurred_at).total_seconds() < 1_800
        (waiting,) = await till.unbooked()
        assert (waiting.number, waiting.waits_for) == ("3", "person")
        assert "'receive'" in waiting.reason
        await till.dismiss(3)

        await till.void(1)
        await till.void(2)
        assert not await till.sync()
        (waiting,) = await till.unbooked()
        assert (waiting.number, waiting.waits_for, waiting.is_void) == ("2", "person", True)
        (entry,) = await office.ledger(reference=waiting.reference)
        await office.reverse(entry.seq)
        assert await till.sync()
        level = await office.level("MUG", "york")
        assert (level.on_hand, level.shortfall) == (0, 0)

        other_return = await office.reverse(order.seq, reason="returned")
        await till.take_back(5, {"MUG": 1}, sale="order-1")
        assert not await till.sync()
        await office.reverse(other_return.seq)
        behind_us -= 2 * DAY * 1_000_000
        assert await till.sync()

        await office.revoke_credentials("till-7")
        await till.sell(4, {"MUG": 1})
        assert not await till.sync()
        (waiting,) = await till.unbooked()
        assert "revoked" in waiting.reason
        assert waiting.reason in caplog.text


@pytest.mark.anyio
class TestWithJumpingClock:
    @pytest.fixture(params=["asyncio", "trio"])
    def anyio_backend(self, request):
        return jumping_clock(request.param)

    async def test_receipt_keeps_its_time_and_any_task_closes_the_till(self, tmp_path):
        async with MemoryCluster(1) as cluster, cluster.client() as inventory:
            await inventory.put_item("MUG")
            till = Till(inventory, "till-7", journal=tmp_path / "till.db", background=False)
            async with anyio.create_task_group() as group:
                group.start_soon(till.open)
            await till.sell(1, {"MUG": 3})
            await anyio.sleep(5)
            await inventory.set_on_hand("MUG", 7, reason="count", force=True)
            await anyio.sleep(5)
            await till.sell(2, {"MUG": 1})
            assert await till.sync()
            assert await inventory.available("MUG") == 6
            await till.aclose()
            await till.aclose()
            with pytest.raises(ConfigError, match="closed"):
                await till.sync()

    async def test_sync_shares_its_timeout_with_the_background_work(self, tmp_path, monkeypatch):
        # The clock would jump while a thread writes to the disk.
        monkeypatch.setattr(ClientBackend, "run_blocking", Backend.run_blocking)
        async with MemoryCluster(1) as cluster, cluster.client(timeout=4) as inventory:
            await cluster.crash(await cluster.leader())
            async with Till(inventory, "till-7", journal=tmp_path / "till.db") as till:
                await anyio.sleep(1)
                await till.sell(1, {"MUG": 1})
                with anyio.fail_after(4.5):
                    assert not await till.sync()
