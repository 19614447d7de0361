"""Tests of the README's two commands and its example."""

import os
import socket
import stat
import subprocess
import sys
from pathlib import Path

import pytest
from attrs import evolve
from documents import ROOT, blocks
from readme import commands, quick_start

from distinv import config

README = ROOT / "README.md"
TEXT = README.read_text("utf-8")


def private_config() -> config.Config:
    """Return a config with a private beacon port, so that the example finds no other servers."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
    found = config.test()
    return evolve(found, network=evolve(found.network, beacon_port=port, port=0))


# --- commands ---------------------------------------------------------------------------------


def test_quick_start_has_two_one_line_commands() -> None:
    demo, test = commands(TEXT).values()
    assert demo.endswith("distinv demo")
    assert "'.[cli,web]'" in demo, "the README goes on to `demo --web`"
    assert test.endswith("-m pytest -n auto")


def test_readme_commands_work_without_a_url_or_activating_a_virtualenv() -> None:
    for command in commands(TEXT).values():
        first, *others = command.split(" && ")
        assert first == "python3 -m venv .venv"
        assert all(part.startswith(".venv/bin/") for part in others)
        assert "://" not in command
        assert "--index" not in command


def test_quick_start_has_no_other_shell_block() -> None:
    assert quick_start(TEXT).count("```sh\n") == 2


@pytest.mark.parametrize(
    "text",
    [
        "# distinv\n",
        "## Quick start\n```sh\none\n```\n",
        "## Quick start\n```sh\none\n```\n```sh\ntwo\nthree\n```\n",
        "## Quick start\n```sh\none\n```\n## Next\n```sh\ntwo\n```\n",
    ],
)
def test_readme_without_two_commands_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="Quick start"):
        commands(text)


@pytest.mark.slow
def test_ci_reads_its_commands_from_the_readme() -> None:
    """`.ci/run` must run the README's commands, so it must not contain copies of them."""
    script = (ROOT / "noxfile.py").read_text("utf-8")
    for command in commands(TEXT).values():
        assert command.rpartition("/bin/")[2] not in script
    asked = subprocess.run(
        [sys.executable, str(ROOT / "tests/docs/readme.py"), str(README), "test"],
        check=True,
        capture_output=True,
        text=True,
    )
    assert asked.stdout == commands(TEXT)["test"] + "\n"


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("pyproject.toml", 'requires-python = ">={}"'),
        ("README.md", "Python {} or later"),
        ("docs/index.md", "Python {} or later"),
        ("docs/start/quickstart.md", "Python {} or later"),
        ("docs/extend/contributing.md", "Python {} or later"),
        (".ci/run", "Python {} or later"),
        (".github/workflows/ci.yml", "image: python:{}-"),
        ("examples/deploy/Containerfile", "FROM python:{}-"),
    ],
)
def test_files_name_the_same_python_version(file: str, text: str) -> None:
    version = (ROOT / ".python-version").read_text("utf-8").strip()
    assert text.format(version) in (ROOT / file).read_text("utf-8")


def test_ci_script_is_executable() -> None:
    mode = os.stat(ROOT / ".ci" / "run").st_mode
    assert mode & stat.S_IXUSR


# --- example ----------------------------------------------------------------------------------


@pytest.mark.slow
def test_readme_example_prints_the_documented_output(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    own = private_config()
    monkeypatch.setattr("distinv.runtime.cluster.lan", lambda: own)
    monkeypatch.setattr("distinv.client.client.lan", lambda: own)
    monkeypatch.chdir(tmp_path)
    blocks(README)[0].execute()
    first, second = capsys.readouterr().out.splitlines()
    assert first == "3 94"
    assert second.startswith("(Shortage(")
    assert "requested=95, available=94" in second
