"""The advice for several workers on one store leads to a server with the store's data."""

import re
import shlex

import anyio
import pytest

from distinv import Cluster, InventoryClient, InventoryStore, StorageError
from distinv.cli.main import main, make_parser
from distinv.testing.cluster import quick
from distinv.transport.memory import MemoryNetwork


@pytest.mark.slow
def test_commands_in_the_error_move_a_store_to_a_server(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with InventoryStore("my stock.sqlite3") as store:
        store.put_item("MUG")
        store.receive({"MUG": 3}, idempotency_key="PO-1")
        cart = store.reserve({"MUG": 1})
        with pytest.raises(StorageError) as raised:
            InventoryStore("my stock.sqlite3")
    restore, serve = map(shlex.split, re.findall("`distinv (.*?)`", str(raised.value)))
    assert main(restore) == 0
    options, network = make_parser().parse_args(serve), MemoryNetwork()
    settings = {"transport": network.open_transport, "discovery": network.open_discovery}

    async def work():
        async with (
            Cluster(options.cluster, data_dir=options.data, config=quick(), **settings),
            InventoryClient("shop", **settings) as inventory,
        ):
            assert (await inventory.receive({"MUG": 3}, idempotency_key="PO-1")).replayed
            await inventory.fulfill(cart)
            assert (await inventory.level("MUG")).on_hand == 2

    anyio.run(work)
