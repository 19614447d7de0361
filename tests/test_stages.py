"""The stages in `noxfile.py`, with a stand-in for nox."""

import runpy
import subprocess
import sys
from pathlib import Path
from unittest.mock import MagicMock

import pytest


class StageFailed(Exception):
    pass


@pytest.mark.parametrize("on_shared_log", [False, True])
def test_one_failing_seed_fails_the_stage(monkeypatch, on_shared_log: bool) -> None:
    def run(*command: str, success_codes=(0,), **options: object) -> str:
        failed = int(("shared_log=True" in command) == on_shared_log)
        if failed not in success_codes:
            raise StageFailed
        return f"20 schedules, {failed} failed"

    monkeypatch.setitem(sys.modules, "nox", MagicMock())
    monkeypatch.setattr(subprocess, "check_output", MagicMock(return_value="abc"))
    stages = runpy.run_path(str(Path(__file__).parent.parent / "noxfile.py"))
    with pytest.raises(StageFailed):
        stages["_simulate"](MagicMock(run=run), 20)


@pytest.mark.parametrize("stage", ["slow", "every_case"])
def test_stage_fails_without_the_git_history(monkeypatch, tmp_path_factory, stage) -> None:
    root = Path(__file__).parent.parent
    nox = MagicMock(session=lambda function=None, **_: function or (lambda decorated: decorated))
    monkeypatch.setitem(sys.modules, "nox", nox)
    session = MagicMock(env={}, posargs=[])
    runpy.run_path(str(root / "noxfile.py"))[stage](session)
    extract = runpy.run_path(str(root / "tests/releases/released.py"))["extract"]

    monkeypatch.delenv("DISTINV_NEEDS_HISTORY", raising=False)
    with pytest.raises(pytest.skip.Exception):
        extract("0000000", tmp_path_factory)
    monkeypatch.setenv("DISTINV_NEEDS_HISTORY", session.env["DISTINV_NEEDS_HISTORY"])
    with pytest.raises((pytest.fail.Exception, pytest.skip.Exception), match="use a full clone"):
        extract("0000000", tmp_path_factory)
