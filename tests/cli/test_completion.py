"""Shell completion, tested in the shells that are installed."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from shutil import which
from typing import TYPE_CHECKING

import pytest

from distinv.cli.completion import SHELLS

if TYPE_CHECKING:
    from support.cli.command_line import CommandLine

_IN_BASH = """
source "$1"
COMP_WORDS=("${@:2}") COMP_CWORD=$(($# - 2))
_shtab_distinv
echo "${COMPREPLY[*]}"
"""


@pytest.mark.slow
@pytest.mark.parametrize("shell", SHELLS)
def test_completion_script_has_valid_syntax(
    distinv: CommandLine, shell: str, tmp_path: Path
) -> None:
    script = tmp_path / "script"
    script.write_text(distinv("completion", shell).out)
    assert "reservations" in script.read_text()
    if which(shell) is None:
        pytest.skip(f"{shell} is not installed")
    subprocess.run([shell, "-n", str(script)], check=True)


@pytest.mark.slow
@pytest.mark.skipif(which("bash") is None, reason="bash is not installed")
@pytest.mark.parametrize(
    ("typed", "completed"),
    [
        (["stat"], "status"),
        (["status", "--dig"], "--digest"),
        (["backo"], "backorder"),
        (["count", "unc"], "uncounted"),
        (["reverse", "--no-r"], "--no-restock"),
        (["key", ""], "add use drop"),
        (["credential", "till-7", "--key", "FOLDER/sho"], "FOLDER/shop.key"),
        (["serve", "--data", "FOLDER/no"], "FOLDER/node"),
    ],
)
def test_bash_completes_commands_options_and_paths(
    distinv: CommandLine, typed: list[str], completed: str, tmp_path: Path
) -> None:
    (tmp_path / "shop.key").touch()
    (tmp_path / "node").mkdir()
    script = tmp_path / "script"
    script.write_text(distinv("completion", "bash").out)
    words = [word.replace("FOLDER", str(tmp_path)) for word in typed]
    command = ["bash", "-c", _IN_BASH, "bash", str(script), "distinv", *words]
    ran = subprocess.run(command, capture_output=True, text=True, check=True)
    assert ran.stdout.strip() == completed.replace("FOLDER", str(tmp_path))


def test_completion_without_shtab_says_what_to_install(
    distinv: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "shtab", None)
    assert "pip install 'distinv[cli]'" in distinv("completion", "bash").err
