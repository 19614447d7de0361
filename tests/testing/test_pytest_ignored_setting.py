"""pytest refuses tests whose project sets `distinv_stand_in` in a file that it does not read."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow

TOML = "[tool.pytest.ini_options]\ndistinv_stand_in = true\n"
INI = "[pytest]\ndistinv_stand_in = true\n"
EMPTY = "[pytest]\n"
IMPORT = "import os, pathlib\npathlib.Path(os.environ['IMPORT_MARK']).touch()\n"
SHOP = {"shop/tests/conftest.py": IMPORT, "shop/tests/test_it.py": f"{IMPORT}def test(): pass\n"}
SETTING = {"shop/pyproject.toml": TOML}
SHADOWED = {**SETTING, "shop/pytest.ini": EMPTY}

REFUSED = {
    "pytest.ini": (SHADOWED, "shop", ""),
    "pytest.ini among the tests": ({**SETTING, "shop/tests/pytest.ini": ""}, "shop", "tests"),
    "wrong section": ({"shop/pytest.ini": TOML}, "shop", ""),
    "one test": (SHADOWED, ".", "shop/tests/test_it.py::test"),
    "higher folder": (SETTING, ".", ""),
    "no conftest": (SETTING, ".", "--noconftest"),
    "testpaths": ({**SETTING, "pytest.ini": f"{EMPTY}testpaths = s*/tests"}, ".", ""),
    "tox.ini": ({"shop/tox.ini": "[pytest]\ndistinv_stand_in: yes"}, ".", ""),
    "setup.cfg": ({"shop/setup.cfg": "[tool:pytest]\ndistinv_stand_in = 1"}, ".", ""),
    "pytest.toml": ({"shop/pytest.toml": INI}, ".", ""),
    "native table": ({"shop/pyproject.toml": "[tool]\npytest.distinv_stand_in = true"}, ".", ""),
    "-c": ({**SETTING, "ci.ini": EMPTY}, "shop", "-c ../ci.ini"),
    "--rootdir": (SHADOWED, "shop", "--rootdir .."),
    "xdist": (SETTING, ".", "-p xdist -n 1"),
    "workspace member": (
        {"pyproject.toml": TOML, "pytest.ini": EMPTY, "shop/pyproject.toml": "[project]"},
        "shop",
        "",
    ),
}
ACCEPTED = {
    "setting in both": ({**SETTING, "shop/pytest.ini": INI}, "shop", ""),
    "false": ({**SETTING, "shop/pytest.ini": INI.replace("true", "false")}, "shop", ""),
    "ignored false": ({"shop/pyproject.toml": TOML.replace("true", "false")}, ".", ""),
    "-o false": (SHADOWED, "shop", "-o distinv_stand_in=false"),
    "-o true": (SHADOWED, "shop", "-o distinv_stand_in=true"),
    "invalid file": ({**SHADOWED, "shop/pyproject.toml": "[tool"}, ".", ""),
    "unreadable file": ({"shop/pyproject.toml/file": ""}, ".", ""),
    "other tool": ({"shop/pyproject.toml": "[tool.other]\ndistinv_stand_in = true"}, ".", ""),
    "project above": (
        {"pyproject.toml": TOML, "shop/pyproject.toml": "", "shop/pytest.ini": ""},
        "shop",
        "",
    ),
    "project without tests": ({"other/pyproject.toml": TOML, "other/app.py": ""}, ".", ""),
}


def run_pytest(root, files, start, arguments):
    for name, text in (SHOP | files).items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    command = [sys.executable, "-m", "pytest", "-p", "distinv.testing.pytest_plugin"]
    variables = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "IMPORT_MARK": str(root / "imported")}
    return subprocess.run(
        [*command, *arguments.split()],
        cwd=root / start,
        env=os.environ | variables,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=300,
    )


@pytest.mark.parametrize("case", REFUSED)
def test_ignored_stand_in_setting_is_refused_before_any_import(tmp_path, case):
    done = run_pytest(tmp_path, *REFUSED[case])
    assert "pytest ignores distinv_stand_in in" in done.stdout
    assert "INTERNALERROR" not in done.stdout
    assert done.returncode != 0
    assert not (tmp_path / "imported").exists()


def test_refusal_names_the_file_that_needs_the_setting(tmp_path):
    done = run_pytest(tmp_path, SHADOWED, "shop", "")
    assert f"Add the setting to {tmp_path / 'shop/pytest.ini'}" in done.stdout


@pytest.mark.parametrize("case", ACCEPTED)
def test_run_without_an_ignored_stand_in_setting_is_accepted(tmp_path, case):
    done = run_pytest(tmp_path, *ACCEPTED[case])
    assert done.returncode == 0, done.stdout
