"""A fixture that runs a script's `main` in this process, to save Python's startup time."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable
from types import ModuleType
from typing import Any

import pytest

EXPECTED_WARNINGS = ("the peer belongs to cluster", "the cluster '")
"""Fragments of warnings that are expected.

A server from another test may still send to a port that a client of this run has been assigned.
Clients also warn when there is no leader, which these scripts cause, or when a busy leader is slow.
"""


@pytest.fixture
def run_main(
    monkeypatch: pytest.MonkeyPatch,
    capfd: pytest.CaptureFixture[str],
    caplog: pytest.LogCaptureFixture,
) -> Callable[..., Any]:
    """Return a function that runs a script, asserts a clean run, and returns its JSON report."""

    def run(script: ModuleType, *arguments: object) -> Any:
        monkeypatch.setattr(sys, "argv", [script.__name__, *map(str, arguments), "--json"])
        status = script.main()
        out, err = capfd.readouterr()
        lines = (*err.splitlines(), *caplog.messages)
        assert (
            status,
            [line for line in lines if not any(map(line.count, EXPECTED_WARNINGS))],
        ) == (0, []), out
        return json.loads(out.splitlines()[-1])

    return run
