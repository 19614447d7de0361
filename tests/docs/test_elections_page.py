"""The files of "Bully or ring?" work with the page's commands."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
from documents import DOCS, documented_blocks

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def saved_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for mark, name in ("election", "roll_call.py"), ("suite", "test_roll_call.py"):
        (block,) = documented_blocks(mark)
        Path(name).write_text(block.text, "utf-8")


def run_module(*arguments: str) -> str:
    done = subprocess.run([sys.executable, "-m", *arguments], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_pytest_finds_the_suite_of_the_election() -> None:
    """test_conformance_election.py runs the suite itself."""
    assert "TestRollCall" in run_module("pytest", "--collect-only", "-q", "-pno:schemathesis")


def test_simulated_failover_is_won_by_the_election() -> None:
    page = (DOCS / "extend/elections.md").read_text("utf-8")
    (command,) = re.findall(r"^\$ (distinv simulate .*RollCall --schedule .*)", page, re.MULTILINE)
    output = run_module(*shlex.split(command.replace("/tmp/", "")))
    assert "nominated by the plugin" in output
    assert Path("run.svg").exists()
