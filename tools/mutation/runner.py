"""A pytest plugin that collects the tests once, and forks a process for each mutant."""

import gc
import signal
import time
from collections import Counter
from dataclasses import dataclass, field
from itertools import zip_longest
from pathlib import Path

import pytest

from mutation import forking
from mutation.forking import Died, in_child, passes
from mutation.mutants import Mutant, mutants_of
from mutation.tracing import TracedTest, file_digest, trace

_NEARBY = 12
"""The tests that killed this many mutants before and after a mutant are tried first."""


@dataclass
class Attempt:
    passed: list[str] = field(default_factory=list)
    """The versions of the tests that the mutant survived."""
    killed_by: str | None = None


@dataclass(eq=False)
class Runner:
    paths: list[Path]
    """All modules that can be mutated. They are traced together."""
    chosen: dict[Path, list[int]]
    """The numbers of the mutants to try. An empty list means all of a module's mutants."""
    seconds: float
    results: Path

    def pytest_configure(self, config: pytest.Config) -> None:
        config.pluginmanager.register(forking)

    def pytest_sessionstart(self) -> None:
        """Stop Hypothesis from shrinking or saving the failures that mutants cause."""
        from hypothesis import Phase, settings  # pytest must be the first to import its plugins.

        phases = [Phase.explicit, Phase.generate]
        settings.register_profile("mutants", settings(), phases=phases, database=None)
        settings.load_profile("mutants")

    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed or not session.items:
            pytest.exit("the tests could not be collected", pytest.ExitCode.INTERRUPTED)
        tests = _cheap_and_varied_first(trace(session.items, self.paths, self.results))
        for path in self.chosen:
            self._mutate(path, tests)
        return True

    def _mutate(self, path: Path, tests: list[TracedTest]) -> None:
        folder = self.results / f"{path.stem}-{file_digest(path)}"
        folder.mkdir(exist_ok=True)
        started = time.monotonic()
        mutants = list(mutants_of(path))
        gc.freeze()  # A child would otherwise copy every page that its collector visits.
        numbers = self.chosen[path] or range(len(mutants))
        survivors = 0
        for number in numbers:
            if self._survives(mutants[number], number, tests, folder):
                survivors += 1
        seconds = time.monotonic() - started
        print(f"{path.stem}: {len(numbers)} mutants, {survivors} survived, {seconds:.0f} s")

    def _survives(self, mutant: Mutant, number: int, tests: list[TracedTest], folder: Path) -> bool:
        """Try the tests that the mutant has not survived yet, and print it if it survives."""
        killed = folder / f"{number}.killed"
        if killed.exists():
            return False
        record = folder / f"{number}.survived"
        survived = set(record.read_text().split()) if record.exists() else set()
        covering = [test for test in tests if test.covers(mutant.path, mutant.lines)]
        untried = [test for test in covering if test.version not in survived]
        killers = _nearby_killers(folder, number)
        untried.sort(key=lambda test: -killers[test.item.nodeid])
        attempt = self._attempt(mutant, untried)
        if attempt.killed_by:
            killed.write_text(attempt.killed_by)
            return False
        record.write_text("\n".join(survived.union(attempt.passed)))
        tried = len(covering) - len(untried) + len(attempt.passed)
        print(f"{mutant.path.stem}:{number} survived {tried} of {len(covering)} tests,", end=" ")
        print(f"line {mutant.lines.start}\n{mutant.diff()}")
        return True

    def _attempt(self, mutant: Mutant, tests: list[TracedTest]) -> Attempt:
        if not tests or not self.seconds:
            return Attempt()
        try:
            return in_child(lambda: self._run_mutated(mutant, tests))
        except Died as error:
            if error.status in (-signal.SIGPROF, -signal.SIGALRM):
                return Attempt(killed_by="a timeout")
            raise

    def _run_mutated(self, mutant: Mutant, tests: list[TracedTest]) -> Attempt:
        try:
            mutant.apply()
        except SyntaxError:
            return Attempt(killed_by="the compiler")
        attempt = Attempt()
        for test, following in zip_longest(tests, tests[1:]):
            signal.setitimer(signal.ITIMER_PROF, 2 + 5 * test.seconds)
            signal.alarm(120)
            if not passes(test.item, following.item if following else None):
                return Attempt(killed_by=test.item.nodeid)
            attempt.passed.append(test.version)
            if time.process_time() > self.seconds:
                break
        return attempt


def _cheap_and_varied_first(tests: list[TracedTest]) -> list[TracedTest]:
    """Sort by cost, and postpone the further cases of a parametrized test."""
    cases: Counter[str] = Counter()
    cost = {}
    for test in tests:
        function, _, _ = test.item.nodeid.partition("[")
        cases[function] += 1
        cost[test.version] = test.seconds * cases[function]
    return sorted(tests, key=lambda test: cost[test.version])


def _nearby_killers(folder: Path, number: int) -> Counter[str]:
    records = [folder / f"{other}.killed" for other in range(number - _NEARBY, number + _NEARBY)]
    return Counter(record.read_text() for record in records if record.exists())
