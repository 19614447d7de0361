"""Run a script's `main` in this process, which saves starting Python and importing distinv."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable
from types import ModuleType
from typing import Any

import pytest

USUAL = ("the peer belongs to cluster", "the cluster '")
"""A server of another test may still write to a port that a client of this run was given. And
clients warn when nobody leads, which these scripts bring about, or when a busy leader is late."""


@pytest.fixture
def run_main(
    monkeypatch: pytest.MonkeyPatch,
    capfd: pytest.CaptureFixture[str],
    caplog: pytest.LogCaptureFixture,
) -> Callable[..., Any]:
    """Return the JSON report of a run that succeeds without errors or unusual warnings."""

    def run(script: ModuleType, *arguments: object) -> Any:
        monkeypatch.setattr(sys, "argv", [script.__name__, *map(str, arguments), "--json"])
        status = script.main()
        out, err = capfd.readouterr()
        lines = (*err.splitlines(), *caplog.messages)
        assert (status, [line for line in lines if not any(map(line.count, USUAL))]) == (0, []), out
        return json.loads(out.splitlines()[-1])

    return run
