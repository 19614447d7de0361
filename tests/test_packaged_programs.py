"""Support for PyInstaller and Nuitka, which are too slow to run here."""

import pkgutil
import runpy
import sys
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest

from distinv import ConfigError
from distinv.files.formats import workbook
from distinv.files.reading.rows import systems


def test_pyinstaller_hook_collects_data_plugins_and_shared_logs(monkeypatch):
    project = tomllib.loads((Path(__file__).parents[1] / "pyproject.toml").read_text())["project"]
    (folder,) = pkgutil.resolve_name(project["entry-points"]["pyinstaller40"]["hook-dirs"])()
    helpers = SimpleNamespace(
        collect_data_files=lambda package: [f"{package} data"],
        collect_entry_point=lambda group: (["metadata"], [f"{group}.plugins.builtin"]),
    )
    monkeypatch.setitem(sys.modules, "PyInstaller.utils.hooks", helpers)
    data, imports = [], []
    api = SimpleNamespace(add_datas=data.extend, add_imports=lambda *names: imports.extend(names))
    runpy.run_path(f"{folder}/hook-distinv.py")["hook"](api)
    assert data == ["metadata", "distinv data"]
    modules = [Path(pkgutil.resolve_name(name).__file__).stem for name in imports]
    assert modules == ["builtin", "nats", "postgresql"]


def test_compiled_program_starts_no_workbook_loader(monkeypatch):
    monkeypatch.setattr(workbook, "__compiled__", object(), raising=False)
    assert workbook._interpreter() is None


def test_missing_data_file_raises_config_error(monkeypatch, tmp_path):
    monkeypatch.setattr(systems, "files", lambda package: tmp_path)
    with pytest.raises(ConfigError, match="data files"):
        systems.systems.__wrapped__()
