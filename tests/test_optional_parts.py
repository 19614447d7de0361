"""The three main classes work without the optional parts, as docs/extend/architecture.md says."""

import subprocess
import sys
from pathlib import Path

import pytest

OPTIONAL = {"distinv.files", "distinv.web", "distinv.cli", "distinv.testing"}

PROGRAM = """
import socket, sys
import anyio
from distinv import Cluster, InventoryClient, InventoryStore

silent = socket.socket(type=socket.SOCK_DGRAM)  # With a listed peer, nothing is broadcast.
silent.bind(("127.0.0.1", 0))
peers = [silent.getsockname()]

async def main():
    server = Cluster("shop", data_dir="node-1", expect=1, bind="127.0.0.1:0", servers=peers)
    async with server, InventoryClient("shop", servers=[server.address], timeout=60) as inventory:
        await inventory.put_item("MUG")
        await inventory.receive({"MUG": 2})
        assert await inventory.available("MUG") == 2

anyio.run(main)
with InventoryStore("shop.db") as store:
    store.put_item("MUG")
    store.receive({"MUG": 2})
    assert store.available("MUG") == 2
print(*sys.modules)
"""


@pytest.mark.slow
def test_cluster_client_and_store_load_no_optional_part(tmp_path: Path) -> None:
    output = subprocess.check_output([sys.executable, "-c", PROGRAM], cwd=tmp_path, text=True)
    loaded = set(output.split())
    assert {"distinv.core", "distinv.client", "distinv.store"} <= loaded
    assert loaded & OPTIONAL == set()
