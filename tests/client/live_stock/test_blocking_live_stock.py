"""Reads of the blocking `LiveStock` wait for the first load in each process, and only for that."""

import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from random import Random
from types import SimpleNamespace

import anyio
import pytest

from distinv import (
    ConfigError,
    DistinvError,
    InventoryClient,
    InventoryStore,
    LiveStock,
    PartitionedClient,
    PermissionDenied,
    Refused,
    Unavailable,
    sync,
)
from distinv.api.stock_copy import StockCopy
from distinv.client.live import RenewedTimeout
from distinv.testing import MemoryCluster
from distinv.testing.processes import ServerProcesses

READS = (
    lambda stock: stock.available("MUG"),
    lambda stock: stock.level("MUG").on_hand,
    lambda stock: stock.get_item("MUG").sku,
    lambda stock: [level.sku for level in stock.iter_levels()],
    lambda stock: stock.seq,
)
PRE_FORKING_SERVER = """
import os, sys
from distinv.sync import InventoryClient, LiveStock

inventory = InventoryClient(sys.argv[1], servers=[sys.argv[2]], timeout=60)
stock = LiveStock(inventory)
inventory.put_item("MUG")
for _ in range(2):  # The first fork precedes the parent's load, and the second follows it.
    if os.fork() == 0:
        inventory.receive({"MUG": 1})
        print(stock.available("MUG"), flush=True)
        os._exit(0)
    os.wait()
    stock.wait()
"""


@pytest.fixture
def waits(monkeypatch):
    """Record the timeout of every wait for the copy."""
    timeouts, wait = [], LiveStock.wait

    async def recorded(stock, seq=0, *, timeout):
        timeouts.append(timeout)
        await wait(stock, seq, timeout=timeout)

    monkeypatch.setattr(LiveStock, "wait", recorded)
    return timeouts


@pytest.mark.slow
def test_blocking_reads_wait_only_for_the_first_load(waits):
    with MemoryCluster(1).blocking_client() as client, ThreadPoolExecutor(len(READS)) as threads:
        client.put_item("MUG")
        expected = [3, 3, "MUG", ["MUG"], client.receive({"MUG": 3}).seq]
        assert [read(sync.LiveStock(client)) for read in READS] == expected
        shared = sync.LiveStock(client)
        assert list(threads.map(lambda read: read(shared), READS)) == expected
        assert set(map(type, waits)) == {RenewedTimeout}
        waits.clear()
        assert [read(shared) for read in READS] == expected
        assert waits == []


def test_blocking_read_without_a_server_raises_after_one_client_timeout(waits):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 0))
        with sync.InventoryClient("shop", servers=[silent.getsockname()], timeout=0.02) as client:
            stock = sync.LiveStock(client)
            assert not stock.is_current
            with ThreadPoolExecutor(len(READS)) as threads:
                reads = [threads.submit(read, stock) for read in READS]
            assert all(isinstance(read.exception(), Unavailable) for read in reads)
            for read in READS:
                with pytest.raises(Unavailable, match="not been loaded"):
                    read(stock)
            assert waits == [0.02]
            assert set(map(type, waits)) == {float}
            with pytest.raises(Unavailable, match="not been loaded"):
                stock.wait(timeout=0)


@pytest.mark.slow
@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_forked_worker_waits_for_its_own_copy_of_the_stock(quick_program):
    async with ServerProcesses(1, program=quick_program) as servers:
        host, port = servers.servers[0].address
        command = [sys.executable, "-c", PRE_FORKING_SERVER, servers.cluster, f"{host}:{port}"]
        done = await anyio.run_process(command)
    assert done.stdout.split() == [b"1", b"2"], done.stderr


@pytest.mark.slow
def test_descendants_serve_the_inherited_copy_until_they_have_their_own(monkeypatch):
    def fork(process):
        client._backend.connections[process] = client._backend.connection()
        monkeypatch.setattr("distinv.sync.client.process_key", lambda: process)

    async def fail(stock, *arguments, **options):
        stock._backend.opened()  # Closing the client must end the retries.
        raise failure

    monkeypatch.setattr("distinv.client.live._RETRY_S", 0.01)
    with MemoryCluster(1).blocking_client() as client:
        client.put_item("MUG")
        stock = sync.LiveStock(client)
        assert stock.available("MUG") == 0
        inherited = StockCopy()  # Unlike the real one, no thread updates it after the fork.
        inherited.apply(SimpleNamespace(rows=(), cluster=1, end=(1, 0)))
        stock._live().stock._copy = inherited
        failure = Unavailable()
        with pytest.MonkeyPatch.context() as outage:
            outage.setattr(LiveStock, "_load", fail)
            outage.setattr(LiveStock, "wait", fail)
            for process in 1, 2:
                fork(process)
                assert stock.copy is inherited
                assert not stock.is_current

            # After a fork, the thread that was updating the copy is gone.
            with pytest.raises(SystemExit):
                inherited.apply(SimpleNamespace(rows=iter(sys.exit, None)))
            with pytest.raises(Unavailable):
                stock.available("MUG")
        stock.wait()
        assert stock.copy is not inherited

        failure = PermissionDenied()
        monkeypatch.setattr(LiveStock, "_load", fail)
        fork(3)
        with pytest.raises(PermissionDenied):
            stock.available("MUG")


def test_live_stock_names_the_right_class_for_a_wrong_client():
    with InventoryStore() as store, sync.PartitionedClient(["a", "b"]) as partitioned:
        for kind, client, advice in (
            (LiveStock, store, "read it directly"),
            (LiveStock, sync.InventoryClient("shop"), "distinv.sync.LiveStock"),
            (LiveStock, partitioned, "partitions"),
            (sync.LiveStock, store, "read it directly"),
            (sync.LiveStock, InventoryClient("shop"), "distinv.LiveStock"),
            (sync.LiveStock, PartitionedClient(["a", "b"]), "distinv.LiveStock"),
            (sync.LiveStock, partitioned, "partitions"),
        ):
            with pytest.raises(ConfigError, match=advice):
                kind(client).available("MUG")


@pytest.mark.slow
def test_live_stock_and_server_agree_on_available_in_random_histories():
    def answer(source, options):
        try:
            return source.available("MUG", **options)
        except DistinvError as error:
            return type(error)

    random = Random(0)
    names = ["main", "north", "south"]
    with MemoryCluster(1).blocking_client() as client:
        client.put_item("MUG")
        stock = sync.LiveStock(client)
        commands = [client.receive] * 4 + [client.ship, client.reserve, client.backorder]
        for _ in range(10):
            client.put_location(random.choice(names), sellable=random.random() < 0.7)
            for command in random.choices(commands, k=6):
                with suppress(Refused):
                    command({"MUG": random.randint(1, 5)}, location=random.choice(names))
            with suppress(Refused):
                client.reserve({"MUG": 1}, commit=True)
            stock.wait(client.put_item("MUG").as_of)
            for _ in range(30):
                some = random.choices(names, k=random.randrange(4))
                options = {
                    "keep": random.choice([0, 0, 1, 2, 3, 8, -1, 0.0, True]),
                    "location": random.choice([None] * 9 + names),
                    "locations": random.choice([None, None, some, some, ["nowhere"], "main"]),
                }
                assert answer(stock, options) == answer(client, options), options
