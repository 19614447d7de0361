"""The stages in `noxfile.py`, with a stand-in for nox."""

from __future__ import annotations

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
