"""Tests of how `support/sweeps.py` chooses tests, and samples their cases."""

import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

TESTS = """
import pytest
from support.sweeps import sweep

@pytest.mark.parametrize("seed", sweep(range(100), default=50, always=[7, 345]))
def test_pinned(seed): pass

@pytest.mark.parametrize("seed", range(100))
def test_seeds(seed): pass

@pytest.mark.parametrize(("left", "right"), [(0, 0), (0, 1), (1, 0), (1, 1)])
@pytest.mark.parametrize("protocol", range(3))
def test_stacked(protocol, left, right): pass

@pytest.mark.every_case
@pytest.mark.parametrize("seed", range(3))
def test_whole(seed): pass

@pytest.mark.sampled
@pytest.mark.parametrize("letter", sweep("abcdefghijklmn", default=2))
def test_pool(letter): pass

@pytest.mark.slow
def test_costly(): pass

@pytest.mark.slow
@pytest.mark.parametrize("seed", sweep(range(100), default=1))
def test_costly_sweep(seed): pass

@pytest.mark.slow
@pytest.mark.extended
def test_browser(): pass
"""


@pytest.fixture(scope="module")
def collect(tmp_path_factory):
    folder = tmp_path_factory.mktemp("sampling")
    (folder / "test_cases.py").write_text(TESTS)
    environment = {"PYTHONPATH": str(Path(__file__).parent), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    project = tomllib.loads((Path(__file__).parents[1] / "pyproject.toml").read_text("utf-8"))
    defaults = project["tool"]["pytest"]["ini_options"]["addopts"]
    default_marks = defaults[defaults.index("-m") + 1]

    def collect(*options):
        command = [sys.executable, "-m", "pytest", "-q", "-p", "support.sweeps", "-rp"]
        output = subprocess.check_output(
            [*command, "-m", default_marks, *options],
            cwd=folder,
            env=os.environ | environment | {"PYTEST_ADDOPTS": ""},
            text=True,
        )
        cases = {}
        for name, case in re.findall(r"PASSED test_cases.py::test_(\w+)(.*)", output):
            cases.setdefault(name, []).append(case.strip("[]"))
        return cases

    return collect


@pytest.mark.slow
def test_sample_has_every_written_value_and_follows_its_name(collect):
    sample = collect("--sample=a")
    assert sample["pinned"] == ["7", "345"]
    assert sample["whole"] == ["0", "1", "2"]
    assert len(sample["seeds"]) == 1
    assert len(sample["stacked"]) == 4
    assert {case[0] for case in sample["stacked"]} == {"0", "1", "2"}
    assert {case[2:] for case in sample["stacked"]} == {"0-0", "0-1", "1-0", "1-1"}
    assert sample["pool"] == ["a", "b"]
    assert len(collect("--sample=a", "-m", "slow")["pool"]) == 2
    assert collect("--sample=a") == sample
    assert collect("--sample=b")["seeds"] != sample["seeds"]


@pytest.mark.slow
@pytest.mark.parametrize("option", ["--all", "test_cases.py::test_pinned"])
def test_all_cases_run_on_request(collect, option):
    assert len(collect(option)["pinned"]) == 101


@pytest.mark.slow
@pytest.mark.parametrize("options", ["test_cases.py", ".", "--costly", "-p xdist.plugin -n1 ."])
def test_named_path_runs_costly_tests_and_every_combination(collect, options):
    cases = collect(*options.split())
    assert "costly" in cases
    assert "browser" not in cases
    assert len(cases["stacked"]) == 12
    assert cases["costly_sweep"] == ["0"]
    assert len(cases["seeds"]) == 1
    assert len(cases["pool"]) == 4


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "expected"),
    [
        (["-o", "testpaths=test_cases.py"], {"whole"}),
        (["-p", "xdist.plugin", "-n1"], {"whole"}),
        ([".", "-m", "not slow"], {"whole"}),
        ([".", "-m", "slow"], {"costly", "browser"}),
        ([".", "--all"], {"whole", "costly", "browser"}),
        (["test_cases.py::test_browser"], {"browser"}),
    ],
)
def test_marks_follow_the_command_line(collect, options, expected):
    assert collect(*options).keys() & {"whole", "costly", "browser"} == expected
