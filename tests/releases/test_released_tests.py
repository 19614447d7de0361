"""The tool that runs a release's own tests succeeds only if every failure is explained."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

TOOL = Path(__file__).parents[2] / "tools" / "released_tests.py"
TESTS = """
from distinv import OLD_NAME
def test_same(): assert OLD_NAME > 0
def test_changed(): assert OLD_NAME == 1
"""
MOVED = 'OLD_NAME = "NEW_NAME"'


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("git") is None, reason="git is not installed")
@pytest.mark.parametrize(
    ("moved", "explained", "status", "says"),
    [
        (MOVED, "test_old.py::test_changed", 0, "1 passed, 0 skipped, 1 explained, 0 unexplained"),
        (MOVED, "test_old.py", 1, "UNEXPLAINED test_old.py::test_changed"),
        ("", "test_old.py", 1, "no test passed"),
    ],
)
def test_released_tests_exit_status(
    tmp_path: Path, moved: str, explained: str, status: int, says: str
) -> None:
    for folder in ("distinv", "tools", "tests/releases/own_tests"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "test_old.py").write_text(TESTS)
    (tmp_path / "distinv/__init__.py").write_text("OLD_NAME = 1")
    environment = {"PATH": os.environ["PATH"], "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    for words in ("init", "add .", "-c user.name=a -c user.email=a@b commit -m old"):
        subprocess.run(["git", *words.split()], cwd=tmp_path, env=environment, check=True)
    (tmp_path / "distinv/__init__.py").write_text("NEW_NAME = 2")
    (tmp_path / "tests/releases/own_tests/HEAD.toml").write_text(f"""
        paths = ["test_old.py"]
        warnings = []
        moved = {{{moved}}}
        explained = {{"{explained}" = "Corrected."}}
    """)
    command = [sys.executable, shutil.copy(TOOL, tmp_path / "tools"), "HEAD"]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert says in done.stdout
    assert done.returncode == status
