"""Reads of the blocking `LiveStock` wait for the first load in each process, and only for that."""

from __future__ import annotations

import socket
import sys
from concurrent.futures import ThreadPoolExecutor

import anyio
import pytest

from distinv import LiveStock, Unavailable, sync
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
            for read in READS:
                with pytest.raises(Unavailable, match="not been loaded"):
                    read(stock)
            assert waits == [0.02] * len(READS)
            assert set(map(type, waits)) == {float}
            with pytest.raises(Unavailable, match="not been loaded"):
                stock.wait(timeout=0)


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_forked_worker_waits_for_its_own_copy_of_the_stock(quick_program):
    async with ServerProcesses(1, program=quick_program) as servers:
        host, port = servers.servers[0].address
        command = [sys.executable, "-c", PRE_FORKING_SERVER, servers.cluster, f"{host}:{port}"]
        done = await anyio.run_process(command)
    assert done.stdout.split() == [b"1", b"2"], done.stderr
