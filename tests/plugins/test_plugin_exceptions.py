"""A plugin's exception fails every kind of trial, and its author sees the traceback."""

import json
import os
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import typo_plugins

from distinv.config import Config
from distinv.discovery.guarded import GuardedDiscovery
from distinv.runtime.observers import ObserverGroup
from distinv.runtime.storage_thread import StorageInline
from distinv.storage.api import TruncateRecord
from distinv.testing import ElectionSuite, simulate
from distinv.testing.simulator.hostile import Raising
from distinv.testing.simulator.plan import draw_plan
from distinv.testing.tracebacks import collecting_tracebacks

HERE = Path(__file__).parent
FRAME = ", in reach"
PLAN = draw_plan(0).only([]).changed(["servers=3", "clients=1", "duration_us=100000"])


def run_module(folder: Path, place: str, command: str) -> subprocess.CompletedProcess[str]:
    """Run `python -m COMMAND` with the plugins installed."""
    info = folder / "typo-1.dist-info"
    info.mkdir()
    (info / "METADATA").write_text("Name: typo\nVersion: 1\n")
    (info / "entry_points.txt").write_text("[distinv]\ntypo = typo_plugins\n")
    path = os.pathsep.join(map(str, [folder, HERE, HERE.parents[1]]))
    return subprocess.run(
        [sys.executable, "-m", *command.split()],
        env=dict(os.environ, PYTHONPATH=path, TYPO=place, TMPDIR=str(folder)),
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.slow
@pytest.mark.parametrize("place", ["factory", "callback", "timer"])
@pytest.mark.parametrize("kind", ["election", "multicast"])
def test_strict_simulation_fails_with_the_traceback(
    kind: str, place: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TYPO", f"{kind} {place}")
    plugin = {kind: getattr(typo_plugins, kind.title())}
    assert FRAME in simulate(0, plan=PLAN, strict=True, **plugin).failure


@pytest.mark.slow
def test_lenient_simulation_logs_the_traceback(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setenv("TYPO", "election callback")
    assert simulate(0, plan=PLAN, election=typo_plugins.Election).failure == ""
    assert FRAME in caplog.text


@pytest.mark.slow
def test_hostile_election_passes_a_strict_simulation() -> None:
    assert simulate(0, plan=PLAN, election=Raising, strict=True).failure == ""


def test_election_suite_calls_describe_message(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TYPO", "election description")
    with pytest.raises(AttributeError, match="description"):
        ElectionSuite.of(typo_plugins.Election)().test_one_election_takes_few_messages()


@pytest.mark.parametrize("place", ["factory", "callback"])
def test_observer_exception_is_reported_once(place: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TYPO", f"observer {place}")
    with collecting_tracebacks() as tracebacks:
        for server in ("one", "two"):
            ObserverGroup([("typo", typo_plugins.Observer)], "shop", server, ["typo"]).log("hello")
        (text,) = tracebacks.take()
    assert FRAME in text


@pytest.mark.parametrize("kind", ["discovery", "storage"])
@pytest.mark.parametrize(("error", "reports"), [(AttributeError, 1), (ConnectionResetError, 0)])
def test_io_plugin_may_raise_only_io_errors(
    kind: str, error: type[Exception], reports: int
) -> None:
    def fail(*arguments: object) -> None:
        raise error

    plugin: Any = SimpleNamespace(targets=fail, commit=fail)
    with collecting_tracebacks() as tracebacks:
        if kind == "discovery":
            GuardedDiscovery(plugin, Config(), ObserverGroup([], "shop", "one").log_error).targets()
        else:
            StorageInline(plugin, lambda outcome: None).submit(1, [TruncateRecord(0)])
        assert len(tracebacks.take()) == reports


@pytest.mark.slow
@pytest.mark.parametrize(
    ("place", "command"),
    [
        ("election callback", "simulate --seeds 0:1 --jobs 2 --set election=typo"),
        ("transport timer", "demo --servers 1 --orders 4 --transport typo"),
        ("election factory", "torture --servers 1 --faults pause --election typo"),
    ],
)
def test_trial_reports_the_traceback_as_json(place: str, command: str, tmp_path: Path) -> None:
    run = run_module(tmp_path, place, f"distinv {command} --json")
    assert run.returncode == 1, run.stderr
    assert json.loads(run.stdout)["verdict"] != "ok"
    assert FRAME in run.stdout


@pytest.mark.slow
def test_selecting_a_disabled_plugin_prints_the_traceback(tmp_path: Path) -> None:
    run = run_module(tmp_path, "election hook", "distinv simulate --seed 0 --set election=typo")
    assert run.returncode == 2
    assert FRAME in run.stderr


@pytest.mark.slow
def test_suite_fails_for_an_exception_in_a_thread(tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text(
        "from distinv.testing import TransportSuite\n"
        "from typo_plugins import open_with_thread\n"
        "TestIt = TransportSuite.of(open_with_thread)\n"
    )
    run = run_module(tmp_path, "transport thread", "pytest -pno:schemathesis -x -k closing_ends")
    assert run.returncode == 1
    assert FRAME in run.stdout
