"""Plugins that the command line names as `FILE.py:NAME` or `MODULE:NAME`."""

import shlex
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from attrs import evolve
from support.cli.command_line import CommandLine

from distinv import Cluster, ConfigError, InventoryClient, PluginError
from distinv.election.ring import Ring
from distinv.plugins.references import LOADED, load_choice
from distinv.testing import simulate
from distinv.testing.processes import ServerProcesses
from distinv.testing.simulator.plan import draw_plan

LOWEST_ID = Path(__file__).parents[2] / "examples/plugins/lowest_id_election.py"
TELLTALE = "open('imported', 'w').close()\nfrom distinv.election.ring import Ring\n"
"""A module that leaves the file `imported` behind."""


@pytest.fixture(autouse=True)
def own_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [*sys.path])
    yield
    LOADED.clear()
    for name, module in list(sys.modules.items()):
        if str(getattr(module, "__dict__", {}).get("__file__")).startswith(str(tmp_path)):
            del sys.modules[name]


@pytest.mark.parametrize(
    "reference", ["mine:Ring", "mine.py:Ring", "C:\\mine.py:Ring", "distinv.election.ring:Ring"]
)
def test_load_choice_finds_a_file_or_a_module(reference: str, tmp_path: Path) -> None:
    if sys.platform == "win32":
        reference = reference.replace("C:", str(tmp_path))
    Path("mine.py").write_text(TELLTALE)
    if reference.startswith("C:\\mine"):  # Elsewhere, this is a file name with a colon.
        Path("C:\\mine.py").write_text(TELLTALE)
    assert load_choice("election", reference) is Ring


def test_file_runs_once_imports_its_neighbors_and_replaces_no_module() -> None:
    Path("plugins").mkdir()
    Path("plugins/neighbor.py").write_text("VALUE = 7\n")
    Path("plugins/random.py").write_text(
        "from dataclasses import dataclass\nfrom random import Random\nimport neighbor\n"
        "@dataclass\nclass Mine:\n    value: 'int' = neighbor.VALUE\n"
    )
    factory = load_choice("election", "plugins/random.py:Mine")
    assert factory().value == 7
    assert load_choice("multicast", "./plugins/random.py:Mine") is factory
    assert hasattr(sys.modules["random"], "Random")


@pytest.mark.parametrize("choice", ["static:Ring", "static:static.py:Ring"])
def test_installed_plugin_wins_over_a_module_of_its_name(choice: str) -> None:
    Path("static.py").write_text(TELLTALE)
    assert load_choice("discovery", choice) == choice
    assert not Path("imported").exists()


@pytest.mark.parametrize(
    ("reference", "message"),
    [
        ("mine.py", "must also name its class, as in mine.py:NAME"),
        ("gone.py:Ring", "there is no file"),
        ("gone:Ring", "unknown election 'gone'; choose one of: bully, ring, or give FILE.py:NAME"),
        (":Ring", "unknown election ''"),
        ("mine.py:Rong", "mine.py has no class or function 'Rong'"),
        ("mine:__name__", "mine has no class or function '__name__'"),
        ("broken.py:Ring", "ModuleNotFoundError: No module named 'gone'"),
        ("script.py:Ring", "script.py exits when it is imported"),
    ],
)
@pytest.mark.parametrize("command", ["serve --cluster unused --data data", "demo", "simulate"])
def test_bad_reference_is_a_usage_error(
    distinv: CommandLine, command: str, reference: str, message: str
) -> None:
    Path("mine.py").write_text(TELLTALE)
    Path("broken.py").write_text("import gone\n")
    Path("script.py").write_text("raise SystemExit(0)\n")
    ran = distinv(*command.split(), "--election", reference)
    assert (ran.status, message in ran.err.splitlines()[-1]) == (2, True), ran.err
    assert not Path("data").exists()


@pytest.mark.slow
@pytest.mark.parametrize("reference", ["mine.py:Ring", "mine:Ring"])
def test_library_arguments_name_no_code(reference: str, tmp_path: Path) -> None:
    Path("mine.py").write_text(TELLTALE)
    sys.path.append(str(tmp_path))
    for kind in "election", "multicast", "discovery", "transport", "storage":
        with pytest.raises(PluginError, match=f"unknown {kind}"):
            Cluster("unused", data_dir="data", **{kind: reference})
    for kind in "discovery", "transport":
        with pytest.raises(PluginError, match=f"unknown {kind}"):
            InventoryClient("unused", **{kind: reference})
    for kind in "election", "multicast", "transport":
        with pytest.raises(PluginError, match=f"unknown {kind}"):
            ServerProcesses(1, **{kind: reference})
    with pytest.raises(PluginError, match="unknown election"):
        simulate(1, plan=evolve(draw_plan(1), election=reference))
    with pytest.raises(ConfigError, match="election must be one of"):
        draw_plan(1).changed([f"election={reference}"])
    assert not Path("imported").exists()


@pytest.mark.slow
def test_switch_names_no_code(shop: CommandLine, tmp_path: Path) -> None:
    imported = tmp_path / "imported"
    Path("mine.py").write_text(TELLTALE.replace("'imported'", repr(str(imported))))
    for reference in f"{tmp_path / 'mine.py'}:Ring", "distinv.election.ring:Ring":
        assert shop("switch", "--election", reference).status != 0
    assert not imported.exists()


@pytest.mark.slow
def test_client_command_takes_its_transport_and_discovery_as_code(shop: CommandLine) -> None:
    Path("mine.py").write_text(
        "from distinv.plugins.manager import Plugins\n"
        "from distinv.transport.udp import open_udp\n"
        "open_beacon = Plugins().discovery('beacon')\n"
    )
    ran = shop("digest", "--transport", "mine.py:open_udp", "--discovery", "mine.py:open_beacon")
    assert ran.status == 0, ran.err


@pytest.mark.slow
def test_servers_of_the_demo_load_the_references(distinv: CommandLine) -> None:
    shutil.copy(LOWEST_ID, "my election.py")
    ran = distinv(
        *("demo", "--orders", "60", "--election", "my election.py:LowestId"),
        *("--transport", "distinv.transport.udp:open_udp"),
    )
    assert ran.status == 0, ran.out + ran.err
    assert "LowestId" in ran.out.partition("time since the kill")[2]


@pytest.mark.slow
def test_workers_of_a_comparison_load_the_reference(distinv: CommandLine) -> None:
    shutil.copy(LOWEST_ID, "mine.py")
    options = "--compare mine:LowestId --sizes 3 --losses 0 --seeds 0:1 --jobs 2 --json"
    (row,) = distinv("simulate", *options.split()).json["rows"]
    assert (row["election"], row["runs"], row["by_watchdog"]) == ("mine:LowestId", 1, 0)


@pytest.mark.slow
@pytest.mark.parametrize("seeds", ["--seed 1", "--seeds 1:2 --jobs 1"])
def test_failed_simulation_prints_a_command_that_loads_the_file(
    distinv: CommandLine, seeds: str
) -> None:
    Path("my election.py").write_text(
        "from distinv.election.ring import Ring\n"
        "class Raising(Ring):\n"
        "    def on_leader(self, leader, ballot, now): raise KeyError('my bug')\n"
    )
    options = "--schedule", "leader-crash", "--election", "my election.py:Raising"
    ran = distinv("simulate", *options, *seeds.split())
    assert (ran.status, "my bug" in ran.out) == (1, True)
    again = ran.out.rpartition("distinv simulate")[2].splitlines()[0]
    assert "election=my election.py:Raising" in shlex.split(again)
