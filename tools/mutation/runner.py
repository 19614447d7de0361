"""A pytest plugin that collects the tests once, and forks a process for each mutant."""

from __future__ import annotations

import hashlib
import json
import os
import signal
import sys
import time
import traceback
from collections.abc import Callable
from functools import partial
from pathlib import Path

import coverage
import pytest
from _pytest.runner import runtestprotocol

from mutation.mutants import Mutant, mutants_of

PASSED = 0
FAILED = 1
BROKEN = 2
TIMED_OUT = -signal.SIGPROF
BLOCKED = -signal.SIGALRM


class Runner:
    def __init__(self, paths: list[Path], results: Path) -> None:
        self._paths = paths
        self._results = results
        self._coverage_file = str(results / "coverage")
        self._seconds_file = results / "seconds.json"
        self._seconds: dict[str, float] = {}

    def pytest_sessionstart(self) -> None:
        """Stop Hypothesis from shrinking or saving the failures that mutants cause."""
        from hypothesis import Phase, settings  # pytest must be the first to import its plugins.

        phases = [Phase.explicit, Phase.generate]
        settings.register_profile("mutants", settings(), phases=phases, database=None)
        settings.load_profile("mutants")

    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed or not session.items:
            pytest.exit("the tests could not be collected", BROKEN)
        if _in_child(partial(self._trace, session.items)) != PASSED:
            pytest.exit("the tests fail without a mutant", FAILED)
        self._seconds = json.loads(self._seconds_file.read_text())
        cheapest_first = sorted(session.items, key=lambda test: self._seconds[test.nodeid])
        for path in self._paths:
            self._mutate(path, cheapest_first)
        return True

    def _trace(self, tests: list[pytest.Item]) -> int:
        """Record each test's lines and processor time."""
        include = [str(path) for path in self._paths]
        tracer = coverage.Coverage(self._coverage_file, config_file=False, include=include)
        tracer.set_option("run:core", "ctrace")  # sys.monitoring does not support contexts.
        with tracer.collect():
            for test, following in zip(tests, [*tests[1:], None]):
                tracer.switch_context(test.nodeid)
                started = time.process_time()
                if not _passes(test, following):
                    print("failed:", test.nodeid)
                    return FAILED
                self._seconds[test.nodeid] = time.process_time() - started
        tracer.save()
        self._seconds_file.write_text(json.dumps(self._seconds))
        return PASSED

    def _mutate(self, path: Path, tests: list[pytest.Item]) -> None:
        data = coverage.CoverageData(self._coverage_file)
        data.read()
        names_by_line = data.contexts_by_lineno(str(path))
        folder = self._results / f"{path.stem}-{_digest(path.read_text('utf-8'))}"
        folder.mkdir(exist_ok=True)
        started = time.monotonic()
        mutants = list(mutants_of(path))
        survivors = 0
        for number, mutant in enumerate(mutants):
            names = {name for line in mutant.lines for name in names_by_line.get(line, ())}
            covering = [test for test in tests if test.nodeid in names]
            if self._survives(mutant, covering, folder / str(number)):
                survivors += 1
                print(f"Survived {len(covering)} tests:\n{mutant.diff()}")
        seconds = time.monotonic() - started
        print(f"{path.stem}: {len(mutants)} mutants, {survivors} survived, {seconds:.0f} s")

    def _survives(self, mutant: Mutant, tests: list[pytest.Item], record: Path) -> bool:
        """Run the tests whose files have changed since the mutant last survived them."""
        killed = record.with_suffix(".killed")
        if killed.exists():
            return False
        sources = {path: path.read_text("utf-8") for path in {test.path for test in tests}}
        versions = {test: _digest(test.nodeid + sources[test.path]) for test in tests}
        survived = set(record.read_text().split()) if record.exists() else set()
        untried = [test for test in tests if versions[test] not in survived]
        status = _in_child(partial(self._try, mutant, untried)) if untried else PASSED
        if status in (FAILED, TIMED_OUT, BLOCKED):
            killed.touch()
            return False
        if status != PASSED:
            pytest.exit(f"could not test this mutant:\n{mutant.diff()}", BROKEN)
        record.write_text("\n".join(survived.union(versions.values())))
        return True

    def _try(self, mutant: Mutant, tests: list[pytest.Item]) -> int:
        try:
            mutant.apply()
        except SyntaxError:
            return FAILED
        for test, following in zip(tests, [*tests[1:], None]):
            signal.setitimer(signal.ITIMER_PROF, 2 + 5 * self._seconds[test.nodeid])
            signal.alarm(120)
            if not _passes(test, following):
                return FAILED
        return PASSED


def _passes(test: pytest.Item, following: pytest.Item | None) -> bool:
    reports = runtestprotocol(test, log=False, nextitem=following)
    return not any(report.failed for report in reports)


def _in_child(function: Callable[[], int]) -> int:
    """Call `function` in a forked process, and return its exit status."""
    sys.stdout.flush()
    if child := os.fork():
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    status = BROKEN
    try:
        status = function()
        sys.stdout.flush()
    except Exception:
        traceback.print_exc()
    finally:
        os._exit(status)


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]
