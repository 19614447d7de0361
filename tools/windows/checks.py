"""The features that must work on Windows. `tools/check_windows` runs these tests under Wine.

On Windows itself, run `python -m pytest tools/windows/checks.py`.
"""

import re
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

import anyio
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
SERVER_PID = """
import anyio
from distinv.testing.processes import ServerProcesses

async def main():
    async with ServerProcesses(1) as servers:
        server = servers["server-1"]
        assert server.pid == int((server.data_dir / "lock").read_text())

anyio.run(main)
"""


@pytest.fixture(autouse=True)
def in_folder_with_awkward_name(tmp_path, monkeypatch):
    folder = tmp_path / "Zoë's shop #1"
    folder.mkdir()
    monkeypatch.chdir(folder)


@pytest.fixture
def anyio_backend():
    return "asyncio"


def run_python(*arguments, python=sys.executable):
    done = subprocess.run(
        [python, *arguments], input="", capture_output=True, text=True, timeout=300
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
            receipt = await client.receive({"MUG": 1})
            # A learner that lags writes several entries at once, and may not fill its segment.
            with anyio.fail_after(60):
                while second.status().seq < receipt.seq:
                    await anyio.sleep(0.01)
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


def test_server_process_bypasses_the_launcher_of_a_virtual_environment(tmp_path, monkeypatch):
    monkeypatch.delattr("_winapi.CopyFile2")  # Wine 8 lacks it, and shutil can do without.
    venv.create(tmp_path / "venv")
    (tmp_path / "venv/Lib/site-packages/outer.pth").write_text(sysconfig.get_path("purelib"))
    run_python("-c", SERVER_PID, python=tmp_path / "venv/Scripts/python.exe")


def test_demo_web_imports_exports_and_kills_the_leader_on_enter():
    command = [sys.executable, "-m", "distinv", "demo", "--web"]
    pipe = subprocess.PIPE
    fetch = build_opener(ProxyHandler({})).open
    with subprocess.Popen(
        command, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True
    ) as demo:

        def printed(pattern):
            return next(found[1] for line in demo.stdout if (found := re.match(pattern, line)))

        try:
            url = printed(r"open (http://[\d.:]+)")
            assert b"Metal lantern" in fetch(url, timeout=60).read()
            headers = {"Idempotency-Key": "delivery", "Content-Type": "text/csv"}
            upload = Request(f"{url}/imports/receive", b"sku,quantity\n71053,5\n", headers)
            fetch(upload, timeout=60).close()
            assert b"71053" in fetch(f"{url}/exports/levels", timeout=60).read()
            print(file=demo.stdin, flush=True)
            assert printed(r"(\S+) has taken over|there is no leader")
        finally:
            demo.kill()
