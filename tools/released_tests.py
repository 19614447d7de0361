"""Run a release's own tests against the package in the working tree.

Usage: python tools/released_tests.py COMMIT [ARGUMENTS FOR PYTEST]

Today's tests change together with the code, so they can miss a change in behavior. The tests of a
release cannot. They run here with the release's helpers, examples and manual.

The file `tests/releases/own_tests/COMMIT.toml` has four parts:

- `paths` lists the tests of public behavior.
- `warnings` lists the first words of newer warnings, which must not fail a test.
- `[moved]` maps text in the release's Python files to its replacement, so that tests and helpers
  still find the internals that they import.
- `[explained]` maps a test's id to the reason why it fails. An id without parameters covers all of
  the test's cases.

The exit status is 0 only if the run is complete, some tests pass, and every failure is explained.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Mapping, Sequence
from contextlib import chdir
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[1]
NOTES = ROOT / "tests" / "releases" / "own_tests"


class Results:
    """A pytest plugin that collects test ids by outcome.

    A file that cannot be imported counts as one failure.
    """

    def __init__(self, reasons: Mapping[str, str]) -> None:
        self._reasons = reasons
        self.passed: set[str] = set()
        self.skipped: set[str] = set()
        self.explained: set[str] = set()
        self.unexplained: set[str] = set()

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        self._record(report)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._record(report)

    def _record(self, report: pytest.CollectReport | pytest.TestReport) -> None:
        if report.failed:
            self._record_failure(report.nodeid, report.longreprtext)
        elif report.skipped:
            self.skipped.add(report.nodeid)
        elif report.when == "call":
            self.passed.add(report.nodeid)

    def _record_failure(self, test: str, traceback: str) -> None:
        self.passed.discard(test)  # A test can still fail in its teardown.
        function = test.partition("[")[0]
        if self._reasons.get(test) or self._reasons.get(function):
            self.explained.add(test)
            return
        self.unexplained.add(test)
        print(f"\nUNEXPLAINED {test}\n{traceback}", flush=True)


def prepare(commit: str, directory: Path, moved: Mapping[str, str]) -> None:
    """Fill `directory` with the release's files, but with the package of the working tree."""
    archive = subprocess.check_output(["git", "-C", ROOT, "archive", commit])
    subprocess.run(["tar", "-x", "-C", directory], input=archive, check=True)
    shutil.rmtree(directory / "distinv")
    for path in directory.rglob("*.py"):
        text = path.read_text(encoding="utf-8")
        for old, new in moved.items():
            text = text.replace(old, new)
        path.write_text(text, encoding="utf-8")
    shutil.copytree(ROOT / "distinv", directory / "distinv")


def run(directory: Path, arguments: Sequence[str], results: Results) -> bool:
    """Run pytest in `directory`, and return whether it ran to the end."""
    sys.path[0] = str(directory)  # This also hides today's tools from the release's tests.
    os.environ["PYTHONPATH"] = str(directory)
    os.environ["DISTINV_REPOSITORY"] = str(ROOT)
    options = ["--continue-on-collection-errors", "--tb=short", "--no-summary"]
    with chdir(directory):
        status = pytest.main([*options, *arguments, "--maxfail=0"], plugins=[results])
    return status in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED)


def main() -> int:
    parser = argparse.ArgumentParser(description="Run a release's tests against the working tree.")
    parser.add_argument("commit", choices=sorted(path.stem for path in NOTES.glob("*.toml")))
    parser.add_argument("pytest", nargs=argparse.REMAINDER, help="arguments for pytest")
    options = parser.parse_args()
    notes = tomllib.loads((NOTES / f"{options.commit}.toml").read_text(encoding="utf-8"))
    results = Results(notes["explained"])
    arguments = ["-o", f"testpaths={' '.join(notes['paths'])}", *options.pytest]
    for words in notes["warnings"]:
        arguments += ["-W", f"ignore:{words}"]
    with tempfile.TemporaryDirectory() as name:
        prepare(options.commit, Path(name), notes["moved"])
        is_complete = run(Path(name), arguments, results)
    print(
        f"{len(results.passed)} passed, {len(results.skipped)} skipped, "
        f"{len(results.explained)} explained, {len(results.unexplained)} unexplained"
    )
    if not is_complete or not results.passed:
        print("The run is incomplete, or no test passed.")
        return 1
    return 1 if results.unexplained else 0


if __name__ == "__main__":
    sys.exit(main())
