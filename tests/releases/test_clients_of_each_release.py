"""Real clients of the current and earlier releases, against a server with extended formats."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import anyio
import pytest

import distinv
from distinv.testing.processes import ServerProcesses

HERE = Path(__file__).parent
REPOSITORY = os.environ.get("DISTINV_REPOSITORY", HERE.parents[1])
"""The git repository. CI tests a copy without history, and sets this to the original."""


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture(params=["today", "2a9a5a6", "9110217"])
def release(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    """The directory that contains the package of a release."""
    if request.param == "today":
        return Path(distinv.__file__).parents[1]
    command = ["git", "-C", REPOSITORY, "archive", request.param, "distinv"]
    try:
        archive = subprocess.run(command, capture_output=True, check=True).stdout
    except (OSError, subprocess.CalledProcessError):
        pytest.skip(f"commit {request.param} is not in the git history")
    subprocess.run(["tar", "-x", "-C", tmp_path], input=archive, check=True)
    return tmp_path


@pytest.mark.anyio
async def test_old_client_computes_correct_stock_with_a_newer_server(release: Path) -> None:
    async with ServerProcesses(1, program=(str(HERE / "later_server.py"),)) as servers:
        arguments = servers.cluster, str(servers.servers[0].place.bind)
        with anyio.fail_after(120):
            client = await anyio.run_process(
                [sys.executable, HERE / "any_release_client.py", *arguments],
                env={"PYTHONPATH": str(release)},
                check=False,
            )
    assert client.returncode == 0, client.stderr.decode()
    assert Path(client.stdout.decode().strip()).is_relative_to(release)
