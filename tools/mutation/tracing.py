"""Find the lines that each test covers. The results are kept until the test's file changes."""

import hashlib
import json
import time
from collections import defaultdict
from dataclasses import dataclass
from functools import cache
from itertools import zip_longest
from pathlib import Path

import coverage
import pytest

from mutation.forking import in_child, passes


@dataclass(frozen=True)
class TracedTest:
    item: pytest.Item
    version: str
    seconds: float
    lines: dict[str, list[int]]
    """The covered lines, by the name of the module."""

    def covers(self, path: Path, lines: range) -> bool:
        covered = self.lines.get(path.stem, [])
        return any(line in covered for line in lines)


def trace(items: list[pytest.Item], paths: list[Path], results: Path) -> list[TracedTest]:
    sources = _digest("".join(file_digest(path) for path in paths))
    folder = results / f"traces-{sources}"
    folder.mkdir(exist_ok=True)
    new = [item for item in items if not (folder / _version(item)).exists()]
    if failed := in_child(lambda: _save_traces(new, paths, folder)):
        pytest.exit(f"{failed} fails without a mutant", pytest.ExitCode.TESTS_FAILED)
    tests = []
    for item in items:
        saved = json.loads((folder / _version(item)).read_text())
        tests.append(TracedTest(item, _version(item), saved["seconds"], saved["lines"]))
    return tests


def _save_traces(items: list[pytest.Item], paths: list[Path], folder: Path) -> str | None:
    """Save each test's lines and processor time, or return the name of a test that fails."""
    tracer = coverage.Coverage(None, config_file=False, include=[str(path) for path in paths])
    tracer.set_option("run:core", "ctrace")  # sys.monitoring does not support contexts.
    tracer.set_option("run:disable_warnings", ["no-data-collected"])
    seconds = {}
    with tracer.collect():
        for item, following in zip_longest(items, items[1:]):
            tracer.switch_context(_version(item))
            started = time.process_time()
            if not passes(item, following):
                return item.nodeid
            seconds[_version(item)] = time.process_time() - started
    lines: dict[str, dict[str, list[int]]] = defaultdict(dict)
    for path in paths:
        for line, versions in tracer.get_data().contexts_by_lineno(str(path)).items():
            for version in versions:
                lines[version].setdefault(path.stem, []).append(line)
    for version, cost in seconds.items():
        (folder / version).write_text(json.dumps({"seconds": cost, "lines": lines[version]}))
    return None


@cache
def file_digest(path: Path) -> str:
    return _digest(path.read_text("utf-8"))


def _version(item: pytest.Item) -> str:
    return _digest(item.nodeid + file_digest(item.path))


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]
