"""Run a reader of the manual in a network namespace, where fixed ports and addresses are free."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from documents import ROOT

from distinv.testing.torture.faults.privileges import NotPermitted, run_command

ISOLATED = ("unshare", "--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child")
"""Runs a program in a network of its own, and ends all of the program's children with it."""


def run_isolated(name: str, directory: Path, *arguments: str) -> None:
    """Run a program of this folder, which must succeed. Skips the test without a namespace."""
    try:
        run_command(*ISOLATED, "ip", "link", "set", "lo", "up")
    except NotPermitted as error:
        pytest.skip(str(error))
    variables = {
        name: value
        for name, value in os.environ.items()
        if "DISTINV_" not in name or name == "DISTINV_SCREENSHOTS"
    }
    variables.pop("EXAMPLE_CLUSTER", None)
    variables["XDG_CONFIG_HOME"] = str(directory)
    variables["PYTHONPATH"] = os.pathsep.join(map(str, (ROOT, ROOT / "tests", ROOT / "tools")))
    program = sys.executable, str(Path(__file__).with_name(name)), *arguments
    done = subprocess.run(
        [*ISOLATED, "sh", "-c", 'ip link set lo up && "$@"', "sh", *program],
        cwd=directory,
        env=variables,
        stderr=subprocess.PIPE,
        text=True,
        timeout=600,
    )
    assert done.returncode == 0, done.stderr[-3_000:]
