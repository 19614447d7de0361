"""Refusal of tests whose project sets `distinv_stand_in` in a file that pytest does not read."""

from __future__ import annotations

import configparser
import os
import tomllib
from functools import cache
from glob import glob
from pathlib import Path
from typing import Any

import pytest

_OWN_FILES = ("pytest.toml", ".pytest.toml", "pytest.ini", ".pytest.ini")
_CONFIG_FILES = (*_OWN_FILES, "pyproject.toml", "tox.ini", "setup.cfg")
_PROJECT_MARKERS = ("pyproject.toml", "setup.py", ".git")
_FALSE = ("false", "f", "no", "n", "off", "0")


class IgnoredSettingGuard:
    """A pytest plugin for runs without the setting. It acts before the application is imported."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._file_with_setting = cache(_file_with_setting)

    def check_initial_paths(self) -> None:
        """Check the folders whose `conftest.py` pytest imports before it starts to collect."""
        start = self._config.invocation_params.dir
        names = self._config.known_args_namespace.file_or_dir
        if not names and start == self._config.rootpath:
            patterns = self._config.getini("testpaths")
            names = [name for pattern in patterns for name in glob(pattern, recursive=True)]
        paths = [Path(os.path.abspath(name.partition("::")[0])) for name in names]
        for path in list(filter(os.path.exists, paths)) or [start]:
            for each in (path, *path.glob("test*/conftest.py")):
                if problem := self._problem(each):
                    raise pytest.UsageError(problem)

    @pytest.hookimpl(tryfirst=True)
    def pytest_make_collect_report(
        self, collector: pytest.Collector
    ) -> pytest.CollectReport | None:
        has_conftest = os.path.exists(collector.path / "conftest.py")
        runs_code = has_conftest or isinstance(collector, pytest.File)
        if runs_code and (problem := self._problem(collector.path)):
            return pytest.CollectReport(collector.nodeid, "failed", longrepr=problem, result=[])
        return None

    def _problem(self, path: Path) -> str | None:
        ignored = self._file_with_setting(path if os.path.isdir(path) else path.parent)
        if ignored is None:
            return None
        used = self._config.inipath or f"a new pytest.ini in {self._config.rootpath}"
        if ignored == used:
            used = "its section [pytest]"
        return (
            f"pytest ignores distinv_stand_in in {ignored}, so these tests could reach real "
            f"servers. Add the setting to {used}, or pass `-o distinv_stand_in=true`"
        )


def _file_with_setting(start: Path) -> Path | None:
    """Return the file that turns the setting on for the tests in a folder, if there is one."""
    for folder in (start, *start.parents):
        configures_pytest = False
        for name in _CONFIG_FILES:
            options = _pytest_options(folder / name)
            if options is None:
                continue
            configures_pytest = True
            if "distinv_stand_in" in options:
                is_off = str(options["distinv_stand_in"]).lower() in _FALSE
                return None if is_off else folder / name
        if configures_pytest and any(os.path.exists(folder / each) for each in _PROJECT_MARKERS):
            break  # The folders above belong to another project.
    return None


def _pytest_options(path: Path) -> dict[str, Any] | None:
    """Return the pytest options in a file, or None if it has no such section or is unreadable."""
    try:
        text = path.read_text(encoding="utf-8-sig", errors="replace")
        if path.name == "pyproject.toml":
            table = tomllib.loads(text)["tool"]["pytest"]
            return {**table, **table.get("ini_options", {})}
        if path.suffix == ".toml":
            return dict(tomllib.loads(text)["pytest"])
        parser = configparser.RawConfigParser(strict=False)
        parser.read_string(text)
        if path.name in _OWN_FILES:
            # pytest ignores the section `[tool.pytest.ini_options]` here, if it was copied in.
            return {name: value for section in parser.values() for name, value in section.items()}
        return dict(parser["tool:pytest" if path.name == "setup.cfg" else "pytest"])
    except KeyError:
        return {} if path.name in _OWN_FILES else None  # pytest uses its own files even if empty.
    except (OSError, TypeError, ValueError, configparser.Error):
        return None
