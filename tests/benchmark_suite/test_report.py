"""Tests of the benchmark report and of command-line errors."""

import argparse
import importlib.util
import json
from pathlib import Path
from typing import Any

import pytest

from benchmarks.__main__ import main, read_options
from benchmarks.failures import gap
from benchmarks.failures.gap_round import EQUAL_TIMEOUTS, Failover, Round
from benchmarks.harness import goals, report
from benchmarks.parts import PARTS, REPORT
from benchmarks.throughput import workers
from distinv.config import Timing
from distinv.testing.server_process import ServerFailed

pytestmark = pytest.mark.slow


def figures(value: float) -> dict[str, float]:
    return {"median": value, "min": value, "max": value}


def sample_results() -> dict[str, Any]:
    """Return sample results for the gap benchmark and one curve."""
    names = ("per_s", "p50_ms", "p99_ms", "servers_us")
    rounds = [Round(Failover(gap_ms, 20), Failover(2 * gap_ms, 20)) for gap_ms in (150, 900, 160)]
    machine = {"cores": 2, "cpu": "a processor", "python": "3.15", "system": "Linux"}
    run = {
        "date": "2026-01-01",
        "commit": "abc1234",
        "machine": machine | {"fdatasync_us": 100, "load_average": 0.5},
        "settings": {"quick": True},
    }
    return {
        "runs": dict.fromkeys(["gap", "lines", "servers"], run),
        "failed": {"lines": "server-1 ended with status 1"},
        "write_gap_ms": {
            "kills": 3,
            "peers": {"distinv": gap.summarize(rounds)},
            "absent": {"etcd": "not installed"},
        },
        "servers": {
            "what": "number of servers",
            "rate": "updates/s",
            "rounds": 1,
            "rows": [
                {"point": point, "by_round": {"per_s": by_round}}
                | {name: figures(by_round[1]) for name in names}
                for point, by_round in ((1, [1_000, 500, 100]), (3, [400, 200, 90]))
            ],
        },
    }


def test_every_part_of_the_report_has_a_title() -> None:
    assert list(report.TITLES) == list(REPORT)


def test_report_writes_markdown_and_json(tmp_path: Path) -> None:
    said = report.write(sample_results(), tmp_path / "new" / "folder")
    folder = tmp_path / "new" / "folder"
    assert str(folder) in said
    assert json.loads((folder / "report.json").read_text()) == sample_results()
    page = (folder / "report.md").read_text()
    assert "160 (150-900)" in page
    assert "320 (300-1,800)" in page
    assert "skipped etcd: not installed" in page
    assert "## Cluster size (`servers`)" in page
    assert "lines FAILED: server-1 ended with status 1" in page


def test_rerun_replaces_only_the_parts_that_succeeded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(report, "plot", lambda results, directory: "")
    old = sample_results()
    report.write(old, tmp_path)
    run = old["runs"]["gap"] | {"date": "2026-02-02", "commit": "def5678"}
    new = {
        "runs": dict.fromkeys(["lines", "gap", "sizing"], run),
        "failed": {"gap": "no leader", "sizing": "no files"},
        "lines": old["servers"],
    }
    report.write(new, tmp_path)
    stored = json.loads((tmp_path / "report.json").read_text())
    assert {name: run["commit"] for name, run in stored["runs"].items()} == {
        "gap": "abc1234",
        "lines": "def5678",
        "servers": "abc1234",
        "sizing": "def5678",
    }
    assert stored["failed"] == {"sizing": "no files"}
    assert stored["write_gap_ms"] == old["write_gap_ms"]
    page = (tmp_path / "report.md").read_text()
    assert "(`servers`)\n\nMeasured on 2026-01-01 at commit abc1234" in page
    assert "(`lines`)\n\nMeasured on 2026-02-02 at commit def5678" in page


def worker_results(rates: dict[str, list[int]], orders: int = workers.ORDERS) -> dict[str, Any]:
    """Return results in which every workload has these rates, by system and round."""
    rounds = {
        name: [
            {what: {"per_s": rate, "p50_ms": 1, "p99_ms": 1 / rate} for what in goals.GOALS}
            for rate in by_round
        ]
        for name, by_round in rates.items()
    }
    absent = {} if workers.TUNED in rates else {workers.TUNED: "not installed"}
    rows = workers.summarize(rounds)
    return {"workers": {"history": orders, "baseline": "0.3.0", "absent": absent, "rows": rows}}


