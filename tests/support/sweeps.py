"""Choose which tests and cases run.

The default suite has no `slow` tests. A run that names a file or folder, or has `--costly`, adds
those that lack the mark `extended`. `--all` runs everything. An explicit `-m` overrides all three.

Runs without `--all` draw a sample, by the commit. A sample leaves out only:

- most numbers of a *sweep*, which is a `range` of seeds, or a `range` that is passed to `sweep`;
- most combinations of stacked parameters, unless the test has the mark `every_case`, or has no
  sweep and runs together with the costly tests;
- most slow cases of a test or a module that has the mark `sampled`.

Every other value that is written out in a test is in every sample, so a case that once found a bug
always runs.
"""

import os
import random
import subprocess
from collections import defaultdict
from collections.abc import Generator, Hashable, Iterable
from math import ceil
from typing import Any

import pytest

_ONE_IN = 6
_DEFAULT_MARKS = "(not slow)"
"""The `-m` of pyproject.toml. The parentheses distinguish it from an explicit `-m "not slow"`."""
_COSTLY_MARKS = "not (slow and extended)"


class _Sweep(list):
    """A list of cases that remembers which of them are interchangeable."""

    numbers: Iterable[int] = ()


def sweep(cases: Iterable[Any], *, default: int, always: Iterable[int] = ()) -> list[Any]:
    """Return `cases` for one parameter, with all but the first `default` marked as slow.

    The slow numbers of a `range` are also `extended`.
    `always` has the numbers that once found a bug. The default suite runs each of them.
    """
    pinned = list(always)
    result = _Sweep(pinned)
    marks = [pytest.mark.slow]
    if isinstance(cases, range):
        result.numbers = set(cases) - set(pinned)
        marks.append(pytest.mark.extended)
    for number, case in enumerate(cases):
        if case not in pinned:
            result.append(pytest.param(case, marks=marks if number >= default else ()))
    return result


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--all",
        action="store_true",
        help="run every case of every test, including browsers, services, old releases and sweeps",
    )
    parser.addoption(
        "--costly",
        action="store_true",
        help="also run the slow tests that need only time, as naming a file or folder does",
    )
    parser.addoption(
        "--sample",
        metavar="NAME",
        help="draw the cases by this name instead of the commit; with 'all', run every case",
    )


def is_quick(config: pytest.Config) -> bool:
    """Return whether the run leaves out all slow tests."""
    return _mark_expression(config) in (_DEFAULT_MARKS, "not slow")


def _mark_expression(config: pytest.Config) -> str:
    if config.option.markexpr != _DEFAULT_MARKS:
        return config.option.markexpr
    if _wants_everything(config):
        return ""
    if config.option.costly or config.args_source is pytest.Config.ArgsSource.ARGS:
        return _COSTLY_MARKS
    return _DEFAULT_MARKS


def _wants_everything(config: pytest.Config) -> bool:
    """Return whether the command line has `--all`, or names only single tests."""
    return config.option.all or all("::" in argument for argument in config.args)


def pytest_configure(config: pytest.Config) -> None:
    config.option.markexpr = _mark_expression(config)
    if _wants_everything(config):
        config.option.sample = config.option.sample or "all"
    if config.option.keyword or config.getoption("lf", False):  # These choose their own cases.
        config.option.sample = config.option.sample or "all"
    config.option.sample = config.option.sample or _commit(config)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(
    config: pytest.Config, items: list[pytest.Item]
) -> Generator[None]:
    if config.option.sample != "all":
        draw = _costly_sample_of if config.option.markexpr == _COSTLY_MARKS else _sample_of
        sample = draw(items, config.option.sample)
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
    except OSError, subprocess.CalledProcessError:
        return "0"


def _costly_sample_of(items: list[pytest.Item], name: str) -> set[pytest.Item]:
    """Sample only the sweeps, and draw no case that `-m` would then deselect."""
    eligible = [item for item in items if not _has_marks(item, "slow", "extended")]
    written = {item for item in eligible if not _is_interchangeable(item)}
    return written | _sample_of(eligible, name)


def _has_marks(item: pytest.Item, *names: str) -> bool:
    return all(item.get_closest_marker(name) for name in names)


def _is_interchangeable(case: pytest.Item) -> bool:
    for mark in case.iter_markers("parametrize"):
        name = _parameter_names(mark)[0]
        if _is_swept(name, mark.args[1], case.callspec.params[name]):
            return True
    return _has_marks(case, "slow", "sampled")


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
        names = _parameter_names(mark)
        table = mark.args[1]
        row = [arguments.pop(name) for name in names]
        if not _is_swept(names[0], table, row[0]):
            rows.add((names[0], *map(id, row)))
    return rows | {(name, id(value)) for name, value in arguments.items()}


def _parameter_names(mark: pytest.Mark) -> list[str]:
    names = mark.args[0]
    if isinstance(names, str):
        return names.replace(",", " ").split()
    return list(names)


def _is_swept(name: str, table: Any, value: Any) -> bool:
    if isinstance(table, _Sweep):
        return value in table.numbers
    return isinstance(table, range) and "seed" in name
