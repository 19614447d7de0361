"""The features that must work on Windows. `tools/check_windows` runs these tests under Wine.

On Windows itself, run `python -m pytest tools/windows/checks.py`.
"""

import re
import subprocess
import sys
from pathlib import Path

import pytest
from attrs import evolve

from distinv import Cluster, InventoryClient, InventoryStore, StorageError
from distinv.cli.main import main
from distinv.config import lan
from distinv.testing.processes import ServerProcesses

README = Path(__file__).parents[2] / "README.md"
INTERRUPTED_SERVER = """
import signal, sys, threading, time
from pathlib import Path
from distinv.cli.main import main

def press_ctrl_c():
    while not Path("node/applied").exists():
        time.sleep(0.1)
    signal.raise_signal(signal.SIGINT)

threading.Thread(target=press_ctrl_c, daemon=True).start()
sys.exit(main(["serve", "--cluster", "interrupted", "--data", "node", "--json"]))
"""


@pytest.fixture(autouse=True)
def in_folder_with_awkward_name(tmp_path, monkeypatch):
    folder = tmp_path / "Zoë's shop #1"
    folder.mkdir()
    monkeypatch.chdir(folder)


@pytest.fixture
def anyio_backend():
    return "asyncio"


def run_python(*arguments):
    done = subprocess.run(
        [sys.executable, *arguments], input="", capture_output=True, text=True, timeout=300
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_readme_example_runs_twice_on_the_same_data():
    example = re.search(r"## Example\n.*?```python\n(.*?)```", README.read_text("utf-8"), re.S)
    for _ in range(2):
        assert run_python("-c", example[1]).startswith("3 94\n")


def test_file_store_is_locked_backed_up_and_restored(capsys):
    with InventoryStore("shop.db") as store:
        store.put_item("MUG")
        store.receive({"MUG": 7})
        with pytest.raises(StorageError, match="in use"):
            InventoryStore("shop.db")
        store.backup("backup.db")
    Path("node").mkdir()
    assert main(["restore", "backup.db", "--cluster", "shop", "--data", "node"]) == 0
    assert main(["verify", "node"]) == 0
    for path in ("shop.db", "backup.db"):
        with InventoryStore(path) as store:
            assert store.available("MUG") == 7
    assert list(Path().glob(".distinv-scratch-*")) == []


def test_blocking_fixture(distinv_inventory):
    assert distinv_inventory.put_item("MUG").sku == "MUG"


@pytest.mark.anyio
async def test_cluster_fixture(distinv_cluster):
    async with distinv_cluster.client() as client:
        assert (await client.put_item("MUG")).sku == "MUG"


@pytest.mark.anyio
async def test_journal_rolls_over_and_a_new_server_installs_a_snapshot():
    with InventoryStore("shop.db") as store:
        store.put_item("MUG")
    # The log of a restored server lacks the history, so the second server needs a snapshot.
    assert main(["restore", "shop.db", "--cluster", "growing", "--data", "first"]) == 0
    config = evolve(lan(), limits=evolve(lan().limits, journal_segment_bytes=65_536))
    async with (
        Cluster("growing", data_dir="first", config=config),
        InventoryClient("growing", timeout=30) as client,
        Cluster("growing", data_dir="second", config=config) as second,
    ):
        await second.ready()
        for _ in range(150):
            await client.receive({"MUG": 1})
        assert main(["backup", "--data", "first", "backup.db"]) == 0
    assert max(Path("second/journal").glob("*.segment")).stem > "0000000001"
    assert main(["verify", "second"]) == 0


def test_serve_stops_cleanly_on_ctrl_c():
    assert '"stopped"' in run_python("-c", INTERRUPTED_SERVER)


@pytest.mark.anyio
async def test_server_process_serves_tcp_and_stops_cleanly():
    async with ServerProcesses(1) as servers:
        with servers.blocking_client(transport="tcp") as client:
            client.put_item("MUG")
        assert await servers["server-1"].stop(30) == 0
    assert not any(servers.directory.iterdir())


def test_demo_ends_with_verdict_ok():
    assert re.search(r"verdict +ok", run_python("-m", "distinv", "demo"))
