"""Choose which cases of a parametrized test run. `pytest --all` runs them all.

Other runs draw a sample, by the commit. A sample leaves out only:

- most numbers of a *sweep*, which is a `range` of seeds, or a `range` that is passed to `sweep`;
- most combinations of stacked parameters, unless the test has the mark `every_case`;
- most slow cases of a test or a module that has the mark `sampled`.

Every other value that is written out in a test is in every sample, so a case that once found a bug
always runs.
"""

from __future__ import annotations

import os
import random
import subprocess
from collections import defaultdict
from collections.abc import Generator, Hashable, Iterable
from math import ceil
from typing import Any

import pytest

_ONE_IN = 6


class _Sweep(list):
    """A list of cases that remembers which of them are interchangeable."""

    numbers: Iterable[int] = ()


def sweep(cases: Iterable[Any], *, default: int, always: Iterable[int] = ()) -> list[Any]:
    """Return `cases` for one parameter, with all but the first `default` marked as slow.

    `always` has the numbers that once found a bug. The default suite runs each of them.
    """
    pinned = list(always)
    result = _Sweep(pinned)
    for number, case in enumerate(cases):
        if case not in pinned:
            result.append(pytest.param(case, marks=pytest.mark.slow if number >= default else ()))
    if isinstance(cases, range):
        result.numbers = set(cases) - set(pinned)
    return result


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--all",
        action="store_true",
        help="run every case, and also the slow tests: the browser, log services and old releases",
    )
    parser.addoption(
        "--sample",
        metavar="NAME",
        help="draw the cases by this name instead of the commit; with 'all', run every case",
    )


def pytest_configure(config: pytest.Config) -> None:
    """Run everything with `--all`, or if the command line names single tests."""
    if config.option.all or all("::" in argument for argument in config.args):
        config.option.sample = config.option.sample or "all"
        if config.option.markexpr == "not slow":
            config.option.markexpr = ""
    if config.option.keyword or config.getoption("lf", False):  # These choose their own cases.
        config.option.sample = config.option.sample or "all"
    config.option.sample = config.option.sample or _commit(config)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(
    config: pytest.Config, items: list[pytest.Item]
) -> Generator[None, None, None]:
    if config.option.sample != "all":
        sample = _sample_of(items, config.option.sample)
        config.hook.pytest_deselected(items=[item for item in items if item not in sample])
        items[:] = [item for item in items if item in sample]
    return (yield)


def pytest_terminal_summary(terminalreporter: Any, config: pytest.Config) -> None:
    if config.option.sample != "all":
        terminalreporter.line(f"To run the same cases again, pass --sample={config.option.sample}")


def _commit(config: pytest.Config) -> str:
    repository = os.environ.get("DISTINV_REPOSITORY", config.rootpath)
    command = ["git", "-C", repository, "rev-parse", "HEAD"]
    try:
        return subprocess.run(command, capture_output=True, check=True, text=True).stdout[:8]
    except (OSError, subprocess.CalledProcessError):
        return "0"


def _sample_of(items: list[pytest.Item], name: str) -> set[pytest.Item]:
    tests = defaultdict(list)
    pools = defaultdict(list)
    for item in items:
        test = item.nodeid.partition("[")[0]
        is_slow = item.get_closest_marker("slow") is not None
        marked = [node for node, _ in item.iter_markers_with_node("sampled")]
        if is_slow and marked:
            pools[marked[0].nodeid.partition("[")[0]].append(item)
        else:
            tests[test, is_slow].append(item)
    sample = set()
    for pool, cases in pools.items():
        sample.update(random.Random(f"{name}/{pool}").sample(cases, ceil(len(cases) / _ONE_IN)))
    for (test, _), cases in tests.items():
        if len(cases) == 1 or cases[0].get_closest_marker("every_case"):
            sample.update(cases)
        else:
            random.Random(f"{name}/{test}").shuffle(cases)
            sample.update(_covering(cases))
    return sample


def _covering(cases: list[pytest.Item]) -> list[pytest.Item]:
    """Return a few cases that together have all written values, preferring the first ones."""
    values = {case: _written_values(case) for case in cases}
    covered = set()
    chosen = []
    for gain in range(max(map(len, values.values())), 0, -1):
        for case in cases:
            if len(values[case] - covered) >= gain:
                chosen.append(case)
                covered |= values[case]
    return chosen or cases[:1]


def _written_values(case: pytest.Item) -> set[Hashable]:
    """Identify the case's row in each `parametrize`, and the value of each parametrized fixture."""
    arguments = dict(case.callspec.params)
    rows = set()
    for mark in case.iter_markers("parametrize"):
        names, table = mark.args
        if isinstance(names, str):
            names = names.replace(",", " ").split()
        row = [arguments.pop(name) for name in names]
        if not _is_swept(names[0], table, row[0]):
            rows.add((names[0], *map(id, row)))
    return rows | {(name, id(value)) for name, value in arguments.items()}


def _is_swept(name: str, table: Any, value: Any) -> bool:
    if isinstance(table, _Sweep):
        return value in table.numbers
    return isinstance(table, range) and "seed" in name
