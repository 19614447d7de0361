"""Fixtures that start `distinv web`, or run a script's `main` without Python's startup time."""

import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from types import ModuleType
from typing import Any

import pytest
from anyio.from_thread import start_blocking_portal

from distinv.testing.processes import ServerProcesses

EXPECTED_WARNINGS = ("this server belongs to", "the cluster '", "of 'RUNS-OUT' at")
"""Fragments of warnings that are expected.

A server from another test may still send to a port that a client of this run has been assigned.
Clients also warn when there is no leader, which these scripts cause, or when a busy leader is slow.
The upload of a till's orders warns of the shortfall that it is meant to leave.
"""


@pytest.fixture
def server_count() -> int:
    return 1


@pytest.fixture
def url(quick_program: tuple[str, str], server_count: int) -> Iterator[str]:
    """The URL of `distinv web`, in front of real servers."""
    command = [sys.executable, "-m", "distinv", "web", "--bind", "127.0.0.1:0"]
    with (
        start_blocking_portal() as portal,
        portal.wrap_async_context_manager(
            ServerProcesses(server_count, program=quick_program)
        ) as servers,
        subprocess.Popen(
            [*command, *servers.client_arguments], stdout=subprocess.PIPE, text=True
        ) as process,
    ):
        assert process.stdout is not None
        yield process.stdout.readline().partition(" ")[0]
        process.terminate()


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
