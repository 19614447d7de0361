"""Tests that each short example works when it is copied alone into an empty directory."""

import ast
import os
import re
import runpy
import secrets
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from distinv.sync import InventoryClient, Till

ROOT = Path(__file__).parents[2]
EXAMPLES = ROOT / "examples"
PROGRAMS = ["node", "async_orders", "blocking_order", "watcher", "checkout", "till", "buying"]
PROGRAMS += ["for_sale"]
PLUGINS = {
    "lowest_id_election": "somebody_alive and 5-0.1",
    "big_machine_election": "somebody_alive and 5-0.1",
    "zlib_multicast": "any_size or garbage_does_no_harm",
    "mdns_discovery": "client_is_heard and trio",
    "unix_transport": "asyncio and (intact or closing or explicit_port)",
    "sqlite_storage": "restart or locked",
}
"""Each plugin, with the part of its conformance suite that runs by default."""
SHORT = [EXAMPLES / f"{name}.py" for name in PROGRAMS]
SHORT += [EXAMPLES / "plugins" / f"{name}.py" for name in PLUGINS if name != "sqlite_storage"]
"""A storage has too many rules for a short example."""
MAX_WAIT_S = 200


@contextmanager
def copied(directory: Path, cluster: str, name: str, *arguments: str) -> Iterator[subprocess.Popen]:
    """Start a program in a directory of its own, and kill it at the end of the block."""
    (directory / name).mkdir(exist_ok=True)
    shutil.copy(EXAMPLES / f"{name}.py", directory / name)
    with subprocess.Popen(
        [sys.executable, f"{name}.py", *arguments],
        cwd=directory / name,
        env=dict(os.environ, EXAMPLE_CLUSTER=cluster, PYTHONPATH=str(ROOT)),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def output_of(process: subprocess.Popen, status: int = 0, typed: str = "") -> str:
    output, _ = process.communicate(typed, timeout=MAX_WAIT_S)
    assert (process.returncode, "Traceback" in output) == (status, False), output
    return output


@pytest.mark.slow
def test_copied_programs_work_together(tmp_path: Path) -> None:
    cluster = f"shop-{secrets.token_hex(4)}"
    with ExitStack() as stack:

        def start(name: str, *arguments: str) -> subprocess.Popen:
            return stack.enter_context(copied(tmp_path, cluster, name, *arguments))

        node = start("node", "data", "--expect", "1", "--election", "ring", "--backend", "trio")
        watcher = start("watcher")
        concurrent = start("async_orders", "a", "b", "c", "--mugs", "40")
        blocking = start("blocking_order", "d", "--plates", "101")
        checkout = start("checkout", "e")

        output = output_of(concurrent)
        assert (output.count(": sold"), output.count(": rejected")) == (2, 1)
        assert output.endswith("20 mugs are left\n")
        assert "100 available" in output_of(blocking, status=1)
        output = output_of(checkout)
        assert "parcel 1: the order is committed, shipped so far: {'BULB': 4}" in output
        assert "parcel 2: the order is fulfilled" in output
        assert output.endswith("98 lamps are left\n")

        again, blocking = start("checkout", "e"), start("blocking_order", "f", "--plates", "6")
        assert output_of(again).endswith("98 lamps are left\n")
        assert output_of(blocking).endswith("f: sold\n94 plates are left\n")
        assert "ship PLATE: 94 available\n" in watcher.stdout
        assert any("'PLATE': 94" in line for line in start("for_sale").stdout)

        assert (tmp_path / "watcher" / "watcher.token").exists()
        with InventoryClient(cluster) as client:
            assert [server.election for server in client.status()] == ["ring"]
        node.send_signal(signal.SIGTERM)
        output_of(node)


@pytest.mark.slow
def test_till_starts_scans_and_voids_offline(tmp_path: Path) -> None:
    cluster = f"shop-{secrets.token_hex(4)}"
    node = tmp_path, cluster, "node", "data", "--expect", "1"

    def run_till(typed: str) -> str:
        with copied(tmp_path, cluster, "till", "till-7") as till:
            return output_of(till, typed=typed)

    with copied(*node), InventoryClient(cluster, timeout=MAX_WAIT_S) as office:
        office.put_item("MUG", barcodes=["036000291452"])
        office.put_item("TEA", unit="kg", scale=3)
        office.receive({"MUG": 10, "TEA": 1000})
        assert "{'MUG': 1}" in run_till("036000291452\n\n")

    output = run_till("2*0036000291452\nVASE\nx*MUG\n0.25*TEA\n\n5*MUG\n\n")
    assert "0 items have the code 'VASE'" in output
    _, mistake = re.findall(r"^receipt (\w+):", output, re.MULTILINE)
    run_till(f"void {mistake}\n")

    with copied(*node), InventoryClient(cluster, timeout=MAX_WAIT_S) as office:
        with Till(office, "till-7", journal=tmp_path / "till" / "till-7.db") as till:
            assert till.sync()
        assert (office.available("MUG"), office.available("TEA")) == (7, 750)


@pytest.mark.slow
@pytest.mark.parametrize("source", ["lowest_id_election.py", "lowest_id_election"])
def test_node_takes_an_election_from_a_file_or_a_module(source: str, tmp_path: Path) -> None:
    cluster = f"shop-{secrets.token_hex(4)}"
    (tmp_path / "node").mkdir()
    shutil.copy(EXAMPLES / "plugins/lowest_id_election.py", tmp_path / "node")
    node = tmp_path, cluster, "node", "data", "--expect", "1", "--election"
    with copied(*node, f"{source}:Missing") as mistaken:
        assert "cannot load the election" in output_of(mistaken, status=1)
    with (
        copied(*node, f"{source}:LowestId"),
        InventoryClient(cluster, timeout=MAX_WAIT_S) as client,
    ):
        client.put_item("MUG")
        assert [server.election for server in client.status()] == ["LowestId"]


@pytest.mark.slow
def test_node_prefers_an_installed_election_to_a_module_of_its_name(tmp_path: Path) -> None:
    (tmp_path / "node").mkdir()
    (tmp_path / "node/ring.py").write_text("open('imported', 'w').close()\n")
    with copied(tmp_path, "unused", "node", "data", "--election", "ring:Mine") as node:
        assert "unknown election 'ring:Mine'" in output_of(node, status=1)
    assert not (tmp_path / "node/imported").exists()


def test_node_names_the_extra_for_trio(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "trio", None)
    monkeypatch.setattr(sys, "argv", ["node.py", str(tmp_path), "--backend", "trio"])
    with pytest.raises(SystemExit, match=r"pip install 'distinv\[trio\]'"):
        runpy.run_path(str(EXAMPLES / "node.py"), run_name="__main__")


def run_suites(directory: Path, selection: dict[str, str]) -> None:
    """Copy plugins with their tests, and run the selected tests in one pytest process."""
    for name in selection:
        (directory / name).mkdir()
        for file in (f"{name}.py", f"test_{name}.py"):
            shutil.copy(EXAMPLES / "plugins" / file, directory / name)
    chosen = " or ".join(f"({name} and ({part}))" for name, part in selection.items())
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-v", "-Werror", "-panyio.pytest_plugin", "-k", chosen],
        cwd=directory,
        env=dict(os.environ, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1", PYTHONPATH=str(ROOT)),
        capture_output=True,
        text=True,
        timeout=MAX_WAIT_S,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert set(re.findall(r"^(\w+)/.* PASSED", done.stdout, re.MULTILINE)) == set(selection)


@pytest.mark.slow
def test_copied_plugins_pass_a_part_of_their_suites(tmp_path: Path) -> None:
    run_suites(tmp_path, PLUGINS)


@pytest.mark.slow
@pytest.mark.parametrize("name", PLUGINS)
@pytest.mark.sampled
def test_copied_plugin_passes_its_suite(name: str, tmp_path: Path) -> None:
    # The mDNS plugin is slow and works in threads, so one event loop is enough.
    run_suites(tmp_path, {name: "trio" if name == "mdns_discovery" else "test"})


@pytest.mark.parametrize("path", SHORT, ids=lambda path: path.stem)
def test_example_is_short_and_needs_no_test_tools(path: Path) -> None:
    source = path.read_text("utf-8")
    assert 15 <= len(source.splitlines()) <= 80
    assert "distinv.testing" not in "".join(imported_names(path))


def test_examples_import_only_public_names() -> None:
    public = set(re.findall(r"^[\w.]+", (ROOT / "docs/public-api.txt").read_text("utf-8"), re.M))
    modules = {name.rpartition(".")[0] for name in public}
    for path in EXAMPLES.rglob("*.py"):
        assert imported_names(path) <= public | modules, path


def imported_names(path: Path) -> set[str]:
    names = set()
    for node in ast.walk(ast.parse(path.read_text("utf-8"))):
        if isinstance(node, ast.ImportFrom):
            names |= {f"{node.module}.{each.name}" for each in node.names}
        elif isinstance(node, ast.Import):
            names |= {each.name for each in node.names}
    return {name for name in names if name.partition(".")[0] == "distinv"}