@pytest.mark.parametrize(
    ("orders", "verdicts"),
    [(20_000, ["met", "met", "**missed**"] * 2), (19_999, ["too few orders"] * 6)],
)
def test_goals_are_judged_only_at_full_size(orders: int, verdicts: list[str]) -> None:
    _, _, *lines = goals.markdown(worker_results({"distinv": [70], workers.TUNED: [100]}, orders))
    assert [line.split("|")[-2].strip() for line in lines] == verdicts


def test_goals_need_the_comparison_with_postgresql() -> None:
    assert goals.markdown(sample_results()) == []
    assert goals.markdown(worker_results({"distinv": [70]})) == []


def test_simulated_disk_is_stated_and_has_no_goals(capsys: pytest.CaptureFixture[str]) -> None:
    results = worker_results({"distinv": [70], workers.TUNED: [100]})
    results["workers"] |= {"sync_ms": 2, "rounds": 1}
    assert goals.markdown(results) == []
    workers.show(results)
    assert "Simulated disk" in capsys.readouterr().out


def test_goals_show_the_gain_over_the_baseline_per_round() -> None:
    rates = {"distinv": [10, 40, 80], workers.TUNED: [20, 80, 160], "baseline": [5, 40, 20]}
    head, _, first, *_ = goals.markdown(worker_results(rates))
    assert head.endswith("| Rate / distinv 0.3.0 | p99 / distinv 0.3.0 |")
    assert first.endswith("| **missed** | 2.00 (1.00-4.00) | 0.50 (0.25-1.00) |")


def test_report_without_matplotlib_says_how_to_install_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(importlib.util, "find_spec", lambda name: None)
    assert "pip install -e '.[benchmarks]'" in report.write(sample_results(), tmp_path)
    assert not list(tmp_path.glob("*.svg"))


def test_plot_option_reproduces_the_same_plots(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pytest.importorskip("matplotlib")
    report.write(sample_results(), tmp_path)
    drawn = {path.name: path.read_bytes() for path in tmp_path.glob("*.svg")}
    assert drawn.keys() == {"gap.svg", "servers.svg"}
    assert b"320 ms" in drawn["gap.svg"]
    assert "![gap](gap.svg)" in (tmp_path / "report.md").read_text()
    monkeypatch.setattr("sys.argv", ["benchmarks", "--plot", str(tmp_path / "report.json")])
    assert main() == 0
    assert {path.name: path.read_bytes() for path in tmp_path.glob("*.svg")} == drawn


def test_failing_part_does_not_stop_other_parts(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    class Part:
        def __init__(self, name: str) -> None:
            self.name = name

        async def measure(self, options: argparse.Namespace) -> dict[str, Any]:
            if self.name == "first":
                raise ServerFailed("server-1 ended")
            return {self.name: "measured"}

        def succeeded(self, found: dict[str, Any]) -> bool:
            return self.name in found

        def show(self, found: dict[str, Any]) -> None:
            print(self.name, found[self.name])

    for name in ("first", "second"):
        monkeypatch.setitem(PARTS, name, Part(name))
    monkeypatch.setattr("sys.argv", ["benchmarks", "first", "second", "--wait", "0"])
    assert main() == 1
    shown = capsys.readouterr().out
    assert "first FAILED: server-1 ended" in shown
    assert "second measured" in shown


def test_equal_timeouts_of_etcd_are_the_defaults_of_distinv() -> None:
    defaults = Timing()
    heartbeat, election = EQUAL_TIMEOUTS
    assert heartbeat == f"--heartbeat-interval={defaults.heartbeat_us // 1_000}"
    assert election == f"--election-timeout={defaults.suspect_floor_us // 1_000}"


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["speed"], "unknown part 'speed'; choose from: orders"),
        (["compare", "--peers", "mongodb"], "unknown peer 'mongodb'; choose from: distinv"),
        (["workers", "--baseline", "nowhere"], "expected a checkout of distinv"),
        (["gap", "--sync-ms", "2"], "--sync-ms applies only to the parts orders and workers"),
        (["workers", "--sync-ms", "-1"], "--sync-ms must be between"),
        (["till", "--report", "results"], "--report applies only to the parts orders, workers"),
        (["--wait", "-1"], "--wait must not be negative"),
        (["gap", "--backend", "trio"], "the peers' clients require asyncio"),
    ],
)
def test_invalid_arguments_exit_with_usage_error(
    arguments: list[str], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as ended:
        read_options(arguments)
    assert ended.value.code == 2
    assert said in capsys.readouterr().err
