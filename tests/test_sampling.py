"""Tests of the sample that `support/sweeps.py` draws from parametrized tests."""

from __future__ import annotations

import os
import subprocess
import sys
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
"""


@pytest.fixture(scope="module")
def collect(tmp_path_factory):
    folder = tmp_path_factory.mktemp("sampling")
    (folder / "test_cases.py").write_text(TESTS)
    environment = {"PYTHONPATH": str(Path(__file__).parent), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}

    def collect(*options):
        command = [sys.executable, "-m", "pytest", "-q", "-p", "support.sweeps", "--collect-only"]
        output = subprocess.check_output(
            [*command, "-m", "not slow", *options],
            cwd=folder,
            env=os.environ | environment | {"PYTEST_ADDOPTS": ""},
            text=True,
        )
        cases = {}
        for line in output.splitlines():
            if line.startswith("test_cases.py::test_"):
                name, _, case = line.removeprefix("test_cases.py::test_").partition("[")
                cases.setdefault(name, []).append(case.rstrip("]"))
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
